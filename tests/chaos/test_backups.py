"""The comparison of restores with the history notices a difference."""

import random

from harness.chaos import backups
from harness.checking.history import Change
from tests.backup.world import BackupWorld


def test_a_restore_that_differs_from_the_history_is_a_finding(tmp_path):
    world = BackupWorld(tmp_path)
    node = world.node("m1")
    world.run()
    log = [Change(node.member.put(key, b"v").header.revision, key, b"v") for key in (b"a", b"b")]
    log.append(Change(node.member.delete(b"a").header.revision, b"a", None))
    world.run(3)
    world.close()

    def found(log):
        return list(backups.violations(world.archive, log, random.Random(0), lambda _note: None))

    assert [] == found(log)
    assert "differs from the history" in found([log[0], log[1]._replace(value=b"other"), log[2]])[0]
    world.files()[0].unlink()
    assert "is missing" in found(log)[0]
