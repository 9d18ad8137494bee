"""The whole OpenAPI document: FastAPI's part, adjusted for generators of clients, then the probes and the gateway."""

import json
import re
import shlex
from collections.abc import Iterator
from typing import Any, Final
from urllib.parse import quote, urlencode

from quorate.api.calls.node_view import NodeView
from quorate.api.http.openapi import gateway_paths, probe_paths

Schema = dict[str, Any]

INTRODUCTION: Final = """
Below `/v1`, keys and values are text. With authentication on, send the token of `POST /v1/session` as the header
`Authorization`.
"""
EXAMPLE_URL: Final = "http://127.0.0.1:2379"
_NULL: Final = {"type": "null"}


def complete(document: Schema, node: NodeView, gateway: bool) -> Schema:
    """Complete the document that FastAPI made of its routes. Without `gateway`, it lacks the paths below /v3."""
    schemas = document["components"]["schemas"]
    for name in ("HTTPValidationError", "ValidationError"):  # FastAPI's own form of errors is never sent
        schemas.pop(name, None)
    for path, _, operation in _operations(document):
        _adjust(operation, schemas)
        if path.startswith("/v1/"):
            operation["security"] = gateway_paths.SECURITY
    document["info"]["description"] = INTRODUCTION
    document["components"]["securitySchemes"] = {"token": {"type": "apiKey", "in": "header", "name": "Authorization"}}
    document["tags"] = [*document["tags"], {"name": probe_paths.TAG, "description": probe_paths.DESCRIPTION}]
    document["paths"] |= probe_paths.paths(node)
    schemas |= probe_paths.SCHEMAS
    if gateway:
        document["info"]["description"] += gateway_paths.INTRODUCTION
        document["tags"] += gateway_paths.tags()
        document["paths"] |= gateway_paths.paths()
        schemas |= gateway_paths.schemas()
    for path, method, operation in _operations(document):
        example = f"Example:\n\n    {_curl(path, method, operation)}"
        operation["description"] = f"{operation.get('description', '')}\n\n{example}".lstrip()
    return document


def _operations(document: Schema) -> Iterator[tuple[str, str, Schema]]:
    for path, item in document["paths"].items():
        for method, operation in item.items():
            yield path, method.upper(), operation


def _adjust(operation: Schema, schemas: Schema) -> None:
    operation["responses"].pop("422", None)
    for answer in operation["responses"].values():
        if answer["description"] == "Successful Response":
            answer["description"] = "Success."
    for parameter in operation.get("parameters", ()):
        parameter["schema"] = _without_null(parameter["schema"])
    for content in operation.get("requestBody", {}).get("content", {}).values():
        for model in _models(content, schemas):
            model["properties"] = {name: _input(field) for name, field in model["properties"].items()}
        if "$ref" in content["schema"]:
            content["example"] = _example(next(_models(content, schemas)))


def _without_null(schema: Schema) -> Schema:
    """An optional input is left out. Generated Go clients would send null for it, which an undo rejects."""
    if _NULL not in schema.get("anyOf", ()):
        return schema
    others = [each for each in schema.pop("anyOf") if each != _NULL]
    return (others[0] if len(others) == 1 else {"anyOf": others}) | schema


def _models(schema: Schema, schemas: Schema) -> Iterator[Schema]:
    """The models that a schema refers to, outermost first."""
    for name in re.findall(r"#/components/schemas/([\w.-]+)", json.dumps(schema)):
        yield schemas[name]
        yield from _models(schemas[name], schemas)


def _input(field: Schema) -> Schema:
    """A field of a request. Its default is only described: openapi-typescript requires all fields that have one."""
    if default := field.pop("default", None):
        field["description"] += f" Default: `{json.dumps(default)}`."
    return _without_null(field)


def _example(model: Schema) -> Schema:
    """The model's own example, or else one from the examples of its fields."""
    of_fields = {name: field["examples"][0] for name, field in model["properties"].items() if "examples" in field}
    example = model.get("example") or model.get("examples", [of_fields])[0]
    return {name: example[name] for name in model["properties"] if name in example}  # pydantic has sorted it


def _curl(path: str, method: str, operation: Schema) -> str:
    """A call with the examples of the body and of the required parameters."""
    required = [each for each in operation.get("parameters", ()) if each["required"]]
    values = {
        place: {each["name"]: _value(each["schema"]) for each in required if each["in"] == place}
        for place in ("path", "query")
    }
    url = EXAMPLE_URL + path.format_map({name: quote(value, safe=":") for name, value in values["path"].items()})
    words = ["curl"] if method == "GET" else ["curl", "-X", method]
    if contents := operation.get("requestBody", {}).get("content"):
        body = next(iter(contents.values()))["example"]
        words += ["-d", body if isinstance(body, str) else json.dumps(body)]
    return shlex.join([*words, f"{url}?{urlencode(values['query'], safe='/')}".removesuffix("?")])


def _value(schema: Schema) -> str:
    return str(schema["examples"][0])
