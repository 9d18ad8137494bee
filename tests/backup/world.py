"""Members without processes, their shippers on one fake clock, and restores from their common target."""

import random
import shutil
from concurrent.futures import Future
from contextlib import closing, contextmanager
from pathlib import Path

import pyrage

from quorate.backup import catalog
from quorate.backup.archive import Archive
from quorate.backup.catalog import Point
from quorate.backup.encryption import Keyring
from quorate.backup.restore.choice import Restoration
from quorate.backup.shipping.shipper import Shipper, Surroundings
from quorate.backup.targets import Directory
from quorate.node.settings.config import Config
from quorate.proto import rpc_pb2
from quorate.storage.backup import changes, restoration
from quorate.storage.backup.changes import ChangeSource
from quorate.storage.db import scrub
from quorate.storage.mvcc import moments
from quorate.wire.messages import chunks_of
from tests.storage.member import CLUSTER_ID
from tests.storage.v2.members import member_of

TURN_S = 0.25
PEERS = ("http://m1:2380", "http://m2:2380")


class Clock:
    """The time of the world. A member's own clock shares it, and its wall clock may be off."""

    def __init__(self, shared=None):
        self.now = 1_800_000_000.0
        self.off_s = 0
        self._shared = shared or self

    def time(self):
        return self._shared.now + self.off_s

    def monotonic(self):
        return self._shared.now - 1_600_000_000


class Flaky(Directory):
    """A directory that fails while `error` is set, for the files whose names contain `only`. `before_writing` can make
    it slow. After `is_cut`, files arrive although their writer gets the error.
    """

    error = before_writing = None
    only = ""
    is_cut = False

    def names(self, folder):
        if not self.is_cut:
            self._maybe_fail(folder)
        return super().names(folder)

    @contextmanager
    def writing(self, name):
        if self.before_writing:
            self.before_writing()
        if not self.is_cut:
            self._maybe_fail(name)
        with super().writing(name) as write_block:
            yield write_block
        self._maybe_fail(name)

    def delete(self, folder, names):
        self._maybe_fail(f"delete {folder}")
        super().delete(folder, names)

    def _maybe_fail(self, name):
        if self.error is not None and self.only in name:
            raise self.error


def key_file(directory, name="key", *others):
    key = pyrage.x25519.Identity.generate()
    (directory / name).write_text(f"# public key: {key.to_public()}\n{key}\n" + "".join(map(str, others)))
    return directory / name


def at_once(work):
    future = Future()
    try:
        future.set_result(work())
    except OSError as error:
        future.set_exception(error)
    return future


class Node:
    """A member and its backup process."""

    def __init__(self, world, name, database=None, keys=None, cluster_id=CLUSTER_ID, **settings):
        self.world = world
        self.cluster_id = cluster_id
        directory = world.directory / name
        settings = {"data_dir": str(directory), "run_dir": str(directory), "backup_to": str(world.place)} | settings
        self.config = Config(name=name, **settings)
        self.clock = Clock(world.clock)
        if database is not None:
            shutil.copytree(database.parent, self.config.database_path.parent)
        self.member = member_of(self.config.database_path)
        self.member.log += [b""] * self.member.state.database.marks.applied_index
        self.target = Flaky(world.place)
        self.keys = keys or world.keys
        self.leads = self.has_quorum = self.runs = True
        self.is_busy = False
        self.shipper = None
        self.restart_shipper()

    def restart_shipper(self):
        if self.shipper is not None:
            self.shipper.close()
            self.shipper.observer.close()
            self.shipper.state.save(self.config.run_path)
        around = Surroundings(self.confirm, random.Random(self.config.name), self.clock, at_once)
        self.shipper = Shipper(self.config, Archive(self.target, self.keys), around)

    def close(self):
        self.shipper.close()
        self.shipper.observer.close()
        self.member.close()

    def confirm(self):
        marks = self.member.state.database.marks
        header = rpc_pb2.ResponseHeader(cluster_id=self.cluster_id, member_id=1, revision=marks.revision)
        status = rpc_pb2.StatusResponse(
            header=header, leader=1 if self.leads else 2, raftAppliedIndex=marks.applied_index
        )
        members = [rpc_pb2.Member(ID=number, peerURLs=[url]) for number, url in enumerate(PEERS, 1)]
        return (status, rpc_pb2.MemberListResponse(members=members)) if self.has_quorum else None

    def follow(self, other):
        """Apply the entries of another member."""
        for entry in other.member.log[len(self.member.log) :]:
            self.apply(entry)

    def apply(self, entry):
        self.member.log.append(entry)
        for chunk in chunks_of(entry):
            self.member.applier.chunk(chunk)
        self.member.state.database.marks.applied_index += 1

    def turn(self):
        self.member.state.commit()
        if not self.runs:
            return
        shipper = self.shipper
        shipper.observer.confirm()
        shipper.report()
        if not self.is_busy:
            self.is_busy = True
            shipper.turn()
            self.is_busy = False
            shipper.report()

    @property
    def age_s(self):
        return self.clock.monotonic() - self.state.covered_at

    @property
    def state(self):
        return self.shipper.state

    def content(self):
        self.member.state.commit()
        return content_of(self.config.database_path)


def content_of(database: Path):
    """Revision, compact revision, HashKV, leases, users and the v2 API, keys of leases, and who changed what."""
    with closing(ChangeSource(database)) as source, source.transaction() as connection:
        _, revision, compact_revision = changes.marks_of(connection)
        tables = changes.tables_of(connection)
        attached = connection.execute("SELECT * FROM attachment").fetchall()
        recorded = list(map(moments.lookup(connection), range(max(2, compact_revision + 1), revision + 1)))
    hashed = restoration.hash_of(database, revision, compact_revision)
    return revision, compact_revision, hashed, tables, attached, recorded


class BackupWorld:
    def __init__(self, directory: Path):
        self.directory = directory
        self.place = directory / "target"
        self.clock = Clock()
        self.keys = Keyring()
        self.nodes = []
        self.followers = {}
        self._restores = 0

    @property
    def now_ms(self):
        return int(self.clock.now * 1000)

    @property
    def archive(self):
        return Archive(Directory(self.place), self.keys)

    def node(self, name, following=None, **settings):
        self.nodes.append(node := Node(self, name, **settings))
        if following is not None:
            node.leads, self.followers[node] = False, following
        return node

    def run(self, seconds=TURN_S):
        for _ in range(round(seconds / TURN_S)):
            self.tick()

    def tick(self):
        self.clock.now += TURN_S
        for node in self.nodes:
            if node in self.followers:
                node.follow(self.followers[node])
            node.turn()

    def histories(self):
        return catalog.histories(self.archive, {})

    def restore(self, history="", **point) -> Path:
        self._restores += 1
        target = self.directory / f"restored-{self._restores}" / "db"
        target.parent.mkdir()
        Restoration(self.archive, Point(**point), history).write_database(target)
        scrub.verify(target)
        return target

    def restored(self, history="", **point):
        return content_of(self.restore(history, **point))

    def files(self, pattern="*.changes"):
        return sorted(self.place.rglob(pattern))

    def close(self):
        for node in self.nodes:
            node.close()


def write(world, node, seconds, value=b"v"):
    """Put a key every second. Returns the content after each, by time."""
    states = {}
    for _ in range(seconds):
        node.member.put(b"k%d" % (len(node.member.log) % 5), value)
        world.run(1)
        states[world.now_ms] = node.content()
    return states
