"""/v1/locks: locks and elections with their holders and the clients that wait for them.

etcd stores neither as such. By the convention of its clients, a contender for NAME creates the key NAME/LEASE with its
lease attached, and the oldest key below NAME/ holds the lock or leads.
"""

from functools import partial
from typing import Annotated, Any, Final

from fastapi import Query
from pydantic import ConfigDict, Field

from quorate.api.http.rest.models import PARTIAL, REVISION, Model, Named
from quorate.api.http.rest.names import Prefix, lease_text
from quorate.api.http.rest.routes.leases import in_batches, read_all, visible
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, RestStore
from quorate.keyfiles.writing import field_of
from quorate.proto import kv_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire.ranges import prefix_end

CONTENDERS_MAX: Final = 100  # of one lock in an answer

router = api_router("Leases", "/locks")


class Contender(Named):
    """A client that holds a lock or waits for it."""

    lease: str | None = Field(
        default=None, description="Its lease, hexadecimal. The key is deleted with it.", examples=["694d8"]
    )
    ttl: int | None = Field(default=None, description="Remaining seconds of the lease.", examples=[42])
    since: int = Field(description="Revision at which it asked for the lock.", examples=[7])
    user: str | None = Field(default=None, description="The user who asked for the lock, if changes are recorded.")
    time: str | None = Field(default=None, description="The time of that request, if changes are recorded.")
    value: str | None = Field(default=None, description="The proposal of a candidate in an election.", examples=["n1"])
    value_base64: str | None = Field(default=None, description="The proposal in base64, if it is not text.")


class Lock(Model):
    """A lock or an election."""

    name: str | None = Field(default=None, description="The name.", examples=["deploy"])
    name_base64: str | None = Field(default=None, description="The name in base64, if it is not text.")
    holder: Contender = Field(description="The client that holds the lock or leads.")
    waiting: list[Contender] = Field(description="The clients that wait, the next one first; at most 99.")
    waiting_count: int = Field(description="Number of clients that wait.", examples=[1])


class Locks(Model):
    """Locks and elections by name."""

    model_config = ConfigDict(
        json_schema_extra={
            "example": {
                "revision": 9,
                "total": 1,
                "partial": False,
                "locks": [
                    {
                        "name": "deploy",
                        "holder": {"key": "deploy/694d8", "lease": "694d8", "ttl": 42, "since": 7},
                        "waiting": [{"key": "deploy/694da", "lease": "694da", "ttl": 58, "since": 8}],
                        "waiting_count": 1,
                    }
                ],
            }
        }
    )

    revision: int = Field(description=REVISION)
    total: int = Field(description="Number of locks and elections.")
    partial: bool = Field(description=PARTIAL)
    locks: list[Lock] = Field(description="The locks and elections, by name.")


@router.get("", summary="List locks and elections with their holders and waiters", response_model_exclude_none=True)
async def list_locks(
    store: Reader,
    prefix: Prefix,
    limit: Annotated[int, Query(ge=1, le=1000, description="Maximum number of locks.")] = 100,
) -> Locks:
    async with store.alone(store.services.searching):
        listed = await visible(store)
        leases = await read_all(store, listed.ids)
        names = sorted({name for lease in leases for name in names_of(lease) if name.startswith(prefix)})
        found = await in_batches(partial(_contenders, store), names[:limit])
        asked = await store.moments({pair.create_revision: pair.key for _, each in found for pair in each.kvs})
    ttl = {lease.ID: lease.TTL for lease in leases}
    locks = [_lock(name, each, ttl, asked) for name, each in found if each.kvs]
    refused = len(names[:limit]) - len(found)
    return Locks(
        revision=listed.revision, total=len(names) - refused, partial=listed.partial or refused > 0, locks=locks
    )


def names_of(lease: rpc.LeaseTimeToLiveResponse) -> set[bytes]:
    """The names of the locks that the owner of a lease holds or waits for."""
    ending = b"/" + lease_text(lease.ID).encode()
    return {key.removesuffix(ending) for key in lease.keys if key.endswith(ending)}


async def _contenders(store: RestStore, name: bytes) -> tuple[bytes, rpc.RangeResponse]:
    """The name of a lock, and the keys that compete for it, the oldest first."""
    start = name + b"/"
    return name, await store.range(
        rpc.RangeRequest(
            key=start,
            range_end=prefix_end(start),
            sort_target=rpc.RangeRequest.CREATE,
            sort_order=rpc.RangeRequest.ASCEND,
            limit=CONTENDERS_MAX,
        )
    )


def _lock(name: bytes, found: rpc.RangeResponse, ttl: dict[int, int], asked: dict[int, dict[str, Any]]) -> Lock:
    holder, *waiting = (_contender(pair, ttl, asked.get(pair.create_revision, {})) for pair in found.kvs)
    return Lock(**field_of("name", name), holder=holder, waiting=waiting, waiting_count=found.count - 1)


def _contender(pair: kv_pb2.KeyValue, ttl: dict[int, int], moment: dict[str, Any]) -> Contender:
    return Contender(
        **field_of("key", pair.key),
        lease=lease_text(pair.lease) if pair.lease else None,
        ttl=ttl.get(pair.lease),
        since=pair.create_revision,
        user=moment.get("user"),
        time=moment.get("time"),
        **(field_of("value", pair.value) if pair.value else {}),
    )
