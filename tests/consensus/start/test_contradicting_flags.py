"""No advice and no restore makes several clusters of the members of one."""

import ast
import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from harness.nodes.servers import ROOT
from quorate.consensus.members.membership import Meta
from quorate.consensus.raft.messages import Entry, EntryKind, HardState
from quorate.consensus.start import bootstrap, new_cluster
from quorate.consensus.start.new_cluster import force_new_cluster
from quorate.ctl import quorateutl
from quorate.node.launcher.preparation import prepare_data_directory
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.config import Config
from tests.consensus.start.starts import SEGMENT_BYTES, nobody
from tests.storage.backup.files import written
from tests.storage.member import Member

URLS = {"default": "http://localhost:2380", **{name: f"http://127.0.0.{i}:2380" for i, name in enumerate("abc", 2)}}


def flags(directory: Path, name: str, members: str, **more: object) -> Config:
    """The flags of a member. `members` are names, separated by blanks."""
    cluster = ",".join(f"{one}={URLS[one]}" for one in members.split())
    own = {"name": name, "initial_advertise_peer_urls": [URLS[name]], "initial_cluster": cluster}
    return Config(data_dir=str(directory), unsafe_no_fsync=True, **own, **more)


def started(config: Config) -> Meta:
    start = bootstrap.start(config, nobody, SEGMENT_BYTES)
    start.wal.close()
    return start.meta


@pytest.mark.parametrize("is_used", [False, True], ids=["first start", "later start"])
@pytest.mark.parametrize(
    ("restored", "given", "first", "later"),
    [
        (("default", "default"), ("a", "a b c"), "lists 3 members", "lists 3 members"),
        (("b", "b"), ("a", "a b c"), "lists 3 members", "lists 3 members"),
        (("a", "a"), ("a", "a b c"), "lists 3 members", ""),  # later, the others may be about to be added
        (("a", "a b"), ("a", "a b c"), "lists 3 members", ""),
        (("a", "a b c"), ("b", "a b c"), "flags are those of the member b", "flags are those of the member b"),
        (("a", "a b c"), ("a", "a b c"), "", ""),
        (("a", "a b c"), ("a", "a"), "", ""),
        (("a", "a b c"), ("default", "default"), "", ""),
        (("default", "default"), ("a", "a"), "", ""),  # the usual restore of a single member
    ],
)
def test_restored_data_has_to_fit_the_flags(tmp_path: Path, restored, given, first, later, is_used) -> None:
    config = flags(tmp_path, *restored)
    new_cluster.write_log(config.wal_path, new_cluster.beginning(config))
    if is_used:
        wal = bootstrap.start(config, nobody, SEGMENT_BYTES).wal
        wal.append([Entry(wal.last_index + 1, 2, EntryKind.NOOP, b"")], HardState(2, 0, 0))
        wal.close()
    if refusal := later if is_used else first:
        with pytest.raises(OperatorError, match=refusal):
            started(flags(tmp_path, *given))
        started(config)  # nothing was changed
    else:
        started(flags(tmp_path, *given))


def test_the_last_member_of_a_cluster_starts_with_its_old_flags(tmp_path: Path) -> None:
    start = bootstrap.start(flags(tmp_path, "a", "a b c"), nobody, SEGMENT_BYTES)
    force_new_cluster(start, 1)
    start.wal.close()
    started(flags(tmp_path, "a", "a b c"))


def test_the_advice_for_data_of_etcd_leads_to_one_cluster(tmp_path: Path) -> None:
    source = Member(tmp_path / "source")
    metas = []
    for name in "abc":
        old = flags(tmp_path / f"old {name}", name, "a b c", initial_cluster_token="ours")
        old.database_path.parent.mkdir(parents=True)
        written(source, old.database_path)
        with pytest.raises(OperatorError, match="restore the file of one member on each") as refused:
            prepare_data_directory(old)
        advice = shlex.split(str(refused.value).split("`")[1].replace("DIRECTORY", str(tmp_path / name)))
        done = CliRunner().invoke(quorateutl.main, advice[1:])
        assert done.exit_code == 0, done.output
        metas.append(started(flags(tmp_path / name, name, "a b c")))
    source.close()
    assert metas[0].membership == metas[1].membership == metas[2].membership
    assert set(metas[0].membership.members) == {meta.member_id for meta in metas}


def test_only_one_module_advises_a_restore() -> None:
    def advises(path: Path) -> bool:
        nodes = list(ast.walk(ast.parse(path.read_text())))
        docstrings = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
        texts = [str(node.value) for node in nodes if isinstance(node, ast.Constant) and id(node) not in docstrings]
        return any("snapshot restore" in text or "restore a backup" in text for text in texts)

    files = [path for path in (ROOT / "services").rglob("*.py") if "restore" in path.read_text()]
    assert [path.name for path in files if advises(path)] == ["advice.py"]
