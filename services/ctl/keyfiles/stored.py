"""Reads any number of stored keys at one revision, in pieces of bounded size."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.client.paging import pages
from quorate.client.ranges import prefix_range
from quorate.ctl.keys.kv import PATH
from quorate.ctl.output.progress import progress_bar
from quorate.keyfiles.changes import raise_if_too_large
from quorate.proto.kv_pb2 import KeyValue
from quorate.proto.rpc_pb2 import RangeRequest, RangeStreamResponse, TxnRequest, TxnResponse

READING_TXN: Final = replace(methods.TXN, is_read=True)  # may be sent again
PAGE_KEYS_FIRST: Final = 100
PAGE_KEYS_MAX: Final = 1_000_000


async def count(connection: Connection, prefix: bytes, revision: int = 0) -> tuple[int, int]:
    """The number of keys below a prefix at a revision, and that revision. 0 is the current one."""
    key, range_end = prefix_range(prefix)
    request = RangeRequest(key=key, range_end=range_end, revision=revision, count_only=True)
    answer = await connection.call(methods.RANGE, request)
    return answer.count, revision or answer.header.revision


async def below(connection: Connection, prefix: bytes, revision: int) -> AsyncIterator[Sequence[KeyValue]]:
    """The pairs below a prefix, in key order.

    A server counts the rest of the range for each page, so pages serve only if the stream is missing or breaks.
    """
    key, range_end = prefix_range(prefix)
    request = RangeRequest(key=key, range_end=range_end, revision=revision)
    try:
        async for piece in await connection.download(PATH, request.SerializeToString(), RangeStreamResponse.FromString):
            if pairs := piece.range_response.kvs:
                request.key = pairs[-1].key + b"\0"
                yield pairs
        return
    except EtcdError:  # the pages raise it again if it is the cluster's answer, and else go on at any member
        request.limit = PAGE_KEYS_FIRST
    async for page in pages(partial(connection.call, methods.RANGE), request, PAGE_KEYS_MAX):
        yield page.kvs


class ConnectedKeys:
    """The store behind a connection, for an import (`keyfiles.changes.KeyStore`)."""

    progress = staticmethod(progress_bar)

    def __init__(self, connection: Connection, ops_max: int) -> None:
        self._connection = connection
        self.writes_max = self.reads_max = ops_max

    async def count(self, prefix: bytes) -> tuple[int, int]:
        return await count(self._connection, prefix)

    def below(self, prefix: bytes, revision: int) -> AsyncIterator[Sequence[KeyValue]]:
        return below(self._connection, prefix, revision)

    async def read(self, request: TxnRequest) -> TxnResponse:
        return await self._call(READING_TXN, request)

    async def write(self, request: TxnRequest) -> TxnResponse:
        return await self._call(methods.TXN, request)

    async def _call(self, method: methods.Method[TxnRequest, TxnResponse], request: TxnRequest) -> TxnResponse:
        try:
            return await self._connection.call(method, request)
        except EtcdError as error:
            raise_if_too_large(error.code, error.text)
            raise
