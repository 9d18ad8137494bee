"""Reads a range of any size in pages, all at one revision."""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from quorate.proto.rpc_pb2 import RangeRequest, RangeResponse

PAGE_BYTES: Final = 4 << 20


async def pages(
    read: Callable[[RangeRequest], Awaitable[RangeResponse]], request: RangeRequest, keys_max: int = 0
) -> AsyncIterator[RangeResponse]:
    """The pages of a request with a limit, each read when it is needed. The request is changed on the way.

    With `keys_max`, the limit adapts to the size of the values, up to this number.
    """
    while True:
        page = await read(request)
        yield page
        if not page.more:
            return
        request.key, request.revision = page.kvs[-1].key + b"\0", request.revision or page.header.revision
        if keys_max:
            request.limit = next_limit(request.limit, page, keys_max)


def next_limit(limit: int, page: RangeResponse, keys_max: int) -> int:
    """The limit for about PAGE_BYTES after this page. It at most doubles, as later values may be larger."""
    return max(1, min(2 * limit, limit * PAGE_BYTES // max(page.ByteSize(), 1), keys_max))
