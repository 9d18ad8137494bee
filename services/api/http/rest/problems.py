"""Errors of requests below /v1, with the fields of RFC 9457 and those of the JSON gateway.

`type` names the kind of an error for programs and translations. `detail` is the sentence for people. For errors of
etcd, the kind is the name in `wire/errors.py`.
"""

import json
from typing import Any, Final

from fastapi import Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import Response

from quorate.wire.errors import CATALOGUE, USER_EMPTY, CallFailed, Code, EtcdError

TYPE: Final = "tag:quorate,2026:"  # RFC 4151: a name that needs no server
MEDIA_TYPE: Final = "application/problem+json"
_KINDS: Final = {error.text: error.name.lower().replace("_", "-") for error in CATALOGUE.values()}


class RestError(CallFailed):
    """An error with its own status and kind. `facts` become fields of the answer."""

    def __init__(self, status: int, kind: str, detail: str, code: int = Code.FAILED_PRECONDITION, **facts: Any) -> None:
        super().__init__(EtcdError.of(code, detail))
        self.status = status
        self.kind = kind
        self.facts = facts


def kind_of(failed: CallFailed) -> str:
    """The name of an error's kind."""
    if isinstance(failed, RestError):
        return failed.kind
    return _KINDS.get(failed.error.text) or failed.error.code.name.lower().replace("_", "-")


def answer(request: Request, error: Exception) -> Response:
    """The response for an error. Raises exceptions that are not errors of a request."""
    facts: dict[str, Any] = {}
    match error:
        case RestError(error=cause):
            code, text, status, kind, facts = cause.code, cause.text, error.status, error.kind, error.facts
        case CallFailed(error=cause):
            code, text, status, kind = cause.code, cause.text, cause.http_status, kind_of(error)
            if text == USER_EMPTY.text:  # etcd's error for a call without a login
                status = 401
        case RequestValidationError():
            first = error.errors()[0]
            where = ".".join(map(str, first["loc"][1:] or (first["loc"] if first["type"] == "missing" else ())))
            what = first["msg"].removeprefix("Value error, ")
            text = f"{where}: {what}" if where else what
            code, status, kind = Code.INVALID_ARGUMENT, 400, "bad-parameter"
        case _:
            raise error
    body = {
        "error": text,
        "code": int(code),
        "message": text,
        "type": TYPE + kind,
        "title": kind.replace("-", " ").capitalize(),
        "status": status,
        "detail": text,
        **facts,
    }
    # Clients that accept RFC 9457's media type get it. All others get plain JSON, which older programs expect.
    wants_problem = MEDIA_TYPE in request.headers.get("accept", "")
    headers = {"Cache-Control": "no-store"}
    if status == 401:
        headers["WWW-Authenticate"] = text if code == Code.UNAUTHENTICATED else "Bearer"
    if status == 429:
        headers["Retry-After"] = "1"
    content = json.dumps(body, ensure_ascii=False).encode(errors="replace")
    return Response(content, status, headers, MEDIA_TYPE if wants_problem else "application/json")
