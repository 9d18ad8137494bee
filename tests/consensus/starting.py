"""A program that `test_killed` kills: STEP DIRECTORY STATE. It imports little, because it runs many times."""

import sys
from dataclasses import replace

from quorate.consensus.members.membership import Member, Meta
from quorate.consensus.raft.messages import Entry, EntryKind, HardState
from quorate.consensus.start import bootstrap
from quorate.consensus.start.bootstrap import Start
from quorate.consensus.start.member_list import ReportedMembers
from quorate.node.settings.config import Config
from tests.consensus.start.starts import SEGMENT_BYTES, nobody

URL_A, URL_B = "http://127.0.0.1:1", "http://127.0.0.2:1"
TERM, VOTE, ENTRIES, SNAPSHOT = 5, 7, 10, 100


def fetch(_url: str, _timeout: float) -> ReportedMembers:
    return ReportedMembers(4711, [Member(1, (URL_A,), ""), Member(2, (URL_B,), "b")])


def begin(directory: str, state: str) -> Start:
    config = Config(
        name="a",
        data_dir=directory,
        run_dir=f"{directory}.run",
        initial_advertise_peer_urls=[URL_A],
        initial_cluster_state=state,
        initial_cluster=f"a={URL_A},b={URL_B}" if state == "existing" else f"a={URL_A}",
    )
    return bootstrap.start(config, fetch if state == "existing" else nobody, SEGMENT_BYTES)


if __name__ == "__main__":
    step, start = sys.argv[1], begin(*sys.argv[2:])
    if step == "entries":
        entries = [Entry(index, TERM, EntryKind.NOOP, b"x" * 100) for index in range(1, ENTRIES + 1)]
        start.wal.append(entries, HardState(TERM, VOTE, ENTRIES))
    if step == "snapshot":
        membership = replace(start.meta.membership, index=SNAPSHOT)
        start.meta_files.write(Meta(start.meta.member_id, membership, SNAPSHOT, TERM))
        start.wal.reset(SNAPSHOT, TERM, HardState(TERM, VOTE, SNAPSHOT))
