"""/v1/leases: leases with their keys and remaining time."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Annotated, Final, NamedTuple, TypeVar

from fastapi import Path, Query
from pydantic import Field

from quorate.api.http.rest.models import REVISION, Body, Model, Named
from quorate.api.http.rest.names import lease_id, lease_text
from quorate.api.http.rest.routes.keys import TTL_MAX
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, RestStore, Writer
from quorate.keyfiles.writing import field_of
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError

A = TypeVar("A")
B = TypeVar("B")
AT_ONCE: Final = 100  # calls in progress for one request
KEYS_MAX: Final = 100  # per lease in a list
RENEWED_S: Final = 7.0

router = api_router("Leases", "/leases")

Id = Annotated[str, Path(pattern="^[0-9a-fA-F]{1,16}$", description="The lease, hexadecimal.", examples=["694d8"])]


class NewLease(Body):
    """A lease to grant."""

    ttl: int = Field(ge=1, le=TTL_MAX, description="Time to live in seconds, without a renewal.", examples=[60])


class Lease(Model):
    """A lease and the keys attached to it."""

    id: str = Field(description="Hexadecimal.", examples=["694d8"])
    ttl: int = Field(description="Remaining seconds.", examples=[42])
    granted_ttl: int | None = Field(default=None, description="Granted time to live in seconds.", examples=[60])
    keys: list[Named] | None = Field(
        default=None, description="Keys that are deleted with the lease; at most 100 in a list."
    )
    key_count: int | None = Field(default=None, description="Number of these keys.")


class Leases(Model):
    """Leases, the next one to expire first."""

    revision: int = Field(description=REVISION)
    total: int = Field(description="Number of leases.")
    partial: bool = Field(description="Whether the list is limited to leases whose keys the caller may read.")
    leases: list[Lease] = Field(description="The leases.")


class Visible(NamedTuple):
    """The leases that a caller may see, the next one to expire first."""

    revision: int
    ids: list[int]
    partial: bool


@router.get("", summary="List leases with their keys, the next one to expire first", response_model_exclude_none=True)
async def list_leases(
    store: Reader,
    limit: Annotated[int, Query(ge=1, le=1000, description="Maximum number of leases.")] = 100,
    offset: Annotated[int, Query(ge=0, le=2**31, description="Number of leases to skip.")] = 0,
) -> Leases:
    listed = await visible(store)
    found = await read_all(store, listed.ids[offset : offset + limit])
    leases = [_lease(each, KEYS_MAX) for each in found]
    return Leases(revision=listed.revision, total=len(listed.ids), partial=listed.partial, leases=leases)


@router.post("", status_code=201, summary="Grant a lease", response_model_exclude_none=True)
async def grant_lease(store: Writer, wanted: NewLease) -> Lease:
    answer = await store.call("Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=wanted.ttl), rpc.LeaseGrantResponse)
    return Lease(id=lease_text(answer.ID), ttl=answer.TTL, granted_ttl=answer.TTL)


@router.get("/{lease}", summary="Read one lease", response_model_exclude_none=True)
async def read_lease(store: Reader, lease: Id) -> Lease:
    found = await read(store, lease_id(lease))
    if found.TTL < 0:
        raise _absent()
    return _lease(found, None)


@router.put("/{lease}", summary="Renew a lease", response_model_exclude_none=True)
async def renew_lease(store: Writer, lease: Id) -> Lease:
    answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def done(error: EtcdError | None) -> None:
        if not answer.done():
            answer.set_exception(CallFailed(error or errors.STOPPED))

    def respond(response: bytes) -> None:
        if not answer.done():
            answer.set_result(response)

    stream = store.services.calls.stream("/etcdserverpb.Lease/LeaseKeepAlive", store.metadata, respond, done, RENEWED_S)
    try:
        stream.send(rpc.LeaseKeepAliveRequest(ID=lease_id(lease)).SerializeToString())
        renewed = rpc.LeaseKeepAliveResponse.FromString(await answer)
    finally:
        stream.cancel()
    if renewed.TTL <= 0:
        raise _absent()
    return Lease(id=lease_text(renewed.ID), ttl=renewed.TTL)


@router.delete("/{lease}", summary="Revoke a lease and delete its keys", status_code=204)
async def revoke_lease(store: Writer, lease: Id) -> None:
    await store.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=lease_id(lease)), rpc.LeaseRevokeResponse)


async def read(store: RestStore, number: int) -> rpc.LeaseTimeToLiveResponse:
    """A lease with its keys. Its TTL is -1 if it does not exist."""
    request = rpc.LeaseTimeToLiveRequest(ID=number, keys=True)
    return await store.call("Lease/LeaseTimeToLive", request, rpc.LeaseTimeToLiveResponse)


async def visible(store: RestStore) -> Visible:
    """All leases. etcd refuses that list if one lease has a key that the caller may not read. Then only the leases with
    keys are listed whose keys the caller may all read.
    """
    answer = await if_permitted(store.call("Lease/LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse))
    if answer is not None:
        return Visible(answer.header.revision, [each.ID for each in answer.leases], partial=False)
    answer = await store.services.node.leases()
    own = await read_all(store, [each.ID for each in answer.leases])
    return Visible(answer.header.revision, [lease.ID for lease in own if lease.keys], partial=True)


async def read_all(store: RestStore, ids: Sequence[int]) -> list[rpc.LeaseTimeToLiveResponse]:
    """Those of the leases that still exist and that the caller may read."""
    return [lease for lease in await in_batches(partial(read, store), ids) if lease.TTL >= 0]


async def in_batches(ask: Callable[[A], Awaitable[B]], inputs: Sequence[A]) -> list[B]:
    """The permitted answers in order. Only some calls are in progress at a time."""
    answers: list[B | None] = []
    for start in range(0, len(inputs), AT_ONCE):
        answers += await asyncio.gather(*(if_permitted(ask(each)) for each in inputs[start : start + AT_ONCE]))
    return [answer for answer in answers if answer is not None]


async def if_permitted(asking: Awaitable[B]) -> B | None:
    """The answer; None if the caller lacks a permission."""
    try:
        return await asking
    except CallFailed as failed:
        if failed.error.text != errors.PERMISSION_DENIED.text:
            raise
        return None


def _lease(found: rpc.LeaseTimeToLiveResponse, keys_max: int | None) -> Lease:
    return Lease(
        id=lease_text(found.ID),
        ttl=found.TTL,
        granted_ttl=found.grantedTTL,
        keys=[Named(**field_of("key", key)) for key in sorted(found.keys)[:keys_max]],
        key_count=len(found.keys),
    )


def _absent() -> CallFailed:
    return CallFailed(errors.LEASE_NOT_FOUND)
