"""The clients of `harness.checking.permissions` in a simulated cluster."""

from __future__ import annotations

import base64
from typing import Any, Final

from google.protobuf.message import Message

from harness.checking.permissions import GUEST, ROOT, administer, visit
from harness.simulation.whole.clients.client import SimClient
from harness.simulation.whole.clients.users import PASSWORD, SimStranger, SimUser
from harness.simulation.whole.system.scripts import start
from harness.simulation.whole.system.world import SECOND

WAYS: Final = ("put", "put", "range", "txn", "nested", "beyond", "too far")
CERTIFIED: Final = 0.3  # share of users with a certificate


class SimAdministrator(SimClient):
    def begin(self) -> None:
        self.user = SimUser(ROOT, self.rng, has_certificate=self.rng.random() < CERTIFIED)
        begins_s = self.rng.choice((0, 0, 1, 3)) * self._phase_s()
        script = administer(self, begins_s, self._phase_s, hashedPassword=base64.b64encode(PASSWORD).decode())
        start(script, lambda: self.is_over)

    def _phase_s(self) -> float:
        return int(self.rng.uniform(0.1, 1.0) * SECOND * self.cluster.plan.pace) / SECOND

    async def call(self, request: Message) -> Any:
        await self.connect()
        return await super().call(request)


class SimGuest(SimClient):
    def begin(self) -> None:
        self.user = self._who()
        super().begin()

    def _who(self) -> SimUser:
        return SimUser(GUEST, self.rng, has_certificate=self.rng.random() < CERTIFIED)

    async def act(self) -> None:
        await visit(self, WAYS, isinstance(self.user, SimStranger))


class Outsider(SimGuest):
    """An unknown caller without a token, or with an invented one."""

    def _who(self) -> SimUser:
        return SimStranger(self.rng, self.rng.choice(("", "abcdefghabcdefgh.7", "not a token")))
