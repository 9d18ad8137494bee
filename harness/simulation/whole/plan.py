"""Everything that a seed decides before a run: size, settings, weather, faults and clients. Parts of it can be left
out.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from harness.simulation.whole.system.lanes import Sometimes
from harness.simulation.whole.system.world import MS, SECOND

KINDS = (
    "kill consensus", "kill storage", "kill watch", "kill api", "die at a step", "stop a process", "stop a node",
    "stop the leader", "crash a node", "power loss of a node", "power loss at a step", "power loss of all",
    "clock drift", "clock jump", "partition", "one-way partition", "ring partition", "bridge partition",
    "isolate the leader", "clogged links", "swizzle", "loss", "delay", "duplication", "reordering", "slow disk",
    "failing fsync", "full log disk", "full database", "lying reads", "slow links inside", "compaction",
    "defragmentation", "leader transfer", "campaign", "orderly restart", "rolling upgrade", "replace a member",
    "learner", "read around a stop", "turned bit",
)  # fmt: skip
CLIENTS = ("keys", "keys", "keys", "stale", "transactions", "leases", "locks", "watch", "watch")


LIVES = 0.7  # share of seeds that simulate a long life
OF_SQLITE = ("failing database",)  # drawn separately, because each call of SQLite costs more time with them
FORGETFUL = 0.3  # share of seeds with disks that return to an earlier state
UPGRADED = 0.15  # share of seeds that begin with version 0.1.0
SICKLY = 0.2  # share of seeds with long faults of one member, during which the others have to serve
SICKNESSES = ("stop the leader's storage", "full database", "full log disk")
IMPATIENT = 0.4  # share of seeds with clients that give up quickly
BURDENED = 0.2  # share of seeds with requests that are slow on every member
DISTANT = 0.25  # share of long lives with round trips of up to a second
BAD_STARTS = 0.3  # share of seeds in which faults strike members that are starting
SLOW_KEY = b"slow/request"  # a put of this key is a slow request
PEOPLED = 0.3
SPARSE = 0.1
FAILING = 0.2
NARROW = 0.3
MINUTE = 60 * SECOND


class Fault(NamedTuple):
    """One fault: its start, its `duration`, and the `seed` for its other choices."""

    at: int
    kind: str
    duration: int
    seed: int


class Visitor(NamedTuple):
    """One client."""

    number: int
    kind: str
    seed: int
    think: int  # mean time between two calls


class Links(NamedTuple):
    """Capacity of the links between two processes of a node, and the gap between two frames."""

    frames_max: int = 16
    gap: int = 1
    apply_bytes_max: int = 8 << 20  # of entries that storage has received but not confirmed
    lane_bytes: int = 1 << 18  # capacity of an express lane
    lag_entries_max: int = 5_000  # lag of a leader's storage at which the leader rejects writes


WIDE = Links()
# Storage commits and reports at its first pause, as with the continuous backup.
PROMPT = {"URGENT_COMMANDS": 0, "SLACK_SHARE": 0.0}


@dataclass(frozen=True, slots=True)
class Plan:
    """Everything that is drawn before a run."""

    seed: int
    nodes: int
    length: int
    knobs: dict[str, Any]
    constants: dict[str, Any]
    weather: dict[str, Any]
    encodes: bool
    faults: tuple[Fault, ...]
    visitors: tuple[Visitor, ...]
    keys: int
    kinds: tuple[str, ...] = field(default=())
    pace: int = 1  # factor by which watchers act more rarely
    lease_ttl: int = 4  # seconds, at most
    rest: int = 10 * SECOND  # without faults and clients at the end, beside what leases need
    links: Links = WIDE
    users: str = ""  # "simple" or "jwt", the kind of tokens; empty: auth is off
    founding_faults: tuple[Fault, ...] = ()  # `at` counts from the first start of the founders
    is_upgraded: bool = False  # the founders begin with version 0.1.0

    @property
    def is_life(self) -> bool:
        return self.pace > 1

    def without(self, **changes: Any) -> Plan:
        return replace(self, **changes)


def draw(seed: int, kinds: tuple[str, ...] = (), length: int = 0) -> Plan:
    """The plan of a seed. Each run uses only some kinds of faults, so that no kind always hides another. Most seeds
    simulate long lives, see `draw_life`.
    """
    if not kinds and not length and random.Random(f"kind {seed}").random() < LIVES:
        return draw_surroundings(draw_life(seed))
    is_whole = not kinds and not length
    rng = random.Random(f"plan {seed}")
    nodes = rng.choice([1, 3, 3, 3, 3, 5])
    length = length or rng.choice([8, 12, 20, 30, 60]) * SECOND
    kinds = kinds or tuple(sorted(rng.sample(KINDS, rng.randint(3, 14))))
    tick = rng.choice([20, 50, 100])
    knobs = {
        "heartbeat_ms": tick,
        "election_ms": tick * rng.choice([5, 10]),
        "catchup_entries": rng.choice([2, 10, 100]),
        "pre_vote": rng.random() < 0.85,
        "segment_bytes": rng.choice([8, 16, 64]) * 1024,
    }
    constants = {
        "STATE_RESERVE_BYTES": 1024,
        "LOG_BYTES_KEPT": rng.choice([512, 8192, 1 << 20]),
        "CACHE_BYTES_MAX": rng.choice([512, 8192, 1 << 20]),
        "CHECKPOINT_S": rng.choice([0.3, 2.0, 30.0]),
        "CHECKPOINT_WAL_BYTES": rng.choice([1 << 15, 1 << 20]),
        "SLICE_RECORDS": rng.choice([3, 400]),
        "COMMIT_ROWS": rng.choice([2, 500]),
        "REPORT_ENTRIES": rng.choice([1, 64]),
        "SNAPSHOT_LIFETIME_S": rng.choice([1.0, 120.0]),
    }
    weather = {
        "loss": rng.choice([0.0, 0.0, 0.01, 0.05]),
        "duplication": rng.choice([0.0, 0.0, 0.02]),
        "delay_max": rng.choice([100, 1000, 20 * MS]),
        "reordering": rng.choice([0.0, 0.0, 0.05]),
    }
    pace = rng.choice([2.0, 5.0]) * length / (8 * SECOND)
    faults = []
    at = SECOND
    while at < length - SECOND:
        at += int(rng.expovariate(1.0) * length / rng.choice([4, 12, 30]))
        faults.append(
            Fault(at, rng.choice(kinds), int(rng.choice([0.02, 0.3, 1.5, 5.0]) * SECOND), rng.getrandbits(32))
        )
    visitors = tuple(
        Visitor(number, rng.choice(CLIENTS), rng.getrandbits(32), int(rng.choice([5, 20, 60]) * pace * MS) + 1)
        for number in range(rng.randint(3, 8))
    )
    plan = Plan(
        seed, nodes, length, knobs, constants, weather, rng.random() < 0.3,
        tuple(fault for fault in faults if fault.at < length - SECOND), visitors, rng.choice([3, 6, 20]), kinds,
    )  # fmt: skip
    return draw_surroundings(plan) if is_whole else plan


def draw_surroundings(plan: Plan) -> Plan:
    """Add users to some plans: an administrator, guests and an outsider. In others, the processes of a node exchange
    data in small portions, so that a replay takes many turns.
    """
    rng = random.Random(f"surroundings {plan.seed}")
    lanes = random.Random(f"express {plan.seed}").choice((True, True, False, Sometimes()))
    plan = plan.without(constants={**plan.constants, "IS_ON": lanes})
    if rng.random() < PEOPLED:
        plan = with_users(plan, rng.choice(("simple", "simple", "jwt")))
    if random.Random(f"values {plan.seed}").random() < SPARSE:
        plan = plan.without(visitors=(plan.visitors[0]._replace(kind="sparse"), *plan.visitors[1:]))
    if rng.random() < NARROW:
        links = Links(rng.choice((1, 2, 16)), rng.choice((1, MS // 5, 5 * MS)), rng.choice((64, 1024, 8 << 20)))
        links = links._replace(lane_bytes=random.Random(f"lanes {plan.seed}").choice((512, 4096, 1 << 18)))
        plan = plan.without(links=links)
    if rng.random() < FAILING:
        times = [rng.randrange(SECOND, plan.length) for _ in range(rng.randint(1, 4))]
        duration = (SECOND // 5, 2 * SECOND) if not plan.is_life else (2 * SECOND, 30 * SECOND)
        more = [Fault(at, rng.choice(OF_SQLITE), rng.choice(duration), rng.getrandbits(32)) for at in times]
        plan = plan.without(faults=tuple(sorted((*plan.faults, *more))))
    plan = with_versions(with_losses(with_sicknesses(plan)))
    return with_bad_starts(with_distance(with_slow_requests(with_impatience(plan))))


def with_impatience(plan: Plan, share: float = IMPATIENT) -> Plan:
    """Add two clients to some plans that give up their writes after a fraction of a second."""
    rng = random.Random(f"impatience {plan.seed}")
    if rng.random() >= share:
        return plan
    think = max(20 * MS, plan.length // 300)
    more = tuple(Visitor(200 + number, "impatient", rng.getrandbits(32), think) for number in range(2))
    return plan.without(visitors=plan.visitors + more)


def slow_request_time(plan: Plan) -> int:
    """The mean time of a slow request: more than two election timeouts, where requests may take so long."""
    return min(int(2.5 * plan.knobs["election_ms"] * MS), 3 * SECOND)


def with_slow_requests(plan: Plan, share: float = BURDENED) -> Plan:
    """Add slow requests to some plans, for half of their length."""
    rng = random.Random(f"slow requests {plan.seed}")
    if rng.random() >= share:
        return plan
    burden = Fault(rng.randrange(SECOND, plan.length // 2), "slow requests", plan.length // 2, rng.getrandbits(32))
    return plan.without(faults=tuple(sorted((*plan.faults, burden))))


def with_distance(plan: Plan, share: float = DISTANT) -> Plan:
    """Move the members of some plans apart, by up to a tenth of the election timeout there and back."""
    rng = random.Random(f"distance {plan.seed}")
    if rng.random() >= share or plan.knobs["election_ms"] < 5000:
        return plan
    distance = int(plan.knobs["election_ms"] * MS // 20 * rng.uniform(0.6, 1.0))
    return plan.without(weather={**plan.weather, "distance": distance})


def with_bad_starts(plan: Plan, share: float = BAD_STARTS) -> Plan:
    """Add faults to some plans that strike a member in its first moments, also while the cluster is founded."""
    rng = random.Random(f"starts {plan.seed}")
    if rng.random() >= share:
        return plan

    def bad_starts(before: int) -> list[Fault]:
        times = [rng.randrange(before) for _ in range(rng.randint(1, 3))]
        return [Fault(at, "bad start", rng.choice((SECOND // 5, 2 * SECOND)), rng.getrandbits(32)) for at in times]

    founding = tuple(sorted(bad_starts(2 * plan.knobs["election_ms"] * MS)))
    return plan.without(faults=tuple(sorted((*plan.faults, *bad_starts(plan.length)))), founding_faults=founding)


def with_sicknesses(plan: Plan) -> Plan:
    """Add each of the sicknesses to some plans, long enough for the rule of service to apply."""
    rng = random.Random(f"sicknesses {plan.seed}")
    if rng.random() >= SICKLY:
        return plan
    more = [
        Fault(rng.randrange(SECOND, plan.length), kind, plan.length // 5, rng.getrandbits(32)) for kind in SICKNESSES
    ]
    return plan.without(faults=tuple(sorted((*plan.faults, *more))))


def with_versions(plan: Plan, share: float = UPGRADED) -> Plan:
    """Let some plans begin with version 0.1.0, upgrade the members one by one, and use a new feature."""
    rng = random.Random(f"versions {plan.seed}")
    if rng.random() >= share:
        return plan
    steps = [(rng.randrange(SECOND, plan.length), "another version") for _ in range(4 * plan.nodes)]
    uses = [(rng.randrange(plan.length // 2, plan.length), "new feature") for _ in range(6)]
    more = [Fault(at, kind, SECOND // 2, rng.getrandbits(32)) for at, kind in steps + uses]
    return plan.without(faults=tuple(sorted((*plan.faults, *more))), is_upgraded=True)


def with_losses(plan: Plan, share: float = FORGETFUL) -> Plan:
    """Add a disk to some plans that returns, a few times, to its state of up to a minute ago."""
    rng = random.Random(f"losses {plan.seed}")
    if rng.random() >= share:
        return plan
    durations = (0.02, 0.3, 2.0) if not plan.is_life else (0.3, 5.0, 60.0)
    more = [
        Fault(rng.randrange(SECOND, plan.length), "lost past", int(rng.choice(durations) * SECOND), rng.getrandbits(32))
        for _ in range(rng.randint(1, 2))
    ]
    if plan.nodes == 3:
        more.append(Fault(rng.randrange(SECOND, plan.length // 2), "last copy", 0, rng.getrandbits(32)))
    return plan.without(faults=tuple(sorted((*plan.faults, *more))))


def with_users(plan: Plan, users: str) -> Plan:
    """The plan with users and auth."""
    rng = random.Random(f"users {plan.seed}")
    think = max(visitor.think for visitor in plan.visitors)
    kinds = ("warden", "guest", "guest", "outsider")
    people = tuple(Visitor(100 + n, kind, rng.getrandbits(32), think) for n, kind in enumerate(kinds))
    knobs = {**plan.knobs, "token_ttl_s": rng.choice((3, 30, 300))}
    return plan.without(knobs=knobs, visitors=plan.visitors + people, users=users)


def draw_life(seed: int) -> Plan:
    """A long life with timers as in production: few clients, rare faults, leases of minutes, automatic compaction, and
    checks of the members against each other. Idle time is simulated tick by tick.
    """
    rng = random.Random(f"life {seed}")
    dense = draw(seed, length=rng.choice([2, 3, 5, 5, 10, 20]) * MINUTE)
    tick = rng.choice([100, 500, 1000, 1000, 1000])
    knobs = {
        **dense.knobs,
        "heartbeat_ms": tick,
        "election_ms": tick * 10,
        "catchup_entries": rng.choice([2, 20, 5000]),
        "compaction": rng.choice([("periodic", "0"), ("revision", "10"), ("periodic", "2m"), ("periodic", "10m")]),
        "corrupt_check_s": rng.choice([0, 0, 60, 300]),
    }
    constants = {
        **dense.constants,
        "CHECKPOINT_S": 30.0,
        "SNAPSHOT_LIFETIME_S": 120.0,
    }
    weather = {**dense.weather, "delay_max": rng.choice([1000, 20 * MS, 60 * MS])}
    gap = rng.choice([30, 60, 180]) * SECOND  # mean time between two faults
    faults, at = list[Fault](), 0
    while (at := at + 1 + int(rng.expovariate(1.0) * gap)) < dense.length - SECOND:
        duration = rng.choice([0.3, 3.0, 15.0, 60.0])
        faults.append(Fault(at, rng.choice(dense.kinds), int(duration * SECOND), rng.getrandbits(32)))
    think = rng.choice([3, 8, 20]) * SECOND
    visitors = tuple(one._replace(think=int(think * rng.choice([0.5, 1.0, 2.0]))) for one in dense.visitors[:5])
    return dense.without(
        knobs=knobs, constants=constants, weather=weather, faults=tuple(faults), visitors=visitors, pace=20,
        lease_ttl=rng.choice([12, 30, 90]),
    )  # fmt: skip
