"""schemathesis calls a live node as its OpenAPI document describes: no server errors, only documented answers."""

import os
from typing import Any, Final

import pytest
import schemathesis
from hypothesis import HealthCheck, Phase, given, seed, settings
from schemathesis.specs.openapi import checks

from harness import seeds
from harness.fuzzing.live import node

pytestmark = pytest.mark.slow

CHECKS: Final = [
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_schema_conformance,
]
EXAMPLES = int(os.environ.get("QUORATE_API_EXAMPLES", "1"))  # calls of each operation
REST_EXAMPLES = max(EXAMPLES, 8)  # below /v1, where no input may cause a server error
SEED = seeds.fixed(6)
LEFT_OUT: Final = (  # streams of JSON values, which the checks read as one value, and calls that wait for other clients
    "/v3/maintenance/snapshot",
    "/v3/watch",
    "/v3/lease/keepalive",
    "/v3/election/observe",
    "/v3/election/campaign",
    "/v3/lock/lock",
)
WAITS: Final = {"/v1/watch": "wait", "/v1/processes/{part}/profile": "seconds"}  # parameters that set a duration


@pytest.mark.timeout(400)
def test_the_node_answers_as_documented() -> None:
    failures: list[str] = []
    with node.world():
        url = f"http://{node.live().node.endpoint}/openapi.json"
        schema = schemathesis.openapi.from_url(url, timeout=node.ANSWER_S_MAX)
        for found in schema.get_all_operations():
            operation = found.ok()  # type: ignore[union-attr]  # the document is valid
            if operation.path in LEFT_OUT:
                continue
            try:
                _ask(operation)
            except (AssertionError, BaseExceptionGroup) as failure:
                failures.append(f"{operation.method} {operation.path}: {failure}")
            node.live().check()
    assert not failures, "\n".join(failures)


def _ask(operation: "schemathesis.APIOperation[Any, Any, Any, Any]") -> None:
    is_rest = operation.path.startswith("/v1/")

    @seed(SEED)
    @settings(
        max_examples=REST_EXAMPLES if is_rest and operation.path not in WAITS else EXAMPLES,
        deadline=None,
        database=None,
        phases=[Phase.explicit, Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(case=operation.as_strategy())
    def asked(case: "schemathesis.Case[Any]") -> None:
        if operation.path in WAITS:
            case.query = {**(case.query or {}), WAITS[operation.path]: 1}
        if operation.path == "/v1/members" and operation.method == "post":  # the node connects to a new member
            case.body = {"peer_urls": ["http://127.0.0.1:1"]}
        answer = case.call_and_validate(timeout=node.ANSWER_S_MAX, checks=CHECKS)
        assert not is_rest or answer.status_code != 500, answer.text

    asked()
