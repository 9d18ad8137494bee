"""The rules of all routes below /v1, so that no route has to remember them.

`RestMiddleware` runs before routing: it opens the budget, serves HEAD, and hides encoded characters from the route.
`TypedRoute` runs around each route: it checks parameters, the body, and conditional headers, and it writes
large answers item by item.
"""

import asyncio
import re
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Annotated, Any, Final
from urllib.parse import quote, unquote, unquote_to_bytes

from fastapi import APIRouter, Depends, Header, Request
from fastapi.dependencies.models import Dependant
from fastapi.responses import Response
from fastapi.routing import APIRoute
from pydantic import BaseModel
from pydantic_core import to_json
from starlette.exceptions import HTTPException

from quorate.api.calls.limiter import OVER_LIMIT
from quorate.api.http.asgi import App, BodyTooLarge, Disconnected, Message, Receive, Scope, Send, read_body
from quorate.api.http.gateway.answers import FAILURE
from quorate.api.http.origins import GUARDED
from quorate.api.http.rest import json_text, models, problems
from quorate.api.http.rest.budget import PAUSE_S, SMALL_BYTES, Budget, Memory
from quorate.api.http.rest.conditions import ANY, WEAK, Conditions
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.store import RestStore, Services
from quorate.wire.errors import CallFailed, Code

FAILURES: Final[dict[int | str, dict[str, Any]]] = {"default": {"model": models.Problem, "description": FAILURE}}
KEYS: Final = f"{GUARDED}keys/"
_JSON_TYPE: Final = re.compile(r"application/([\w.+-]+\+)?json\s*(;|$)", re.IGNORECASE)
FORM: Final = b"application/x-www-form-urlencoded"  # the content type that `curl -d` sends
ITEMS_MIN: Final = 5000  # of a JSON body; more if --max-txn-ops needs them
ITEMS_PER_OPERATION: Final = 16  # a condition and an operation in each branch
PIECE_BYTES: Final = 256 * 1024  # of an answer; its memory counts until the client has read the last piece but one
PIECE_S: Final = 60.0


class RestMiddleware:
    """ASGI middleware for the requests below /v1."""

    def __init__(self, app: App, value_bytes_max: int) -> None:
        self._app = app
        self._memory = Memory(value_bytes_max)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or not scope["path"].startswith(GUARDED):
            await self._app(scope, receive, send)
            return
        if wait_s := scope.get("state", {}).get("retry_after_s"):  # see `metering`
            refusal = problems.answer(Request(scope), CallFailed(OVER_LIMIT))
            refusal.headers["Retry-After"] = str(wait_s)
            await refusal(scope, receive, send)
            return
        if scope["method"] == "DELETE" and scope["raw_path"].endswith(b"/") and not scope["path"].startswith(KEYS):
            # The router would redirect /v1/users/bob/ to the user.
            missing = CallFailed.of(
                Code.NOT_FOUND, "the path ends with a slash, so a name is missing; nothing was deleted"
            )
            await problems.answer(Request(scope), missing)(scope, receive, send)
            return
        budget = Budget(self._memory)
        is_head = scope["method"] == "HEAD"  # the HTTP server leaves out the body
        # Routes match the encoded path: `%2F` separates nothing there, and a line feed ends no pattern.
        segments = scope["raw_path"].partition(b"?")[0].split(b"/")
        routed = {
            **scope,
            "method": "GET" if is_head else scope["method"],
            "path": "/".join(quote(unquote_to_bytes(segment), safe="") for segment in segments),
            "state": {**scope.get("state", {}), "budget": budget, "is_head": is_head},
        }

        async def send_in_pieces(message: Message) -> None:
            body = message.get("body", b"")
            if len(body) <= PIECE_BYTES:
                await send(message)
                return
            if is_head:
                await send({**message, "body": b""})
                return
            budget.hold(max(budget.held_bytes, len(body)))
            for start in range(0, len(body), PIECE_BYTES):
                has_more = message.get("more_body", False) or start + PIECE_BYTES < len(body)
                await asyncio.sleep(PAUSE_S)
                try:
                    async with asyncio.timeout(PIECE_S):
                        await send({**message, "body": bytes(body[start : start + PIECE_BYTES]), "more_body": has_more})
                except TimeoutError:
                    raise Disconnected from None

        try:
            await self._app(routed, receive, send_in_pieces)
        finally:
            budget.close()


async def _conditions(
    request: Request,
    _match: Annotated[
        str | None, Header(alias="If-Match", description='Only if the key has one of these ETags: `"7"`. `*`: any.')
    ] = None,
    _none_match: Annotated[
        str | None, Header(alias="If-None-Match", description="Only if it has none of these. `*`: only if it is new.")
    ] = None,
) -> Conditions:
    return Conditions.of(request.headers.raw)


Conditional = Annotated[Conditions, Depends(_conditions)]  # for a write that checks them itself, atomically


async def _large_body() -> None:
    """Marks a route."""


LARGE_BODY: Final = (Depends(_large_body),)  # `dependencies` of a route whose body has keys or values


async def _file_body() -> None:
    """Marks a route."""


FILE_BODY: Final = (*LARGE_BODY, Depends(_file_body))  # `dependencies` of a route whose body is a file of keys


def precondition_failed(conditions: Conditions, tag: str | None, exists: bool = True) -> RestError:
    """The error for conditions that are false for a resource with this tag."""
    if not exists:
        reason = "If-Match asks that the key exists"
    elif conditions.fails_match(tag):
        tags = sorted(conditions.match or ())
        weak = ", and a weak tag never matches: remove W/" if any(each.startswith(WEAK) for each in tags) else ""
        reason = f"If-Match asks for the ETag {' or '.join(tags)}, but there is {tag or 'none'}{weak}"
    elif conditions.none_match == ANY:
        reason = "If-None-Match asks that the key does not exist"
    else:
        reason = f"If-None-Match asks for another ETag than {tag}"
    return RestError(412, "precondition-failed", f"{reason}; that does not hold")


class TypedRoute(APIRoute):
    """A route with the common rules."""

    def __init__(self, path: str, endpoint: Callable[..., Coroutine[Any, Any, Any]], **options: Any) -> None:
        @wraps(endpoint)
        async def run(**values: Any) -> Any:
            found = await endpoint(**values)
            store = values.get("store")
            if store is not None and store.understood:
                _add_understood(found, "; ".join(store.understood))
            if store is None or store.budget.held_bytes <= SMALL_BYTES or not isinstance(found, BaseModel):
                return found
            return await paced_json(found, store.budget, self.response_model_exclude_none, self.status_code or 200)

        super().__init__(path, run, **options)

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        answer = super().get_route_handler()
        dependants = _dependants(self.dependant)
        known = [field.alias for each in dependants for field in each.query_params]
        is_conditional = any(each.call is _conditions for each in dependants)
        is_large = any(each.call is _large_body for each in dependants)
        is_file = any(each.call is _file_body for each in dependants)

        async def handle(request: Request) -> Response:
            _check_parameters(request, known)
            conditions = Conditions.of(request.headers.raw)
            request.scope["path_params"] = {name: unquote(value) for name, value in request.path_params.items()}
            if request.method == "GET":
                return _selected(conditions, await answer(request))
            if not is_conditional:
                _check_untagged(conditions, request.method)
            try:
                return await answer(await _with_body(request, self.body_field is not None, is_large, is_file))
            except HTTPException as error:  # FastAPI cannot convert the body, such as a number with thousands of digits
                detail = f"the JSON cannot be read: {error.__cause__ or error.detail}"
                raise RestError(400, "bad-parameter", detail, Code.INVALID_ARGUMENT) from None

        return handle


async def paced_json(model: BaseModel, budget: Budget, exclude_none: bool = True, status: int = 200) -> Response:
    """The answer for a model, written with pauses between the items of its lists. The lists are empty afterwards."""
    text = bytearray()

    async def write(model: BaseModel) -> None:
        lists = {name: value for name, value in model if isinstance(value, list)}
        text.extend(to_json(model, exclude=set(lists), exclude_none=exclude_none)[:-1])
        for name, items in lists.items():
            text.extend(b'%b"%b":[' % (b"" if text.endswith(b"{") else b",", name.encode()))
            items.reverse()
            while items:  # freeing them all at once would take as long as writing them
                await budget.pause()
                item = items.pop()
                if isinstance(item, BaseModel) and list in map(type, vars(item).values()):
                    await write(item)
                else:
                    text.extend(to_json(item, exclude_none=exclude_none))
                text.extend(b"," if items else b"")
            text.extend(b"]")
        text.extend(b"}")

    budget.note_wait()
    await write(model)
    return Response(memoryview(text) if len(text) > PIECE_BYTES else bytes(text), status, media_type="application/json")


def _add_understood(answer: Response | BaseModel, sentence: str) -> None:
    """Say how the times of a request were read: in a field, or in a header if the route has written the body."""
    if isinstance(answer, Response):
        answer.headers["Quorate-Understood"] = sentence
    else:
        setattr(answer, "understood", sentence)  # noqa: B010 - each model of such a route has the field


def _dependants(dependant: Dependant) -> list[Dependant]:
    """A route and all that it depends on."""
    return [dependant, *(inner for each in dependant.dependencies for inner in _dependants(each))]


def _check_parameters(request: Request, known: list[str]) -> None:
    """Reject parameters that would be ignored: without a misspelled `prefix`, a request would be for every key."""
    given: dict[str, str] = {}
    for name, value in request.query_params.multi_items():
        if name in known and given.setdefault(name, value) != value:
            raise CallFailed.of(Code.INVALID_ARGUMENT, f"{name}: has two values; give only one")
        if name not in known and not name.startswith("_"):  # _=TIME is how pages circumvent caches
            there_are = f"there are {', '.join(known)}" if known else "there is none"
            raise CallFailed.of(Code.INVALID_ARGUMENT, f"{name}: no parameter of this request; {there_are}")


def _selected(conditions: Conditions, response: Response) -> Response:
    """The answer to a read under these conditions."""
    tag = response.headers.get("etag")
    if response.status_code != 200:
        return response
    if conditions.fails_match(tag):
        raise precondition_failed(conditions, tag)
    if conditions.fails_none_match(tag):
        kept = {name: response.headers[name] for name in ("etag", "cache-control") if name in response.headers}
        return Response(status_code=304, headers=kept)
    return response


def _check_untagged(conditions: Conditions, method: str) -> None:
    """Stop a write to a resource without ETags unless its conditions are sure to hold.

    A DELETE of a missing resource fails by itself, so it may have `If-Match: *`.
    """
    fails_match = conditions.fails_match(None) if method == "DELETE" else conditions.match is not None
    if fails_match or conditions.fails_none_match(None):
        detail = "only single keys have an ETag: nothing was changed; send this request without the condition"
        raise RestError(412, "precondition-failed", detail)


async def _with_body(request: Request, is_json: bool, is_large: bool, is_file: bool) -> Request:
    """Read and check the body. Returns a request from which the route reads it again.

    A program's JSON may have any type, such as that of `curl -d`. Browsers must send the right one, so that they ask
    for permission first.
    """
    if "content-range" in request.headers:  # RFC 9110, 14.5
        raise CallFailed.of(Code.INVALID_ARGUMENT, "Content-Range: a part would replace the whole; send the whole body")
    services: Services = request.app.state.services
    budget: Budget = request.state.budget

    async def receive() -> Message:
        message = await request.receive()
        budget.charge(len(message.get("body", b"")))
        return message

    bytes_max = services.value_bytes_max if is_large else SMALL_BYTES
    try:
        body = await read_body(receive, bytes_max)
    except BodyTooLarge:
        scope = "(see --max-request-bytes)" if is_large else "in this request"
        detail = f"value is too large: a body may have {bytes_max} bytes {scope}"
        if is_file:
            detail = f"the file is too large: it may have {bytes_max} bytes here; `quoratectl import` has no limit"
        raise RestError(413, "value-too-large", detail, Code.RESOURCE_EXHAUSTED) from None
    if request.method == "DELETE" and (b":" in body or b"=" in body):  # such as {"dry_run": true} or expect=3
        raise CallFailed.of(
            Code.INVALID_ARGUMENT, "DELETE has no body: give parameters in the query; nothing was deleted"
        )
    if is_json and body:
        await check_json(body, RestStore(services, request))
    headers = request.scope["headers"]
    is_mislabelled = is_json and not _JSON_TYPE.match(request.headers.get("content-type", ""))
    is_browser = "origin" in request.headers or "sec-fetch-site" in request.headers
    if not is_browser and (is_mislabelled or (b"content-type", FORM) in headers):
        headers = [(b"content-type", b"application/json"), *(each for each in headers if each[0] != b"content-type")]
    elif is_mislabelled and body:
        raise CallFailed.of(Code.INVALID_ARGUMENT, "Content-Type: a browser has to send application/json here")

    async def replay() -> Message:
        return {"type": "http.request", "body": body}

    return Request({**request.scope, "headers": headers}, replay)


async def check_json(body: bytes, store: RestStore) -> None:
    """Raise CallFailed unless the body is JSON within the limits. A large one is parsed only after a login."""
    is_large = len(body) > SMALL_BYTES
    if is_large:
        await store.check_login()
    try:
        json_text.check(body, max(ITEMS_MIN, ITEMS_PER_OPERATION * store.services.txn_ops_max))
    except json_text.TooComplex as error:
        raise RestError(413, "too-complex", f"the JSON has {error}", Code.RESOURCE_EXHAUSTED) from None
    except ValueError as error:
        raise RestError(400, "bad-parameter", f"the body is no JSON: {error}", Code.INVALID_ARGUMENT) from None
    if is_large:
        await asyncio.sleep(PAUSE_S)  # the route parses it again


def api_router(tag: str, prefix: str = "") -> APIRouter:
    """A router for some routes below /v1."""
    return APIRouter(prefix=prefix, tags=[tag], responses=FAILURES, route_class=TypedRoute)
