"""A member loses entries, and then forms a majority with a member that never had them.

Of three members, one is away while the other two commit. Both of these are switched off, and one of them loses the
end of its log. The member with the last copy returns last. No leader can report the loss, so the victim has to find it
by itself before it votes. Each kind of loss leaves exactly one piece of evidence. The ledger demands that every leader
has all committed entries.
"""

from __future__ import annotations

import shutil

from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.faults.lost_past import POLL, QUIET, Past, recovery
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.scripts import sleep
from harness.simulation.whole.system.world import MS, SECOND
from quorate.consensus.start import bootstrap

EVIDENCE = ("database", "membership", "other member")
ELECTIONS = 6  # election timeouts for which the last copy is out of reach
AWAY_MAX = 60 * SECOND  # the fault is given up if no evidence arises within this time


def leave_last_copy(attack: Attack) -> None:
    """Start the fault in a cluster of three. Other faults are suspended until the victim has all data again."""
    cluster = attack.cluster

    async def undisturbed() -> None:
        cluster.is_changing = True
        cluster.rest()
        await _lose_entries(attack, attack.rng.choice(EVIDENCE), *attack.rng.sample(cluster.members(), 3))
        cluster.is_changing = cluster.is_resting = False

    if not cluster.is_changing and len(cluster.members()) == 3:
        attack.follow(undisturbed())


async def _lose_entries(attack: Attack, evidence: str, victim: SimNode, away: SimNode, keeper: SimNode) -> None:
    cluster, world = attack.cluster, attack.world
    await sleep(world, QUIET)
    while not cluster.has_converged():
        await sleep(world, POLL)
    driver = victim.consensus.driver
    if driver is None or len(driver.core.conf_state.voters) != 3:
        return
    if evidence == "other member" and not _is_known_founder(victim, away):
        evidence = "database"
    away.switch_off(AWAY_MAX)
    past, last_index = Past(victim), driver.wal.last_index
    while world.now < away.down_until and _evident_index(victim, evidence) <= last_index:
        await sleep(world, POLL)
    if world.now >= away.down_until:
        return

    cluster.count(f"last copy, shown by the {evidence}")
    cluster.may_corrupt = victim.is_corrupted = True
    victim.switch_off(POLL)
    away.switch_off(SECOND)
    keeper.switch_off(SECOND + ELECTIONS * victim.knobs.election_ms * MS)
    if evidence == "database":
        past.put_back(victim, "log")
    elif evidence == "membership":
        past.put_back(victim, "log without its membership")
        past.put_back(victim, "database")
    else:
        victim.disk.put_back({})
        shutil.rmtree(victim.config.database_path.parent)
    await recovery(victim, "log")


def _is_known_founder(victim: SimNode, away: SimNode) -> bool:
    """Whether the victim would get its id again from its flags, and the absent member's disk has it as started."""
    driver = away.consensus.driver
    if driver is None or victim.member_id not in bootstrap.founders(victim.config):
        return False
    known = driver.membership
    return bool(known.members[victim.member_id].client_urls) and driver.wal.hard_state.commit >= known.index


def _evident_index(victim: SimNode, evidence: str) -> int:
    """The newest entry of which the victim's files outside the log know."""
    driver, state = victim.consensus.driver, victim.storage.state
    if driver is None or state is None:
        return 0
    return driver._retention.meta.membership.index if evidence == "membership" else state.database._written[0]
