"""The index until which a restarted storage holds serializable reads."""

from types import SimpleNamespace

import pytest

from quorate.consensus.loop.storage_stream import Disk, StorageStream
from quorate.consensus.raft.messages import ConfState, Entry, EntryKind
from quorate.wire.messages import START, STORAGE_HELLO


def connected(directory, delivered, commit_index, last_index):
    """A stream of a new consensus to a new storage, and the index of its START."""
    sent = []
    channel = SimpleNamespace(send=lambda _kind, body, _more: sent.append(body))
    core = SimpleNamespace(id=1, conf_state=ConfState((1, 2, 3)), first_index=1, replay_from=int)
    core.commit_index, core.last_index = commit_index, last_index
    meta = SimpleNamespace(member_id=1, membership=SimpleNamespace(cluster_id=7))
    disk = Disk(None, meta, None, directory, is_new=False, is_recovering=False, delivered=delivered)
    stream = StorageStream(channel, core, None, lambda: meta, int, disk)
    stream.on_connected(STORAGE_HELLO.pack(0, False))
    return stream, START.unpack(sent[0])[3]


@pytest.mark.parametrize(
    ("commit_index", "last_index", "expected"),
    [
        (4, 9, 5),  # the log has not recorded the commit of the last delivered entry
        (7, 9, 7),
        (2, 3, 3),  # the files were replaced by older ones
    ],
)
def test_reads_wait_for_what_an_earlier_consensus_has_delivered(tmp_path, commit_index, last_index, expected):
    delivered = [0]
    for index in (5, 1):  # the second process ends in the middle of its replay
        stream, _ = connected(tmp_path, delivered, 0, 9)
        stream.deliver([Entry(index, 1, EntryKind.NOOP, b"")])
    assert connected(tmp_path, delivered, commit_index, last_index)[1] == expected
