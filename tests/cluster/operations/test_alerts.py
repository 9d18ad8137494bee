"""The alerts of deploy/ use only metrics that a member exports."""

import re
from pathlib import Path

import yaml

from harness.nodes.cluster import fetch, single_node

RULES = Path(__file__).resolve().parents[3] / "deploy" / "prometheus-rules.yml"
MADE_BY_PROMETHEUS = {"up"}
FUNCTIONS = {"increase", "unless", "rate", "histogram_quantile"}


def test_every_metric_of_the_alerts_exists(tmp_path: Path) -> None:
    rules = [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
    assert len({rule["alert"] for rule in rules}) == len(rules)
    without_details = [re.sub(r"\{.*?\}|\[.*?\]", "", rule["expr"]) for rule in rules]
    used = {name for text in without_details for name in re.findall(r"[a-z_]{2,}", text)} - FUNCTIONS
    with single_node("--auto-tls", f"--backup-to={tmp_path}") as node:
        page = fetch(node.endpoint, "GET", "/metrics").text
    shown = set(re.findall(r"^# TYPE (\w+) ", page, re.MULTILINE))
    assert {name.removesuffix("_bucket") for name in used} - shown <= MADE_BY_PROMETHEUS
