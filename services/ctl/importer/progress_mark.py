"""The mark of an unfinished import: one key in the destination that records the progress.

Every transaction of an import also writes the next mark, and succeeds only if the mark has not changed since it was
read. So after a crash at any point, a change and its record exist together or not at all. After a lost answer, the mark
shows whether the transaction succeeded. Of two concurrent imports, one stops.
"""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from enum import StrEnum
from typing import Final

from quorate.client import methods
from quorate.client.aio import AsyncClient
from quorate.client.errors import CompactedError, EtcdError
from quorate.client.methods import A, Method, Q
from quorate.client.transport.attempts import LOST_CODES
from quorate.client.txn import Txn, delete, mod_revision, put
from quorate.ctl.failures import Failure
from quorate.proto.rpc_pb2 import RangeRequest, RequestOp, TxnRequest

KEY: Final = b"_quorate/import"
WITHOUT_ANSWER_S: Final = 60.0  # if the destination confirms no transaction for this long, the command ends


class Phase(StrEnum):
    """The phase of an import."""

    COPYING = "copying"
    FOLLOWING = "following"
    FINISHING = "finishing"


@dataclass(frozen=True, slots=True)
class Mark:
    """The progress of an import. Everything before it was written exactly once."""

    run: str  # id of the writer, new for each start of the command
    source: int  # cluster id
    phase: Phase
    revision: int  # of the source: while copying, the listed revision; later the last one that is copied completely
    after: bytes = b""  # copying: the last key that was copied
    keys: int = 0  # copying: the number of copied keys
    part: int = 0  # following: the number of copied changes of the revision after `revision`
    compares: bool = False  # copying: the destination may already have keys

    def pack(self) -> bytes:
        """Encode the mark as the value of its key."""
        return json.dumps(asdict(self) | {"after": base64.b64encode(self.after).decode()}).encode()

    @classmethod
    def unpack(cls, data: bytes) -> Mark:
        """Decode a mark; Failure if the key holds anything else."""
        try:
            fields = json.loads(data)
            return cls(**fields | {"after": base64.b64decode(fields["after"]), "phase": Phase(fields["phase"])})
        except (ValueError, KeyError, TypeError):
            raise Failure(f"the key {KEY.decode()} of the destination is not of an import") from None


class Side:
    """One of the two clusters. Errors of its calls become a Failure that names the cluster."""

    def __init__(self, name: str, client: AsyncClient) -> None:
        self.name = name
        self.client = client

    async def call(self, method: Method[Q, A], request: Q, unless: Sequence[str] = ()) -> A | None:
        """The answer; None if the call fails with one of these texts. CompactedError is passed on.

        A write whose answer is lost is sent again, so its repetition has to succeed or to fail with one of the texts.
        """
        deadline = time.monotonic() + WITHOUT_ANSWER_S
        while True:
            try:
                return await self.client.call(method, request)
            except CompactedError:
                raise
            except EtcdError as error:
                if error.text in unless:
                    return None
                if method.is_read or error.code not in LOST_CODES or time.monotonic() > deadline:
                    raise self.failed(error) from error

    async def call_with_retries(self, method: Method[Q, A], request: Q) -> A:
        """The answer."""
        answer = await self.call(method, request)
        assert answer is not None
        return answer

    def failed(self, error: EtcdError) -> Failure:
        """Make the Failure for an error of this cluster."""
        return Failure(f"{self.name} {','.join(self.client.connection.endpoints)}: {error.text}")


class Destination(Side):
    """The destination cluster, and the mark in it."""

    def __init__(self, client: AsyncClient) -> None:
        super().__init__("destination", client)
        self._stored = 0  # mod_revision of the mark that this run has read or written last
        self.mark: Mark | None = None

    async def read(self) -> Mark | None:
        """Read the mark, from any run."""
        kvs = (await self.call_with_retries(methods.RANGE, RangeRequest(key=KEY))).kvs
        self._stored = kvs[0].mod_revision if kvs else 0
        return Mark.unpack(kvs[0].value) if kvs else None

    async def write(self, operations: Sequence[RequestOp], mark: Mark) -> None:
        """Apply the operations and update the mark, atomically and exactly once."""
        value = mark.pack()
        await self._commit(Txn().then(*operations, put(KEY, value)).request, value)
        self.mark = mark

    async def remove_mark(self) -> None:
        """Delete the mark at the end of the import."""
        await self._commit(Txn().then(delete(KEY)).request, None)
        self.mark = None

    async def _commit(self, request: TxnRequest, value: bytes | None) -> None:
        """Retry the transaction until it is known to have succeeded; the mark is `value` then."""
        deadline = time.monotonic() + WITHOUT_ANSWER_S
        while True:
            request.ClearField("compare")
            request.compare.append(mod_revision(KEY).equals(self._stored))
            try:
                answer = await self.client.call(methods.TXN, request)
                if answer.succeeded:
                    self._stored = answer.header.revision if value is not None else 0
                    return
            except EtcdError as error:
                if error.code not in LOST_CODES or time.monotonic() > deadline:
                    raise self.failed(error) from error
            stored = self._stored
            found = await self.read()
            if (found.pack() if found else None) == value:
                return
            if self._stored != stored:
                raise Failure("another import into this destination goes on; this one stops")


def anew(mark: Mark, revision: int) -> Mark:
    """The mark for listing all keys again over the existing ones."""
    return replace(mark, phase=Phase.COPYING, revision=revision, after=b"", keys=0, part=0, compares=True)
