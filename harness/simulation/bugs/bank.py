"""Mistakes that are planted into whole simulated clusters, to prove that some seed detects each of them.

Each mistake was made in reality: by etcd (with its issue number), by other systems, or here. A plant replaces one
function of the services. `kinds` are the faults of its runs, `clients` the clients that can detect it.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import pytest

from harness.simulation.bugs import answers, log, rights, storage
from harness.simulation.bugs import sick_members as sick
from harness.simulation.whole.plan import PROMPT, WIDE, Links, Plan, Visitor, draw, with_users
from harness.simulation.whole.run import Outcome, run
from harness.simulation.whole.system import world
from harness.simulation.whole.system.world import MS, SECOND

Patch = pytest.MonkeyPatch
Plant = Callable[[Patch], None]

EVENTS_MAX: Final = 200_000  # in one run; without a bug it needs about a fifth
KEYS: Final = ("keys", "keys", "transactions")
WATCH: Final = ("keys", "transactions", "watch", "watch", "watch")
CHANGES: Final = ("keys", "transactions", "transactions", "watch", "watch", "watch")
STALE: Final = ("keys", "transactions", "stale", "stale", "stale")
SPARSE: Final = ("sparse",) * 4
LEASES: Final = ("leases", "leases", "leases", "locks")


@dataclass(frozen=True, slots=True)
class Bug:
    """One mistake. `seed` is known to detect it."""

    plant: Plant
    origin: str
    seed: int
    kinds: tuple[str, ...] = ("leader transfer",)
    clients: tuple[str, ...] = KEYS
    nodes: int = 0
    users: str = ""
    links: Links = WIDE
    seconds: int = 6
    catchup_entries: int = 0  # entries that the log keeps for lagging members; 0: as drawn
    think: int = 20 * MS  # of each client between two calls
    is_far: bool = False  # the members are a second apart, there and back
    says: str = ""  # part of the violation, if the bug is meant for one rule

    @property
    def name(self) -> str:
        return self.plant.__name__


def plan_of(bug: Bug, seed: int) -> Plan:
    """A short run with only the faults and clients that matter for the bug."""
    plan = draw(seed, kinds=bug.kinds, length=bug.seconds * SECOND)
    visitors = tuple(Visitor(n, kind, seed * 100 + n, bug.think) for n, kind in enumerate(bug.clients))
    lease_ttl = plan.lease_ttl if {"leases", "locks"} & {*bug.clients} else 0
    plan = plan.without(
        visitors=visitors, nodes=bug.nodes or plan.nodes, links=bug.links, lease_ttl=lease_ttl, rest=SECOND
    )
    plan = plan.without(constants={**plan.constants, **PROMPT})  # the known seeds depend on these times
    if bug.catchup_entries:
        plan = plan.without(knobs={**plan.knobs, "catchup_entries": bug.catchup_entries})
    if bug.is_far:
        knobs = {**plan.knobs, "heartbeat_ms": 700, "election_ms": 7000}
        plan = plan.without(knobs=knobs, weather={**plan.weather, "distance": 500 * MS})
    return with_users(plan, bug.users) if bug.users else plan


def notices(bug: Bug, seed: int, events_max: int = EVENTS_MAX) -> Outcome:
    """The outcome of a run with the bug. A violation proves something only if the same run without the bug succeeds."""
    with pytest.MonkeyPatch.context() as patch:
        bug.plant(patch)
        outcome = run_for(plan_of(bug, seed), events_max)
    if bug.says not in outcome.violation:
        outcome.violation = ""
    return outcome


def run_for(plan: Plan, events_max: int) -> Outcome:
    """The outcome of a run, without a violation if `events_max` events did not show one."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(world, "EVENTS_MAX", events_max)
        outcome = run(plan)
    if outcome.events > events_max:
        outcome.violation = ""
    return outcome


POWER: Final = ("power loss of a node", "power loss at a step", "power loss of all")
CUTS: Final = ("power loss at a step",)
LAST_COPY: Final = ("last copy",)
NARROW: Final = Links(1, 5 * MS, 64)
BEHIND: Final = ("full database", "kill storage")
LATE: Final = ("stop a process", "delay", "kill api", "slow links inside")
GROWING: Final = ("learner", "learner", "leader transfer", "leader transfer", "delay")
FAILOVERS: Final = ("isolate the leader", "kill consensus")
IMPATIENT: Final = ("impatient",) * 3
ELECTIONS: Final = ("isolate the leader", "campaign", "kill consensus", "partition")

BUGS: Final[tuple[Bug, ...]] = (
    Bug(log.the_log_is_not_synced, "etcd #14370, NATS", 0),
    Bug(log.names_of_segments_are_not_synced, "here", 0, POWER),
    Bug(log.the_vote_is_not_written, "Raft 5.2", 2, ELECTIONS, nodes=3),
    Bug(log.a_term_without_entries_is_not_synced, "Raft 5.2", 6, ELECTIONS, nodes=3),
    Bug(log.a_failed_sync_is_tried_again, "fsyncgate", 6, ("failing fsync", *POWER)),
    Bug(
        log.the_last_batch_is_not_written_again,
        "fsyncgate",
        16,
        ("failing fsync", "power loss of a node"),
        nodes=1,
    ),
    Bug(
        log.entries_read_back_are_not_verified, "TigerBeetle's faults", 2, ("lying reads", "kill storage", "partition")
    ),
    Bug(
        log.replaced_entries_come_back_after_a_restart,
        "etcd #14143's class",
        11,
        (*ELECTIONS, "crash a node"),
        nodes=3,
    ),
    Bug(
        log.a_snapshot_leaves_the_old_log,
        "etcd #18055's class",
        8,
        ("crash a node", "isolate the leader"),
        nodes=3,
    ),
    Bug(log.reads_do_not_wait_for_their_read_index, "etcd #7331's class", 0, ("delay", "slow links inside"), nodes=3),
    Bug(
        log.forwarded_entries_are_proposed_again,
        "jetcd's class",
        4,
        ("leader transfer", "campaign", "stop the leader's storage"),
        nodes=3,
    ),
    Bug(
        log.lost_entries_are_not_recognised_in_the_next_leaders_log,
        "jetcd's class",
        8,
        (*ELECTIONS, "stop the leader's storage"),  # a write is repeated only while its answer is outstanding
        nodes=3,
    ),
    Bug(log.the_stream_to_storage_ignores_its_restart, "here", 0, ("kill storage",)),
    Bug(log.the_log_is_dropped_before_the_database_is_durable, "here", 3, POWER, nodes=1),
    Bug(
        log.an_image_claims_a_newer_index,
        "etcd #20271's class",
        40,
        ("crash a node", "isolate the leader"),
        nodes=3,
    ),
    Bug(log.removed_members_stay_in_the_membership, "zombie members", 1, ("replace a member",), nodes=3),
    Bug(storage.the_revision_goes_back_after_a_crash, "etcd #13766, #17780", 0, ("kill storage", "crash a node")),
    Bug(
        storage.the_applied_index_is_written_before_the_rows,
        "etcd #14685",
        0,
        ("kill storage", "crash a node"),
    ),
    Bug(storage.rows_are_dropped_when_the_disk_is_full, "ENOSPC", 0, ("full database", "kill storage")),
    Bug(storage.a_failed_checkpoint_counts_as_durable, "fsyncgate", 227, ("failing database", *POWER), nodes=1),
    Bug(
        storage.a_restarted_storage_serves_older_reads,
        "here",
        8,
        ("full database", "kill storage"),
        STALE,
        links=NARROW,
    ),
    Bug(storage.a_deletion_without_keys_makes_a_revision, "revisions without a hole", 0),
    Bug(storage.comparisons_are_ignored, "lost update", 0),
    Bug(storage.each_put_of_a_transaction_has_its_own_revision, "atomicity", 0),
    Bug(storage.answers_carry_the_previous_revision, "etcd #18667's class", 0),
    Bug(storage.compaction_drops_visible_records, "MVCC", 0, ("compaction", "kill storage")),
    Bug(
        storage.compaction_drops_the_deletion_at_its_revision,
        "etcd #18089, #19179",
        28,
        ("compaction", "kill api"),
        WATCH,
    ),
    Bug(storage.members_apply_by_their_own_clocks, "etcd #14571's class", 2, ("leader transfer",), LEASES, 3),
    Bug(storage.a_renewal_does_not_move_the_deadline, "leases", 0, ("leader transfer",), LEASES),
    Bug(
        storage.a_restart_loses_the_remaining_time_of_leases,
        "leases",
        0,
        ("kill storage", "crash a node"),
        LEASES,
    ),
    Bug(storage.leases_never_expire, "leases", 1, ("leader transfer",), LEASES),
    Bug(storage.an_expired_lease_leaves_its_keys, "leases", 0, ("leader transfer",), LEASES),
    Bug(storage.leases_get_no_new_time_after_an_election, "leases", 3, ELECTIONS, LEASES, 3),
    Bug(answers.a_gap_is_skipped, "etcd #17529", 2, ("stop a process", "kill storage"), CHANGES),
    Bug(
        answers.replayed_events_are_sent_again,
        "etcd #15271, #17247",
        103,
        ("kill storage", "crash a node"),
        WATCH,
    ),
    Bug(answers.a_restarted_watch_process_begins_at_the_present, "here", 1, ("kill watch",), WATCH),
    Bug(
        answers.a_restarted_watch_process_sends_everything_again,
        "etcd #20221's class",
        8,
        ("kill watch",),
        WATCH,
    ),
    Bug(answers.a_progress_mark_is_too_high, "etcd #15220", 8, ("kill watch", "kill storage"), WATCH),
    Bug(answers.filters_are_ignored, "Filter", 1, (), WATCH),
    Bug(answers.a_resumed_stream_skips_missed_events, "etcd #17529", 0, (), WATCH),
    Bug(answers.the_previous_value_is_of_another_change, "PrevKV", 2, (), WATCH),
    Bug(answers.the_last_change_is_not_published, "Reliable", 0, (), WATCH),
    Bug(answers.unanswered_writes_are_repeated, "jetcd", 2, ("kill consensus", "kill storage")),
    Bug(answers.linearizable_reads_skip_the_quorum, "etcd 0.4, Consul", 0, ("delay", "partition"), nodes=3),
    Bug(answers.direct_reads_continue_with_more_voters, "stale reads", 0, GROWING, (*KEYS, *KEYS), nodes=1, seconds=20),
    Bug(
        answers.direct_reads_start_before_the_replay_ends,
        "here",
        2,
        BEHIND,
        KEYS,
        1,
        links=NARROW,
    ),
    Bug(answers.answers_for_a_predecessor_are_accepted, "here", 4, ("kill api",)),
    Bug(
        sick.a_lost_end_of_the_log_is_ignored,
        "clipped commits",
        5,
        ("lost past",),
        ("keys",),
        nodes=3,
        seconds=20,
        catchup_entries=100_000,  # else the member would heal from a snapshot by chance
    ),
    Bug(sick.a_database_is_continued_by_its_index_alone, "here", 0, LAST_COPY, ("keys",), 3, seconds=20),
    Bug(sick.an_emptied_founder_votes, "here", 0, LAST_COPY, ("keys",), 3, seconds=20),
    Bug(sick.a_membership_newer_than_the_log_is_accepted, "here", 4, LAST_COPY, ("keys",), 3, seconds=20),
    Bug(sick.a_leader_ignores_what_its_database_applied, "here", 5, LAST_COPY, KEYS, 3, seconds=20, catchup_entries=2),
    Bug(sick.a_full_disk_raises_the_cluster_alarm, "here", 4, ("full database",), ("keys",), 3, seconds=40),
    Bug(
        sick.a_leader_with_stalled_storage_keeps_leading,
        "here",
        4,
        ("stop the leader's storage",),
        ("keys",),
        nodes=3,
        links=Links(lag_entries_max=20),
        seconds=60,
    ),
    Bug(log.abandoned_writes_are_proposed_again, "here", 0, FAILOVERS, IMPATIENT, 3),
    Bug(
        log.a_repeated_write_passes_a_newer_one,
        "here",
        6,
        ("loss", *FAILOVERS),
        IMPATIENT,
        3,
        says="behind its successor",
    ),
    Bug(
        sick.a_slow_request_moves_the_leadership,
        "here",
        1,
        ("slow requests",),
        ("leases",),
        3,
        seconds=30,
        think=SECOND,
    ),
    Bug(
        sick.an_idle_leader_ignores_its_hung_storage,
        "here",
        1,
        ("stop the leader's storage",),
        ("leases",),
        3,
        seconds=30,
        think=10 * SECOND,
    ),
    Bug(
        sick.only_the_newest_confirmation_counts,
        "here",
        1,
        ("compaction",),
        ("leases", "stale"),
        3,
        seconds=90,
        think=SECOND,
        is_far=True,
    ),
    Bug(sick.an_unwritten_sector_counts_as_rot, "here", 73, CUTS, SPARSE, 1),
    Bug(
        rights.only_the_called_member_checks_rights,
        "etcd #14571's class",
        0,
        nodes=3,
        users="simple",
    ),
    Bug(
        rights.a_caller_keeps_its_first_rights,
        "etcd #14571's class",
        9,
        LATE,
        nodes=3,
        users="jwt",
    ),
    Bug(rights.cached_rights_outlive_a_change, "stale caches", 0, LATE, nodes=3, users="simple"),
    Bug(rights.compiled_rights_are_never_dropped, "stale caches", 0, users="simple"),
    Bug(rights.nested_operations_are_not_checked, "CVE-2026-33343", 0, users="simple"),
    Bug(rights.a_permission_includes_its_range_end, "off by one", 0, users="simple"),
    Bug(rights.only_the_start_of_a_range_is_checked, "intervals", 0, users="jwt"),
    Bug(
        rights.roles_do_not_survive_a_restart,
        "etcd #14571's class",
        0,
        ("kill storage", "crash a node"),
        users="simple",
    ),
    Bug(
        rights.a_restart_disables_auth,
        "etcd #14571",
        0,
        ("kill storage", "crash a node"),
        users="simple",
    ),
    Bug(
        rights.members_enable_auth_at_different_entries,
        "etcd #14571's class",
        1,
        nodes=3,
        users="simple",
    ),
    Bug(rights.a_deleted_role_keeps_its_users, "rights", 0, users="simple"),
)
SEEDS_MAX: Final = 300
CHEAP_EVENTS: Final = 20_000  # the search stops at a seed that needs no more
SEEDS_MORE: Final = 3  # tried after the first find, for a cheaper one


def cheapest(bug: Bug) -> Outcome | None:
    """The run with the fewest events among the first seeds that detect the bug. The known seed is tried first."""
    best: Outcome | None = None
    left = SEEDS_MAX
    for seed in (bug.seed, *range(SEEDS_MAX)):
        if not left:
            break
        left -= 1
        outcome = notices(bug, seed, best.events * 2 // 3 if best is not None else EVENTS_MAX)
        if outcome.violation and not run_for(plan_of(bug, seed), 2 * outcome.events).violation:
            best = outcome
            left = 0 if outcome.events <= CHEAP_EVENTS else min(left, SEEDS_MORE)
    return best


def main() -> None:
    """Print a seed for each bug, or for the named ones."""
    logging.disable(logging.CRITICAL)
    wanted = sys.argv[1:]
    for bug in BUGS:
        if not wanted or bug.name in wanted:
            found = cheapest(bug)
            said = f"seed {found.seed}, {found.events} events: {found.violation[:160]}" if found else "NOT FOUND"
            print(f"{bug.name}: {said}", flush=True)
