"""Each finding about the cluster, with the metrics that cause it."""

import pytest

from quorate.api.http.rest import findings
from quorate.api.http.rest.routes import processes
from quorate.api.http.rest.routes.cluster import Member
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from tests.api.conftest import Pages

MIB = 2**20


def member(name: str, **facts: object) -> Member:
    values = {"id": name, "peer_urls": [], "client_urls": [], "learner": False, "leader": False, "this": False}
    return Member.model_validate({"name": name, "connected": True, **values, **facts})


def kinds(status: rpc.StatusResponse, *members: Member, samples: findings.Samples | None = None) -> list[str]:
    found = findings.diagnose(status, members or (member("n1"), member("n2"), member("n3")), samples or {}, True)
    return [f"{each.level} {each.type}" for each in found]


def test_a_healthy_cluster_is_called_well() -> None:
    assert kinds(rpc.StatusResponse(leader=1)) == ["good well"]


def test_a_cluster_is_not_called_well_before_its_connections_are_known() -> None:
    unknown = member("n2", connected=None)
    assert kinds(rpc.StatusResponse(leader=1), member("n1"), unknown) == ["note unchecked"]


@pytest.mark.parametrize(
    ("status", "kind"),
    [
        ({"leader": 0}, "bad no-leader"),
        ({"leader": 1, "errors": ["memberID:7 alarm:NOSPACE "]}, "bad no-space"),
        ({"leader": 1, "errors": ["memberID:7 alarm:CORRUPT "]}, "bad corrupt"),
        ({"leader": 1, "dbSize": 90, "dbSizeInUse": 90, "dbSizeQuota": 100}, "warning quota"),
        ({"leader": 1, "dbSize": 500 * MIB, "dbSizeInUse": 100 * MIB}, "note free-space"),
    ],
)
def test_a_status_has_its_sentence(status: dict[str, object], kind: str) -> None:
    assert [each for each in kinds(rpc.StatusResponse(**status)) if each != "good well"] == [kind]  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("facts", "kind"),
    [({"connected": False}, "warning unreached"), ({"entries_behind": 4100}, "warning behind")],
)
def test_a_member_in_trouble_is_named(facts: dict[str, object], kind: str) -> None:
    status = rpc.StatusResponse(leader=1)
    found = findings.diagnose(status, [member("n1"), member("n3", **facts)], {}, True)
    assert f"{found[0].level} {found[0].type}" == kind
    assert found[0].text.startswith("n3 is ")


@pytest.mark.parametrize(
    ("voters", "expected"),
    [
        ("+", 0),
        ("++", 0),
        ("+++", 1),
        ("++-", 0),
        ("+--", -1),
        ("++++", 1),
        ("+++++", 2),
        ("++++-", 1),
        ("++?", None),
        ("", None),
    ],
)
def test_the_reserve_counts_reached_voters_only(voters: str, expected: int | None) -> None:
    members = [member("n", connected={"+": True, "-": False, "?": None}[sign]) for sign in voters]
    assert findings.may_lose([*members, member("learner", learner=True)]) == expected


@pytest.mark.parametrize(
    ("users_checked", "v2_is_open", "verdict"), [(True, True, "v2-open"), (True, False, "well"), (False, True, "well")]
)
def test_an_open_v2_is_a_fault_beside_authentication(users_checked: bool, v2_is_open: bool, verdict: str) -> None:
    assert (
        findings.diagnose(rpc.StatusResponse(leader=1), [member("n1")], {}, users_checked, v2_is_open)[0].type
        == verdict
    )


def test_a_flame_graph_has_no_start_up_frames() -> None:
    start = "MainThread;<frozen runpy>:_run_code;api/__main__:<module>;process/lifecycle:run;uvloop/__init__:run"
    loop = f"{start};asyncio/runners:Runner.run"
    (thread,) = processes.tree(f"{loop} 5\n{loop};calls/ring:Ring.add;asyncio/base_events:call_soon 7\n")["children"]
    inner = {"name": "asyncio/base_events:call_soon", "us": 7, "children": []}
    assert (thread["us"], thread["children"]) == (12, [{"name": "calls/ring:Ring.add", "us": 7, "children": [inner]}])


def test_the_slowest_percent_of_syncs_counts() -> None:
    name = "etcd_disk_wal_fsync_duration_seconds_bucket"
    text = f'{name}{{le="0.008"}} 90\n{name}{{le="0.064"}} 100\n{name}{{le="+Inf"}} 100\n'
    samples = findings.read([f"# HELP {name}\n{text}"])
    assert findings.percentile(samples, "etcd_disk_wal_fsync_duration_seconds", 0.99) == 0.064
    assert kinds(rpc.StatusResponse(leader=1), samples=samples) == ["good well", "note slow-disk"]


def test_a_storage_process_older_than_its_api_is_named(pages: Pages) -> None:
    """Such a process answers UNKNOWN_METHOD, like the fake of the fixture."""
    for path in ("/v1/tree", "/v1/history/a", "/v1/diff?since=1", "/v1/usage", "/v1/search?q=a"):
        answer = pages.get(path)
        assert (answer.status_code, answer.json()["type"]) == (503, "tag:quorate,2026:storage-too-old"), path
        assert "restart storage" in answer.json()["detail"]


def test_problems_have_the_media_type_of_rfc_9457_when_asked_for(pages: Pages) -> None:
    pages.calls.fail["/etcdserverpb.KV/Range"] = errors.NO_LEADER
    answer = pages.get("/v1/keys/a", headers={"Accept": "application/problem+json"})
    assert answer.headers["content-type"] == "application/problem+json"
    body = answer.json()
    assert (body["type"], body["status"], body["detail"], body["code"]) == (
        "tag:quorate,2026:no-leader",
        503,
        errors.NO_LEADER.text,
        14,
    )
