"""Watches which members know the level of features that the cluster uses (`wire.levels`)."""

from __future__ import annotations

from quorate.consensus.loop.replica import Replica
from quorate.node import logs
from quorate.wire import levels

log = logs.named("cluster")


class Gate:
    """Judges by what each connected member said when it connected, so a downgraded member counts as what it is now."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._logged: frozenset[str] = frozenset()

    def objection(self, wanted: int) -> str:
        """Why the cluster cannot be raised to a level now, in one sentence; empty if it can."""
        return levels.objection(wanted, self._known())

    def known_levels(self) -> set[int | None]:
        """The levels that the members know; None if a member is not connected."""
        return set(self._known().values())

    def too_old(self) -> list[str]:
        """Names of the connected members that do not know the level in use. They get no further entries."""
        used = self._replica.membership.level.number
        if not used:
            return []
        return sorted(name for name, level in self._known().items() if level is not None and level < used)

    def complaints(self) -> list[str]:
        """The members that are too old, for the status of the leader."""
        if not self._replica.is_leader:
            return []
        return [self._complaint(name) for name in self.too_old()]

    def log_too_old(self) -> None:
        """Log each member that is too old, once."""
        found = frozenset(self.too_old())
        for name in sorted(found - self._logged):
            log.warn(self._complaint(name))
        self._logged = found

    def _complaint(self, name: str) -> str:
        since = self._replica.membership.level.since
        return (
            f"quorate: member {name} is too old for this cluster and gets no new data: upgrade it to {since} or newer"
        )

    def _known(self) -> dict[str, int | None]:
        replica = self._replica
        found: dict[str, int | None] = {}
        for number in replica.core.conf_state.members():
            member = replica.members.member(number)
            name = member.name if member is not None and member.name not in ("", *found) else f"{number:x}"
            found[name] = replica.known_level if number == replica.id else replica.network.level_of(number)
        return found
