"""A member loses entries, and then forms a majority with a member that never had them.

Of three members, one is away while the other two commit. Both of these are switched off, and one of them loses the
end of its log. The member with the last copy returns last. No leader can report the loss, so the victim has to find it
by itself before it votes. Each kind of loss leaves exactly one piece of evidence. The ledger demands that every leader
has all committed entries.
"""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING

from harness.simulation.whole.faults.lost_past import QUIET, Past, await_recovery
from harness.simulation.whole.system.world import MS, SECOND
from quorate.consensus.start import bootstrap

if TYPE_CHECKING:
    from harness.simulation.whole.faults.attack import Attack

EVIDENCE = ("database", "membership", "other member")
POLL = SECOND // 10
ELECTIONS = 6  # election timeouts for which the last copy is out of reach
AWAY_MAX = 60 * SECOND  # the fault is given up if no evidence arises within this time


class LastCopy:
    """One such fault. Other faults are suspended until the victim has all data again."""

    def __init__(self, attack: Attack) -> None:
        self._attack, self._cluster, self._world = attack, attack.cluster, attack.world
        self._evidence = attack.rng.choice(EVIDENCE)
        self._victim, self._away, self._keeper = attack.rng.sample(attack.cluster.members(), 3)

    def send_away(self) -> None:
        """Switch one member off, as soon as all have the same entries."""
        if self._cluster.world_calm:
            return
        if not self._cluster.has_converged():
            self._world.after(POLL, self.send_away)
            return
        driver = self._victim.consensus.driver
        if driver is None or len(driver.core.conf_state.voters) != 3:
            self._give_up()
            return
        if self._evidence == "other member" and not self._is_known_founder():
            self._evidence = "database"
        self._away.switch_off(AWAY_MAX)
        self._await_evidence(Past(self._victim), driver.wal.last_index)

    def _is_known_founder(self) -> bool:
        """Whether the victim would get its id again from its flags, and the absent member's disk has it as started."""
        victim, driver = self._victim, self._away.consensus.driver
        if driver is None or victim.member_id not in bootstrap.founders(victim.config):
            return False
        known = driver.membership
        return bool(known.members[victim.member_id].client_urls) and driver.wal.hard_state.commit >= known.index

    def _await_evidence(self, past: Past, last_index: int) -> None:
        if self._cluster.world_calm:
            return
        if self._world.now >= self._away.down_until:
            self._give_up()
        elif self._evident_index() > last_index:
            self._strike(past)
        else:
            self._world.after(POLL, self._await_evidence, past, last_index)

    def _evident_index(self) -> int:
        """The newest entry of which the victim's files outside the log know."""
        driver, state = self._victim.consensus.driver, self._victim.storage.state
        if driver is None or state is None:
            return 0
        if self._evidence == "membership":
            return driver._retention.meta.membership.index
        return state.database._written[0]

    def _strike(self, past: Past) -> None:
        victim = self._victim
        self._cluster.count(f"last copy, shown by the {self._evidence}")
        self._cluster.may_corrupt = victim.is_corrupted = True
        victim.switch_off(POLL)
        self._away.switch_off(SECOND)
        self._keeper.switch_off(SECOND + ELECTIONS * victim.knobs.election_ms * MS)
        if self._evidence == "database":
            past.put_back(victim, "log")
        elif self._evidence == "membership":
            past.put_back(victim, "log without its membership")
            past.put_back(victim, "database")
        else:
            victim.disk.put_back({})
            shutil.rmtree(victim.config.database_path.parent)
        self._attack.node = victim
        await_recovery(self._attack, "log")

    def _give_up(self) -> None:
        self._cluster.is_changing = self._cluster.is_resting = False


def leave_last_copy(attack: Attack) -> None:
    """Start the fault in a cluster of three."""
    cluster = attack.cluster
    if not cluster.is_changing and len(cluster.members()) == 3:
        cluster.is_changing = True
        cluster.rest()
        attack.world.after(QUIET, LastCopy(attack).send_away)
