"""Found a cluster through a discovery service: register this member, then wait until all members have registered.

The service is any etcd. Its operator sets the size of the cluster and decides who may register. The first `size`
members in the order of registration found the cluster; later ones are rejected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Final, Protocol, TypeVar

from quorate.node import logs
from quorate.node.settings import flags
from quorate.node.settings.config import parse_members

SIZE_NOT_FOUND: Final = "discovery: size key not found"
SIZE_BAD: Final = "discovery: size key is bad"
FULL: Final = "discovery: cluster is full"
DUPLICATE: Final = "discovery: found duplicate id"
INVALID_URL: Final = "discovery: invalid peer URL"
log = logs.named("discovery")
T = TypeVar("T")

BACKOFF_EXPONENT_MAX: Final = 8  # etcd: the pause doubles up to 256 s


class DiscoveryFailed(Exception):
    """The discovery failed for good: no cluster will be formed. The message is one sentence."""


class ServiceLost(Exception):
    """The discovery service gave no valid answer; a later attempt may succeed."""


@dataclass(frozen=True, slots=True)
class Registered:
    """One registered member."""

    member_id: str  # in hex
    contents: str  # name=url, several separated by commas
    position: int  # orders the members by the time of registration


@dataclass(frozen=True, slots=True)
class Listing:
    """The registered members at one revision (v3) or index (v2) of the service."""

    members: tuple[Registered, ...]
    moment: int


class Registry(Protocol):
    """The registry of one cluster in a discovery service. ServiceLost from any method means: retry."""

    async def size(self) -> str:
        """The value of the size key; DiscoveryFailed if there is none."""

    async def listing(self) -> Listing:
        """The registered members."""

    async def register(self, member_id: str, contents: str) -> None:
        """Register a member."""

    async def newcomers(self, moment: int) -> Listing:
        """Wait for members that registered after a moment, and return them."""


async def join(registry: Registry, member_id: str, contents: str) -> str:
    """Register and wait. Returns the founding members as --initial-cluster; DiscoveryFailed if this member cannot be
    one.
    """
    await persistently(lambda: check(registry, member_id))
    await persistently(lambda: registry.register(member_id, contents))
    size, listing = await persistently(lambda: check(registry, member_id))
    members = listing
    log.info("found members on the discovery service", size=size, found=len(members.members))
    while len(members.members) < size:
        log.info("waiting for members on the discovery service", needed=size - len(members.members))
        moment = members.moment
        changes = await persistently(lambda moment=moment: registry.newcomers(moment))  # type: ignore[misc]
        members = Listing(merged((*members.members, *changes.members)), changes.moment)
    return initial_cluster(members.members[:size])


async def check(registry: Registry, own_id: str) -> tuple[int, Listing]:
    """Size of the cluster and the registered members; DiscoveryFailed if this member is not registered and the list is
    full.
    """
    size = parse_size(await registry.size())
    listing = await registry.listing()
    listing = Listing(merged(listing.members), listing.moment)
    founders = listing.members[:size]
    if len(founders) == size and own_id not in [member.member_id for member in founders]:
        raise DiscoveryFailed(FULL)
    return size, listing


def parse_size(text: str) -> int:
    """The size of the cluster; DiscoveryFailed if the value is not a valid number."""
    try:
        size = int(text)
    except ValueError:
        size = 0
    if size <= 0:
        raise DiscoveryFailed(SIZE_BAD)
    return size


def merged(members: Iterable[Registered]) -> tuple[Registered, ...]:
    """Both lists in the order of registration, without duplicates."""
    first = {member.member_id: member for member in sorted(members, key=lambda one: one.position, reverse=True)}
    return tuple(sorted(first.values(), key=lambda one: one.position))


def initial_cluster(members: Iterable[Registered]) -> str:
    """Join the members' values; DiscoveryFailed if one of them is not a list of URLs."""
    text = ",".join(member.contents for member in members)
    try:
        for urls in parse_members(text).values():
            flags.read_urls(",".join(urls), may_be_empty=False)
    except ValueError:
        raise DiscoveryFailed(INVALID_URL) from None
    return text


async def persistently(call: Callable[[], Awaitable[T]]) -> T:
    """Retry the request until the service answers."""
    retries = 0
    while True:
        try:
            return await call()
        except ServiceLost as reason:
            pause_s = 2 ** min(retries, BACKOFF_EXPONENT_MAX)
            retries += 1
            log.info("retry connecting to discovery service", reason=str(reason), backoff=f"{pause_s}s")
            await asyncio.sleep(pause_s)
