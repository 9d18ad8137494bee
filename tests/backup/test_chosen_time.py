"""`--restore-at` acts only with the code of the backup's present end, so a forgotten value undoes no writes."""

import time

import pytest

from quorate.backup.catalog import time_text
from quorate.backup.restore.choice import Unreachable
from quorate.discovery.roster import founding
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from tests.backup.test_doubts import successor
from tests.backup.world import PEERS, content_of, write


@pytest.fixture
def past(world):
    """A running member, a time that its backup has, and its content at that time."""
    world.clock.now = float(int(time.time()) - 3600)
    node = world.node("m0")
    at, content = list(write(world, node, 8).items())[4]
    world.run(3)
    return node, time_text(at), content


def chosen(world, value):
    config = Config(roster=list(PEERS), restore_at=value)
    return founding.choose(world.archive, config, founding.last_piece(world.archive, config))


def advised(world, value):
    with pytest.raises(OperatorError, match="is not confirmed") as caught:
        chosen(world, value)
    return str(caught.value).partition("or write ")[2].split()[0]


def restored(world, value):
    (directory := world.directory / "chosen").mkdir()
    chosen(world, value).write_database(directory / "db")
    return content_of(directory / "db")


def test_a_time_is_restored_only_after_its_confirmation(world, past):
    _, at, content = past
    assert content == restored(world, advised(world, at))


def test_an_unused_confirmation_expires_with_the_next_piece(world, past):
    node, at, _ = past
    value = advised(world, at)
    write(world, node, 3)
    assert value != advised(world, value)


def test_a_confirmation_expires_with_a_restore_and_a_new_one_reaches_behind_that(world, past):
    node, at, content = past
    node.runs = False
    value = advised(world, at)
    successor(world, "restored", node)
    assert content == restored(world, advised(world, value))


@pytest.mark.usefixtures("past")
def test_a_missing_time_is_explained_before_a_confirmation_is_asked(world):
    with pytest.raises(Unreachable, match="give --restore-at within"):
        chosen(world, "2020-01-01T00:00:00Z")
