"""All clients of a run, and the members that each of them uses."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from harness.chaos.calls import AsyncCaller
from harness.chaos.clients.crowd import Crowd
from harness.chaos.clients.impatient import Impatient
from harness.chaos.clients.registers import Registers
from harness.chaos.clients.rights import GUEST, WORKER, Administrator, Guest
from harness.chaos.clients.tenants import LeaseHolder, Locker
from harness.chaos.clients.watchers import Collector, Watcher
from harness.chaos.cluster import ChaosCluster
from harness.chaos.users import Anonymous, User

CLIENTS: Final = 48  # that use registers
TIMEOUTS_S: Final = (1.0, 2.0, 8.0)
RATE: Final = 3000.0  # operations per second, the goal of all clients together
POLL_S: Final = 0.05


@dataclass(slots=True)
class Clients:
    """All clients of a run."""

    crowd: Crowd
    registers: list[Registers] = field(default_factory=list)
    impatient: list[Impatient] = field(default_factory=list)
    lease_holders: list[LeaseHolder] = field(default_factory=list)
    lockers: list[Locker] = field(default_factory=list)
    watchers: list[Watcher] = field(default_factory=list)
    collectors: list[Collector] = field(default_factory=list)
    guests: list[Guest] = field(default_factory=list)
    administrator: Administrator | None = None  # None for a run without users
    callers: list[AsyncCaller] = field(default_factory=list)

    @property
    def writers(self) -> list[Registers | Impatient]:
        return [*self.registers, *self.impatient]

    def work(self) -> Iterator[Coroutine[Any, Any, None]]:
        """The tasks of all clients that stop when the crowd stops."""
        for writer in self.writers:
            yield writer.run()
        for tenant in (*self.lease_holders, *self.lockers):
            yield tenant.run()
        for guest in self.guests:
            yield guest.run()
        if self.administrator is not None:
            yield self.administrator.run()
        for watcher in self.watchers:
            yield watcher.run()

    async def collected(self, revision: int) -> None:
        """Return when all collectors have received the revision."""
        while any(each.next_revision <= revision for each in self.collectors):  # noqa: ASYNC110 - counters
            await asyncio.sleep(POLL_S)

    @classmethod
    def made(cls, cluster: ChaosCluster, seconds: float) -> Clients:
        crowd = Crowd(cluster.seed, RATE)
        clients = cls(crowd)
        worker = User(WORKER)
        places = [[(node, AsyncCaller(node.endpoint, worker)) for node in cluster.nodes] for _ in range(2)]
        clients.callers += [caller for row in places for _, caller in row]
        for name in range(CLIENTS):
            home = name % len(cluster.nodes)
            row = places[name % 2]
            # Every third client stays with one member, so that the member has clients as soon as it is back.
            reached = [*row[home:], *row[:home]] if name // len(cluster.nodes) % 3 else [row[home]]
            clients.registers.append(Registers(crowd, name, reached, TIMEOUTS_S[name % len(TIMEOUTS_S)]))
        for number, node in enumerate(cluster.nodes):
            callers = [AsyncCaller(node.endpoint, worker) for _ in range(2)]
            clients.callers += callers
            clients.impatient.append(Impatient(crowd, 4000 + number, callers[0]))
            clients.lease_holders += [LeaseHolder(crowd, 1000 + 10 * number + n, callers[0]) for n in range(2)]
            clients.lockers += [Locker(crowd, 2000 + 10 * number + n, callers[0]) for n in range(2)]
            clients.watchers += [Watcher(crowd, f"watcher {number}/{n}", callers[1]) for n in range(2)]
            clients.collectors.append(Collector(crowd, f"collector {number}", callers[1]))
        crowd.clients = len(clients.registers)
        if cluster.users is not None:
            operators = list(cluster.callers.values())
            clients.administrator = administrator = Administrator(crowd, operators, cluster.users.begin_share * seconds)
            known, strangers = User(GUEST), (Anonymous(""), Anonymous("", "made.up"))
            for number, node in enumerate(cluster.nodes):
                for n, user in enumerate((known, known, strangers[number % 2])):
                    caller = AsyncCaller(node.endpoint, user)
                    clients.callers.append(caller)
                    clients.guests.append(Guest(crowd, 3000 + 10 * number + n, caller, administrator))
        return clients
