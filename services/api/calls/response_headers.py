"""Builds the header of responses made in this process, from the member's state as last reported by consensus."""

from __future__ import annotations

from quorate.api.calls.ring import Ring
from quorate.proto.rpc_pb2 import ResponseHeader
from quorate.wire.messages import RoleReport

_FIELD = b"\x0a"  # in every response message the header is field 1


class ResponseHeaders:
    """Headers as bytes. Only the revision differs between headers, so it is inserted between two prepared parts."""

    def __init__(self, ring: Ring) -> None:
        self._ids = b""
        self._term = b""
        self._cached = (-1, b"")
        if ring.role is not None:
            self._on_role(ring.role)
        ring.on_role(self._on_role)

    def at(self, revision: int) -> bytes:
        """The header field of a response at a revision. Revision 0 is left out."""
        cached, header = self._cached
        if cached != revision:
            fields = self._ids + ResponseHeader(revision=revision).SerializeToString() + self._term
            header = _FIELD + bytes((len(fields),)) + fields
            self._cached = (revision, header)
        return header

    def _on_role(self, role: RoleReport) -> None:
        ids = ResponseHeader(cluster_id=role.cluster_id, member_id=role.member_id)
        self._ids = ids.SerializeToString()
        self._term = ResponseHeader(raft_term=role.term).SerializeToString()
        self._cached = (-1, b"")
