"""Each finding of a member about itself, with the facts that cause it."""

import re
from math import inf
from pathlib import Path
from typing import Any

import pytest

from quorate.consensus.cluster.handover import Complaint
from quorate.consensus.recovery import lost_database, lost_log
from quorate.doctor import member as rules
from quorate.doctor import samples
from quorate.doctor.findings import Finding
from quorate.node.process import scoreboard
from quorate.proto import rpc_pb2 as rpc
from quorate.storage.read_requests import DISK_FULL

ROOT = Path(__file__).parents[2]
MIB = 2**20
TOO_OLD = "quorate: member n3 is too old for this cluster and gets no new data: upgrade it to 0.3.0 or newer"


def member(name: str, **facts: object) -> dict[str, Any]:
    entry = {"id": name, "name": name, "learner": False, "connected": True, **facts}
    return {field: value for field, value in entry.items() if value is not None}


def found(status: dict[str, Any] | None = None, third: dict[str, Any] | None = None, **facts: Any) -> list[Finding]:
    members = [member("n1"), member("n2"), member("n3", **third or {})]
    return rules.examine(rules.MemberCondition(rpc.StatusResponse(**{"leader": 1, **(status or {})}), members, **facts))


def error(text: str) -> dict[str, Any]:
    return {"status": {"errors": [text]}}


def certificate(left: float, valid: float) -> dict[str, Any]:
    lines = [
        f'quorate_certificate_days_{name}{{file="/a.pem",side="peer"}} {days}'
        for name, days in (("left", left), ("valid", valid))
    ]
    return {"samples": samples.read(lines)}


def syncs(slowest_s: float) -> dict[str, Any]:
    counts = {"0.008": 90, slowest_s: 100, "+Inf": 100}
    return {"samples": samples.read(f'{samples.SYNCS}_bucket{{le="{bound}"}} {n}' for bound, n in counts.items())}


CASES = [
    ({}, "good well"),
    ({"third": {"connected": None}}, "note unchecked"),
    ({"status": {"leader": 0, "errors": ["etcdserver: no leader"]}}, "bad no-leader"),
    ({"status": {"dbSize": 90, "dbSizeInUse": 90, "dbSizeQuota": 100}}, "warning quota"),
    ({"status": {"dbSize": 500 * MIB, "dbSizeInUse": 100 * MIB}}, "good well, note free-space"),
    (error("memberID:7 alarm:NOSPACE "), "bad no-space"),
    (error("memberID:7 alarm:CORRUPT "), "bad corrupt"),
    (error(scoreboard.hang_message("api-2")), "bad hang"),
    (error(scoreboard.down_message("watch")) | {"down": ["watch"]}, "bad down"),
    (error(DISK_FULL) | {"disk_free_bytes": 0}, "bad disk-full"),
    *(
        (
            error(f"quorate: this member is not fit to lead: {each.value}"),
            "bad disk-full" if each is Complaint.NO_SPACE else "warning unfit",
        )
        for each in Complaint
    ),
    (error(lost_log.PROBLEM), "warning healing"),
    (error(lost_database.PROBLEM), "warning healing"),
    (error("quorate: this member and its leader have different histories: {x}"), "bad diverged"),
    (error(TOO_OLD), "bad too-old"),
    (error("quorate: 1 of 3 members runs Quorate; swap another"), "warning swap"),
    (error("memberID:7 alarm:9 "), "bad error"),
    (error("quorate: an error of {a later} release"), "bad error"),
    ({"third": {"connected": False}}, "warning unreached"),
    ({"third": {"connected": False, "learner": True}}, "warning unreached"),
    ({"third": {"unreachable": True, "learner": True}}, "warning peer-url"),
    ({"third": {"entries_behind": 4100}}, "warning behind"),
    ({"third": {"learner": True}}, "good well, note learner"),
    ({"samples": {'etcd_network_disconnected_peers_total{Local="n1",Remote="n3"}': 3}}, "good well, note reconnects"),
    ({"down": ["backup"]}, "warning down"),
    ({"restarts": {"watch": [5, 60, 899]}}, "warning restarts"),
    ({"restarts": {"watch": [5, 60, 900]}}, "good well, note restarted"),
    ({"restarts": {"watch": [900, 901, 902]}}, "good well"),
    ({"descriptor_share": 0.95}, "warning descriptors"),
    ({"disk_free_bytes": 10 * MIB}, "warning disk-low"),
    ({"has_quarantine": True}, "good well, note damaged"),
    ({"has_joined": False}, "warning starting"),
    ({"read_s": inf}, "bad stalled"),
    ({"read_s": 0.6}, "good well, note slow-reads"),
    (syncs(0.064), "good well, note slow-disk"),
    (syncs(0.256), "warning slow-disk"),
    (certificate(14.5, 365), "good well"),
    (certificate(13.5, 365), "warning certificate"),
    (certificate(4.9, 5), "good well"),
    (certificate(1.5, 5), "warning certificate"),
    (certificate(-0.1, 5), "bad certificate"),
    ({"v2_is_open": True}, "warning v2-open"),
    ({"v2_is_open": True, "users_checked": False}, "good well, note open"),
]


@pytest.mark.parametrize(("facts", "kinds"), CASES)
def test_a_condition_has_its_findings(facts: dict[str, Any], kinds: str) -> None:
    assert kinds == ", ".join(f"{each.level} {each.type}" for each in found(**facts))


@pytest.mark.parametrize("text", [TOO_OLD, "quorate: n3 has another fault"])
def test_a_caller_without_a_login_gets_no_names_from_errors(text: str) -> None:
    (finding,) = found(**error(text), is_anonymous=True)
    assert "bad" == finding.level
    assert "n3" not in str(finding)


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
    assert rules.may_lose([*members, member("learner", learner=True)]) == expected


def test_the_console_translates_each_finding_with_its_facts() -> None:
    texts = dict(re.findall(r'"finding\.([\w-]+)": "([^"]*)"', (ROOT / "services/console/texts-zh.js").read_text()))
    for each in (finding for facts, _ in CASES for finding in found(**facts)):
        assert set(re.findall(r"\{(\w+)\}", texts[each.type])) <= each.facts.keys(), each


def test_the_limits_are_those_of_the_alerts() -> None:
    alerts = (ROOT / "deploy/prometheus-rules.yml").read_text()
    assert f"days_left < {rules.CERTIFICATE_DAYS} " in alerts
    assert f"days_valid / {1 / rules.CERTIFICATE_LIFE_SHARE:g}\n" in alerts
    assert f"restarts_total[{rules.RESTARTS_WITHIN_S // 60}m]) > {scoreboard.RESTARTS_KEPT - 1}\n" in alerts
