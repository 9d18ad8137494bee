"""Three members ship under random faults, on the real shipper, files and restore. Only time and the log are simulated.

At random moments the rules below compare what the members report with what a restore gives.
`python -m tests.backup.simulation HOURS [FIRST_SEED]` runs many seeds.
"""

import errno
import logging
import os
import random
import sys
import tempfile
from bisect import bisect_right
from collections import Counter
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from harness.random_log import RandomLog
from quorate.backup import archive
from quorate.backup.catalog import Point
from quorate.backup.encryption import MAGIC, Keyring
from quorate.backup.restore.choice import Restoration, Unreachable
from quorate.backup.shipping.writer import UNSEEN_MS
from quorate.doctor.backup import of_backup
from quorate.storage.backup import changes, restoration
from quorate.storage.backup.changes import ChangeSource
from tests.backup.world import TURN_S, BackupWorld, key_file

SECONDS = 600
RETENTION_S = 200
LOSS_S_MAX = 10  # the manual's promise, while one fault is left at a time
CALM_S = 25  # after a fault, until the backup has to be current again
AUDIT_S = 90  # until a missing file has to be noticed
JUMPS_S = (-400 * 86400, -3600, -60, 60, 3600, 8 * 86400)


class Violation(AssertionError):
    """The text begins with the name of the rule."""


@dataclass(frozen=True)
class Truth:
    time_ms: int
    index: int
    revision: int
    pairs: list
    tables: dict


def truth_of(database, time_ms=0):
    with closing(ChangeSource(database)) as source, source.transaction() as connection:
        index, tables = changes.marks_of(connection).applied_index, changes.tables_of(connection)
    with restoration.live_pairs(database, b"") as (revision, pairs):
        return Truth(time_ms, index, revision, list(pairs), tables)


class Simulation:
    def __init__(self, seed, directory, faults=None):
        self.dice = dice = random.Random(seed)
        self.counts = Counter()
        self.world = world = BackupWorld(directory)
        self.faults = faults or FAULTS
        if dice.random() < 0.4 or self.faults == [without_key]:
            world.keys = Keyring(key_file(directory))
        self.origin = world.node("origin")  # the committed log, applied
        world.nodes.clear()
        settings = {
            "backup_full_interval": dice.choice((40_000, 90_000, 900_000)),
            "backup_retention": RETENTION_S * 1000,
        }
        self.nodes = [world.node(f"m{number}", **settings) for number in (1, 2, 3)]
        self.elect(self.nodes[0])
        self.lag_s = dict.fromkeys(self.nodes, 0)  # of a member behind the log; None if it is cut off
        self.had = {node: [] for node in self.nodes}  # the monotonic time at which it applied each entry
        self.entries = iter(RandomLog(seed, 1, lambda _op, identity: (identity,)).entries(3 * SECONDS))
        self.truths = [truth_of(self.origin.config.database_path)]
        self.restorable = []  # monotonic time, and a revision that could be restored then
        self.rate = 0.3
        self.promises_from = self.harmed_until = 0  # monotonic times
        self.is_away = False
        world.tick = self.tick

    @property
    def now(self):
        return self.world.clock.monotonic()

    def elect(self, leader):
        for node in self.nodes:
            node.leads = node is leader

    def shipper(self):
        return next((node for node in self.nodes if node.state.is_shipping), self.nodes[0])

    def tick(self):
        world, origin = self.world, self.origin
        world.clock.now += TURN_S
        if self.dice.random() < 0.005:
            self.rate = self.dice.choice((0, 0.1, 0.6))
        if self.dice.random() < self.rate and (entry := next(self.entries, None)):
            origin.apply(entry)
            origin.member.state.commit()
            self.truths.append(truth_of(origin.config.database_path, world.now_ms))
        for node in self.nodes:
            lag_s = self.lag_s[node]
            while lag_s is not None and len(node.member.log) < len(origin.member.log):
                if self.truths[len(node.member.log) + 1].time_ms > world.now_ms - 1000 * lag_s:
                    break
                node.apply(origin.member.log[len(node.member.log)])
                self.had[node].append(self.now)
            node.has_quorum = lag_s == 0
        for node in self.nodes:
            node.turn()

    def run(self, seconds):
        self.wait(5)
        ends_at = self.now + seconds
        while self.now < ends_at:
            fault = self.dice.choice(self.faults)
            self.counts[fault.__name__] += 1
            fault(self)
            self.wait(self.dice.choice((1, 5, CALM_S + 10)))
        self.wait(max(self.promises_from, self.harmed_until) - self.now + CALM_S)
        self.check()

    def wait(self, seconds):
        ends_at = self.now + seconds
        while self.now < ends_at:
            self.tick()
            self.check_loss()
            if self.dice.random() < 0.02:
                self.check()

    def excuse(self, seconds):
        """No member can keep the loss small in the next seconds. The reports have to stay true."""
        self.promises_from = max(self.promises_from, self.now + seconds + CALM_S)

    # --- the rules ---

    def check_loss(self):
        """A member whose own writes fail reports that, and does not learn what the others have stored."""
        sound = [node for node in self.nodes if node.runs and node.has_quorum and not node.state.problem]
        ages = [node.age_s for node in sound if node.keys is self.world.keys]
        has_period = all(node.shipper.survey.base for node in self.nodes)  # a compaction may have passed the backup
        if self.now > self.promises_from and has_period and max(ages, default=0) > LOSS_S_MAX:
            raise Violation(f"loss: the members report {ages} s")

    def check(self):
        self.counts["checks"] += 1
        if self.world.keys.public:
            for path in [*self.world.files(), *self.world.files("full.db")]:
                if not path.read_bytes().startswith(MAGIC):
                    raise Violation(f"secrecy: {path} is plain text")
        if self.is_away:
            if not all(self.complains(node) for node in self.nodes if node.age_s > LOSS_S_MAX + 20):
                raise Violation("status: a member has no finding without its volume")
            return
        (history,) = histories = self.world.histories()
        ends = [last.position for _, last in history.spans()]
        index, revision = max((end[:2] for end in ends), default=(0, 0))
        if self.now < self.harmed_until:
            return
        for node in self.nodes:
            had = bisect_right(self.had[node], node.state.covered_at)
            if not self.complains(node) and (node.state.revision > revision or (had > index and node.state.revision)):
                raise Violation(f"status: {node.config.name} claims {node.state} and index {had}; {ends} are there")
        if ends:
            self.restorable.append((self.now, revision))
            self.check_revision(revision)
            self.check_time(self.world.now_ms - self.dice.randrange(self.dice.choice((20_000, 120_000))))
        for since, kept in self.restorable:
            if since > max(self.now - RETENTION_S, self.harmed_until) and not history.segment_for(Point(revision=kept)):
                raise Violation(f"retention: revision {kept} of {self.now - since} s ago is gone from {histories}")

    def complains(self, node):
        return any(of_backup(node.state, node.age_s))

    def restore(self, point, piece=""):
        with tempfile.TemporaryDirectory(dir=self.world.directory) as directory:
            job = Restoration(self.world.archive, point, piece=piece)
            job.write_database(Path(directory) / "db")
            return job.reached, truth_of(Path(directory) / "db")

    def check_revision(self, revision):
        _, found = self.restore(Point(revision=revision))
        expected = [each.pairs for each in self.truths if each.revision == revision]
        if found.revision != revision or expected[:1] not in ([], [found.pairs]):
            raise Violation(f"exactness: revision {revision} gave {found}")

    def check_time(self, time_ms):
        time_ms -= time_ms % 1000 == 999  # a whole second goes by the recorded times, which the random log makes up
        try:
            reached, found = self.restore(point := Point(time_ms=time_ms))
        except Unreachable:
            self.counts["refused times"] += 1
            return
        self.counts["restored times"] += 1
        times = [each.time_ms for each in self.truths]
        first, last = (bisect_right(times, at) for at in (time_ms - UNSEEN_MS, time_ms + 1))
        fitting = self.truths[first - 1 : last]
        if not fitting[0].revision <= found.revision <= fitting[-1].revision:
            raise Violation(f"time: {time_ms} gave revision {found.revision}, not {[one.revision for one in fitting]}")
        if not reached.doubt and users(found) not in map(users, fitting):
            raise Violation(f"one moment: {time_ms} gave the users or v2 keys of another time")
        if self.counts["restored times"] % 4 == 0 and self.restore(point, reached.piece)[1] != found:
            raise Violation(f"exactness: {reached.piece} gave another state")


def users(truth):
    """The tables but the leases, which a restore adds for the keys that need them."""
    return {name: content for name, content in truth.tables.items() if name != changes.LEASES}


# --- the faults: each returns when it has ended ---


def lagging_shipper(run, lag_s=20):
    node = run.shipper()
    run.lag_s[node] = lag_s
    if node.leads:
        run.elect(run.dice.choice([other for other in run.nodes if other is not node]))
    run.wait(run.dice.uniform(3, 45))
    run.lag_s[node] = 0
    run.wait(1)


def cut_off_shipper(run):
    lagging_shipper(run, None)


def lagging_shipper_alone(run):
    others = [node for node in run.nodes if node is not run.shipper()]
    run.excuse(45)
    for node in others:
        node.runs = False
    lagging_shipper(run, 8)
    for node in others:
        node.restart_shipper()
        node.runs = True


def killed_shipper(run):
    node = run.shipper()
    node.runs = False
    run.wait(run.dice.choice((1, 15)))
    node.restart_shipper()
    node.runs = True
    run.excuse(0)  # it knows the target only after its first look


def handovers(run):
    for _ in range(run.dice.randint(1, 6)):
        request = run.dice.choice(run.nodes).shipper.request_full()
        run.wait(3)
        request.cancel()


def failing_target(run):
    """Full or failing, for one member or for all; an upload that seems to fail may arrive."""
    nodes, seconds = run.dice.choice(([run.shipper()], run.nodes)), run.dice.uniform(1, 40)
    only, is_cut = run.dice.choice(("", ".changes", "full.db", "delete")), run.dice.random() < 0.3
    run.excuse(seconds if nodes is run.nodes or is_cut else -CALM_S)
    for node in nodes:
        node.target.error, node.target.only, node.target.is_cut = OSError(errno.ENOSPC, "Full"), only, is_cut
    run.wait(seconds)
    for node in nodes:
        node.target.error = None


def slow_target(run):
    nodes, delay_s = run.dice.choice(([run.shipper()], run.nodes)), run.dice.choice((1, 3, 12))
    ends_at = run.now + run.dice.uniform(5, 40)

    def delay():
        """The other members run meanwhile, and their own delays may prolong this one."""
        run.excuse(delay_s)
        until = min(run.now + delay_s, ends_at)
        while run.now < until:
            run.tick()

    for node in nodes:
        node.target.before_writing = delay
    run.wait(ends_at - run.now)
    run.excuse(delay_s)
    for node in nodes:
        node.target.before_writing = None


def absent_volume(run):
    place, seconds = run.world.place, run.dice.choice((2, 3, 8, 40))
    run.excuse(seconds)
    place.rename(away := place.with_name("away"))
    place.mkdir()
    run.is_away = True
    run.wait(seconds)
    place.rename(place.with_name(f"below-{run.counts['absent_volume']}"))
    away.rename(place)
    run.is_away = False


def deleted_file(run):
    run.dice.choice([*run.world.files()[-20:], *run.world.files("full.db")[-1:]]).unlink()
    run.harmed_until = run.now + AUDIT_S
    run.excuse(AUDIT_S)
    run.wait(run.dice.choice((0, AUDIT_S + 10)))


def wrong_clock(run):
    node = run.dice.choice([run.shipper(), *run.nodes])
    node.clock.off_s = run.dice.choice(JUMPS_S)
    if run.dice.random() < 0.3:
        killed_shipper(run)
    if run.dice.random() < 0.5:
        node.shipper.request_full()
    run.wait(run.dice.uniform(1, 15))
    node.clock.off_s = 0


def without_key(run):
    node = run.dice.choice(run.nodes)
    if not run.world.keys.public:
        return
    for keys in (run.dice.choice((Keyring(), Keyring(key_file(run.world.directory, "other")))), run.world.keys):
        node.keys = keys
        node.restart_shipper()
        run.excuse(0)
        run.wait(run.dice.uniform(5, 30))


FAULTS = [
    *(lagging_shipper, cut_off_shipper, killed_shipper, handovers, failing_target, slow_target, absent_volume),
    *(lagging_shipper_alone, deleted_file, wrong_clock, without_key),
]


def simulate(seed, seconds=SECONDS, faults=None):
    """Raises Violation. Returns the counts, with the simulated seconds."""
    with (
        tempfile.TemporaryDirectory(prefix="quorate-backups-") as directory,
        mock.patch.object(os, "fsync", int),  # does nothing, and records no calls
        mock.patch.object(archive, "os", SimpleNamespace(urandom=random.Random(f"names {seed}").randbytes)),
    ):
        run = Simulation(seed, Path(directory), faults)
        began = run.now
        try:
            run.run(seconds)
        finally:
            run.world.nodes.append(run.origin)
            run.world.close()
        return run.counts + Counter(seconds=run.now - began)


if __name__ == "__main__":
    logging.disable()
    total, seed = Counter(), int(sys.argv[2]) if sys.argv[2:] else 0
    while total["seconds"] < 3600 * float(sys.argv[1]):
        try:
            total += simulate(seed)
        except Violation as violation:
            print(f"seed {seed}: {violation}", flush=True)
            total += Counter(violations=1, seconds=SECONDS)
        seed += 1
    print(f"up to seed {seed - 1}:", dict(total))
    sys.exit(bool(total["violations"]))
