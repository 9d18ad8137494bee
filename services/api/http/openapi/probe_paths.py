"""The part of the OpenAPI document that describes the pages of `probes`."""

from collections.abc import Iterable
from typing import Any, Final

from quorate.api.calls.node_view import NodeView
from quorate.api.http.health import Checks
from quorate.wire.versions import CLUSTER_VERSION, ETCD_VERSION, release

Schema = dict[str, Any]

TAG: Final = "Member"
DESCRIPTION: Final = "Health, versions and figures of this member."
_TEXT: Final = {"type": "string"}
_TEXTS: Final = {"type": "array", "items": _TEXT}
_VERSIONS: Final = {
    "etcdserver": ("Release of etcd whose API the member speaks.", ETCD_VERSION),
    "etcdcluster": ("Version the members have agreed on, or not_decided.", CLUSTER_VERSION),
    "storage": ("Version of the storage format, or unknown.", CLUSTER_VERSION),
    "quorate": ("Version of this software.", release()),
}
SCHEMAS: Final[Schema] = {
    "Versions": {
        "type": "object",
        "description": "Versions of one member and its cluster.",
        "required": list(_VERSIONS),
        "properties": {
            name: {**_TEXT, "description": text, "examples": [example]} for name, (text, example) in _VERSIONS.items()
        },
    }
}


def paths(node: NodeView) -> Schema:
    """The path items."""
    checks = Checks(node)
    versions = {"application/json": {"schema": {"$ref": "#/components/schemas/Versions"}}}
    return {
        "/health": _get(
            "read_health",
            "Whether this member serves clients",
            {
                "200": _text('{"health":"true","reason":""}', "It does."),
                "503": _text('{"health":"false","reason":"..."}', "It does not."),
            },
            _query("exclude", _TEXTS, "Alarms to leave out: NOSPACE, CORRUPT."),
            _query("serializable", _TEXT, "`true`: do not ask for a leader and a quorum."),
        ),
        **_family("livez", "Whether this member is alive; 503 is a reason to restart it", checks.live),
        **_family("readyz", "Whether this member is ready to be sent requests", checks.ready),
        "/version": _get(
            "read_versions",
            "Versions of this member and its cluster",
            {"200": {"description": "Success.", "content": versions}},
        ),
        "/metrics": _get(
            "read_metrics",
            "Metrics of this member for Prometheus",
            {"200": _text("etcd_server_has_leader 1\n", "Success.")},
        ),
    }


def _family(kind: str, summary: str, checks: Iterable[str]) -> Schema:
    names = ", ".join(checks)
    answers = {
        "200": _text("ok\n", "All checks passed."),
        "503": _text("[-]name failed: reason\n", "A line for each check, and why it failed."),
    }
    verbose = _query("verbose", _TEXT, "Show each check.")
    excluded = _query("exclude", _TEXTS, f"Checks to leave out: {names}.")
    check = {**_TEXT, "examples": ["serializable_read"]}
    named = {"name": "check", "in": "path", "required": True, "schema": check, "description": f"One of {names}."}
    unknown = {"404": _text("404 page not found\n", "There is no check of that name.")}
    return {
        f"/{kind}": _get(f"read_{kind}", summary, answers, excluded, verbose),
        f"/{kind}/{{check}}": _get(f"read_{kind}_check", f"One check of /{kind}", answers | unknown, named, verbose),
    }


def _get(operation_id: str, summary: str, responses: Schema, *parameters: Schema) -> Schema:
    operation = {"tags": [TAG], "operationId": operation_id, "summary": summary, "responses": responses}
    return {"get": {**operation, "parameters": list(parameters)}}


def _query(name: str, schema: Schema, description: str) -> Schema:
    return {"name": name, "in": "query", "required": False, "schema": schema, "description": description}


def _text(example: str, description: str) -> Schema:
    return {"content": {"text/plain": {"schema": _TEXT, "example": example}}, "description": description}
