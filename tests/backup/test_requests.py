"""The manual's table of requests to S3 is what three members send."""

import re

import pytest

from harness.fakes import s3
from harness.nodes.servers import ROOT
from quorate.backup.s3 import S3
from quorate.node.backups import address_of
from tests.backup.world import write

pytestmark = pytest.mark.slow

MONTH_S = 30 * 86400
PAGE = (ROOT / "docs" / "continuous-backup.md").read_text()
ROWS = re.findall(r"^\| `(\d+)s`[^|]*\| (idle|busy) \| ([\d,]+) \| ([\d,]+) \|$", PAGE, re.MULTILINE)


def test_the_table_is_found():
    assert 4 == len(ROWS)


@pytest.mark.parametrize(("interval_s", "load", "dear", "cheap"), ROWS)
def test_the_requests_of_a_month(world, monkeypatch, interval_s, load, dear, cheap):
    seconds, settings = 60 * int(interval_s), {"backup_interval": 1000 * int(interval_s)}
    with s3.serving(monkeypatch) as server:
        first = world.node("m1", **settings)
        for node in (first, *(world.node(name, following=first, **settings) for name in ("m2", "m3"))):
            node.target = S3(address_of(f"s3://{s3.BUCKET}/q"))
            node.restart_shipper()
        write(world, first, 10)
        world.run(seconds / 10)
        server.requests.clear()
        for _ in range(seconds):
            if load == "busy":
                first.member.put(b"k")
            world.run(1)
        kinds = {kind: count * MONTH_S // seconds for kind, count in server.requests.items()}
    measured = kinds["put"] + kinds["list"], kinds["get"] + kinds["head"]
    assert [int(each.replace(",", "")) for each in (dear, cheap)] == pytest.approx(measured, rel=0.15)
