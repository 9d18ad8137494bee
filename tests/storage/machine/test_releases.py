"""The state machines of all releases get the same random entries and reach the same states."""

from pathlib import Path

import pytest

from harness import seeds
from harness.nodes import releases, servers
from harness.random_log import RandomLog
from quorate.api.v3rpc import lease_commands
from quorate.storage.machine.apply import AUTH_COMMANDS
from quorate.storage.machine.authorizer import LEASE_COMMANDS
from quorate.storage.machine.state import State
from quorate.wire import levels
from quorate.wire.lineage import Lineage
from quorate.wire.messages import AppliedKind, Op
from quorate.wire.versions import CLUSTER_VERSION, CLUSTER_VERSION_OF_LEVEL_0
from tests.storage.member import Member

pytestmark = pytest.mark.slow  # each release is checked out and started

SEED = seeds.drawn()
ENTRIES = 2000


def of_this_version(op: int, identity: bytes) -> tuple[bytes, ...]:
    return lease_commands.identities(op, identity) if op in LEASE_COMMANDS else (identity,)


def of_earlier_versions(_op: int, identity: bytes) -> tuple[bytes, ...]:
    return (identity,)


def first_difference(expected: list[str], found: list[str]) -> tuple[int, str, str] | None:
    pairs = enumerate(zip(expected, found, strict=True))
    return next(((line, one, other) for line, (one, other) in pairs if one != other), None)


def test_the_random_log_has_every_command(tmp_path: Path) -> None:
    member = Member(tmp_path / "db")
    member.close()
    proposed = {*member.applier._commands, *AUTH_COMMANDS} - {Op.LEASE_INHERIT}  # only a conversion writes it (ADR 17)
    assert proposed == set(RandomLog(SEED, levels.KNOWN, of_this_version).bodies)


def test_all_releases_apply_the_entries_of_this_version_alike(tmp_path: Path) -> None:
    entries = RandomLog(SEED, 0, of_this_version).entries(ENTRIES)
    expected = releases.states(servers.quorate(), tmp_path / "db", CLUSTER_VERSION, entries)
    for commit in releases.ALL:
        found = releases.states(releases.release(commit), tmp_path / commit, CLUSTER_VERSION, entries)
        assert first_difference(expected, found) is None, commit


@pytest.mark.parametrize(
    ("commit", "cluster_version", "level"),
    [(releases.FIRST, CLUSTER_VERSION_OF_LEVEL_0, 0), (releases.SECOND, CLUSTER_VERSION, 1)],
)
def test_the_entries_of_an_earlier_release_are_applied_as_it_applies_them(
    tmp_path: Path, commit: str, cluster_version: str, level: int
) -> None:
    entries = RandomLog(SEED, level, of_earlier_versions).entries(ENTRIES)
    expected = releases.states(releases.release(commit), tmp_path / commit, cluster_version, entries)
    found = releases.states(servers.quorate(), tmp_path / "db", cluster_version, entries)
    assert first_difference(expected, found) is None


@pytest.mark.parametrize("commit", releases.ALL)
def test_earlier_releases_continue_a_database_that_names_its_cluster(tmp_path: Path, commit: str) -> None:
    state = State(tmp_path / "db", 2, 1000, 0.0)
    state.lineage.note(2**64 - 1, 1, b"entry", AppliedKind.BATCH)
    written = state.lineage.current
    state.commit()
    state.close()
    entries = RandomLog(SEED, 0, of_this_version).entries(50)
    releases.states(releases.release(commit), tmp_path / "db", CLUSTER_VERSION, entries)
    state = State(tmp_path / "db", 2, 1000, 0.0)
    state.close()
    assert Lineage() != written == state.lineage.current
