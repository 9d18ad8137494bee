"""Response headers as bytes: the answering member, the revision and the term."""

from __future__ import annotations

from typing import Final

from quorate.storage.db.records import MOD_TAG, integer_field
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.messages import RESULT, pack_result
from quorate.wire.varints import varint

REVISION_TAG: Final = MOD_TAG  # field 3 in both ResponseHeader and KeyValue, so the same bytes serve both
CLUSTER_ID_TAG, MEMBER_ID_TAG, TERM_TAG = b"\x08", b"\x10", b"\x20"  # in ResponseHeader
HEADER_TAG: Final = b"\x0a"
EMPTY_HEADER: Final = b"\x0a\x00"  # of a nested TxnResponse

_LENGTHS: Final = [bytes((n,)) for n in range(128)]


class Headers:
    """Builds the header field of responses. Before START the ids are unknown and left out."""

    def __init__(self) -> None:
        self.cluster_id = 0
        self.member_id = 0
        self.term = 0
        self._ids = b""
        self._term_field = b""
        self._cached = (0, b"")

    def identify(self, cluster_id: int, member_id: int) -> None:
        """Set the cluster id and the member id."""
        self.cluster_id = cluster_id
        self.member_id = member_id
        self._ids = integer_field(CLUSTER_ID_TAG, cluster_id) + integer_field(MEMBER_ID_TAG, member_id)
        self._cached = (0, b"")

    def reach_term(self, term: int) -> None:
        """Set the term of the last applied entry."""
        if term != self.term:
            self.term = term
            self._term_field = integer_field(TERM_TAG, term)
            self._cached = (0, b"")

    def of_change(self, revision_field: bytes) -> bytes:
        """The header of an answer whose revision is already encoded."""
        header = self._ids + revision_field + self._term_field
        return HEADER_TAG + _LENGTHS[len(header)] + header

    def at(self, revision: int) -> bytes:
        """The header of an answer at this revision."""
        cached, header = self._cached
        if cached != revision:
            header = self.of_change(REVISION_TAG + varint(revision))
            self._cached = (revision, header)
        return header


def nested(revision: int) -> bytes:
    """The header of a response inside a TxnResponse, which holds only the revision."""
    header = REVISION_TAG + varint(revision)
    return HEADER_TAG + _LENGTHS[len(header)] + header


def answered(body: bytes) -> bytes:
    """A successful result."""
    return RESULT.pack(0, len(body)) + body


def failed(error: EtcdError) -> bytes:
    """A failed result with the text from wire/errors.py."""
    return pack_result(error.id, b"")


class OutOfSpace:
    """A NOSPACE refusal. It is held back until this member's alarm is active, so that a client who checks finds the
    alarm.
    """

    __slots__ = ()


MALFORMED: Final = failed(errors.MALFORMED_REQUEST)
UNKNOWN: Final = failed(errors.UNKNOWN_METHOD)
