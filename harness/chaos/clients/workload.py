"""All clients of a run, and the members that each of them uses."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import Final

from harness.chaos.calls import Anonymous, AsyncCaller, User
from harness.chaos.clients.crowd import ChaosClient, Crowd
from harness.chaos.clients.registers import ImpatientWriter, Registers
from harness.chaos.clients.rights import Administrator, Guest
from harness.chaos.clients.tenants import LeaseHolder, Locker
from harness.chaos.clients.watchers import Collector, Watcher, joined
from harness.chaos.cluster import ChaosCluster
from harness.checking.client import Histories
from harness.checking.permissions import GUEST, WORKER

CLIENTS: Final = 48  # that use registers
TIMEOUTS_S: Final = (1.0, 2.0, 8.0)
RATE: Final = 3000.0  # operations per second, the goal of all clients together
POLL_S: Final = 0.05


@dataclass(slots=True)
class Clients:
    """All clients of a run."""

    crowd: Crowd
    acting: list[ChaosClient | Watcher] = field(default_factory=list)  # until the crowd stops
    collectors: list[Collector] = field(default_factory=list)
    callers: list[AsyncCaller] = field(default_factory=list)

    def histories(self) -> Histories:
        """The records of all clients, with the log that the collectors received."""
        histories = self.crowd.histories
        histories.log, histories.seen_ns = joined(self.collectors)
        return histories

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
            clients.acting.append(Registers(crowd, name, reached, TIMEOUTS_S[name % len(TIMEOUTS_S)]))
        for number, node in enumerate(cluster.nodes):
            callers = [AsyncCaller(node.endpoint, worker) for _ in range(2)]
            clients.callers += callers
            clients.acting.append(ImpatientWriter(crowd, 4000 + number, callers[0]))
            clients.acting += [LeaseHolder(crowd, 1000 + 10 * number + n, callers[0]) for n in range(2)]
            clients.acting += [Locker(crowd, 2000 + 10 * number + n, callers[0]) for n in range(2)]
            clients.acting += [Watcher(crowd, f"watcher {number}/{n}", callers[1]) for n in range(2)]
            clients.collectors.append(Collector(crowd, f"collector {number}", callers[1]))
        crowd.clients = CLIENTS
        if cluster.users is not None:
            operators = list(cluster.callers.values())
            clients.acting.append(Administrator(crowd, 5000, operators, cluster.users.begin_share * seconds))
            known, strangers = User(GUEST), (Anonymous(""), Anonymous("", "made.up"))
            for number, node in enumerate(cluster.nodes):
                for n, user in enumerate((known, known, strangers[number % 2])):
                    caller = AsyncCaller(node.endpoint, user)
                    clients.callers.append(caller)
                    clients.acting.append(Guest(crowd, 3000 + 10 * number + n, caller))
        return clients
