"""All pages of the client port except the JSON gateway and the probes, as one FastAPI application.

The OpenAPI document describes all three. Unknown paths and wrong methods get the answers of Go's net/http.
"""

import os
import resource
import sys
from functools import cache
from http import HTTPStatus
from typing import Any

from fastapi import APIRouter, FastAPI, Request
from fastapi.exceptions import RequestValidationError
from fastapi.openapi.utils import get_openapi
from fastapi.responses import PlainTextResponse, RedirectResponse, Response
from fastapi_offline import FastAPIOffline
from starlette.exceptions import HTTPException

from quorate.api.calls.node_view import NodeView
from quorate.api.http import console
from quorate.api.http.openapi import document, probe_paths
from quorate.api.http.rest import problems, routing
from quorate.api.http.rest.routes import routers
from quorate.api.http.rest.store import Services
from quorate.api.metrics import profiles
from quorate.wire.errors import CallFailed
from quorate.wire.versions import release


def make_pages(services: Services, gateway: bool = True, with_profiles: bool = False) -> FastAPI:
    """Make the application. Without `gateway`, the gateway's paths are not documented."""
    node = services.node
    pages = FastAPIOffline(
        docs_url="/docs",
        redoc_url=None,
        static_url="/docs/assets",
        title="Quorate",
        version=release(),
        swagger_ui_parameters={"docExpansion": "none", "defaultModelsExpandDepth": 0},
    )
    pages.state.services = services
    pages.add_middleware(routing.RestMiddleware, services.value_bytes_max)
    pages.include_router(routers.router())
    if services.console != "off":
        pages.include_router(console.router())
    pages.include_router(debug_router(node))
    if with_profiles:
        pages.include_router(profiles.router())
    pages.add_exception_handler(HTTPException, _as_go_does)
    for failure in (CallFailed, RequestValidationError):
        pages.add_exception_handler(failure, _as_a_problem)

    @cache
    def openapi() -> dict[str, Any]:
        of_routes = get_openapi(title=pages.title, version=pages.version, routes=pages.routes, tags=routers.TAGS)
        return document.complete(of_routes, node, gateway)

    pages.openapi = openapi  # type: ignore[method-assign]
    return pages


async def _as_go_does(request: Request, error: Exception) -> Response:
    """Answer errors as Go's net/http does: `404 page not found`, other statuses with their phrase. Browsers at `/` are
    redirected to the console.
    """
    assert isinstance(error, HTTPException)
    if error.status_code == 404 and console.wants_console(request) and request.app.state.services.console != "off":
        return RedirectResponse(console.PATH, 307, {"Vary": "Accept", "Cache-Control": "no-store"})
    text = "404 page not found" if error.status_code == 404 else HTTPStatus(error.status_code).phrase
    headers = {**(error.headers or {}), "X-Content-Type-Options": "nosniff"}
    return PlainTextResponse(f"{text}\n", error.status_code, headers)


async def _as_a_problem(request: Request, error: Exception) -> Response:
    return problems.answer(request, error)


def debug_router(node: NodeView) -> APIRouter:
    """/debug/vars: the variables that etcd publishes with Go's expvar, as far as they exist in this process."""
    pages = APIRouter(tags=[probe_paths.TAG])

    @pages.get(
        "/debug/vars", operation_id="read_variables", summary="Command line, memory and Raft state of this member"
    )
    async def variables() -> dict[str, object]:
        usage = resource.getrusage(resource.RUSAGE_SELF)
        return {
            "cmdline": sys.orig_argv,
            "memstats": {"Sys": usage.ru_maxrss * 1024},
            "file_descriptor_limit": resource.getrlimit(resource.RLIMIT_NOFILE)[0],
            "raft.status": node.raft_state(),
            "pid": os.getpid(),
        }

    return pages
