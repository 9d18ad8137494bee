"""/console/: serves the files of the web console. They are compressed once, and their policy allows requests to this
node only.
"""

import gzip
import hashlib
from functools import cache
from importlib import resources
from importlib.resources.abc import Traversable
from typing import Final, NamedTuple

from fastapi import APIRouter, Request
from fastapi.responses import RedirectResponse, Response
from starlette.exceptions import HTTPException

PATH: Final = "console/"  # relative, so that a redirect stays below the path prefix of a proxy
INDEX: Final = "index.html"
TYPES: Final = {
    "css": "text/css; charset=utf-8",
    "html": "text/html; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
    "svg": "image/svg+xml",
    "txt": "text/plain; charset=utf-8",
}
POLICY: Final = "; ".join(
    (
        "default-src 'none'",
        *(f"{kind} 'self'" for kind in ("script-src", "style-src", "connect-src", "img-src", "manifest-src")),
        *("base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'"),
    )
)
HEADERS: Final = {
    "Cache-Control": "no-cache",  # always revalidated, so that a page never mixes files of two versions
    "Content-Security-Policy": POLICY,
    "Cross-Origin-Opener-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "Vary": "Accept-Encoding",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}


class ConsoleFile(NamedTuple):
    """One file in the form in which it is sent."""

    media_type: str
    plain: bytes
    packed: bytes  # compressed with gzip
    etag: str


@cache
def files() -> dict[str, ConsoleFile]:
    """Load all files of the console, by their path below it."""
    found: dict[str, ConsoleFile] = {}

    def add(folder: Traversable, path: str) -> None:
        for entry in folder.iterdir():
            name = f"{path}{entry.name}"
            if entry.is_dir():
                add(entry, f"{name}/")
            elif (kind := name.rpartition(".")[2]) in TYPES:
                plain = entry.read_bytes()
                etag = f'"{hashlib.sha256(plain).hexdigest()[:20]}"'
                found[name] = ConsoleFile(TYPES[kind], plain, gzip.compress(plain, mtime=0), etag)

    add(resources.files("quorate.console"), "")
    return found


def router() -> APIRouter:
    """Serve the console's files."""
    pages = APIRouter(include_in_schema=False)

    @pages.get("/console")
    async def home() -> Response:
        return RedirectResponse(PATH, 308)

    @pages.get(f"/{PATH}{{path:path}}")
    async def read(request: Request, path: str) -> Response:
        file = files().get(path or INDEX)
        if file is None:
            raise HTTPException(404)
        headers = {**HEADERS, "ETag": file.etag}
        if file.etag in request.headers.get("if-none-match", ""):
            return Response(status_code=304, headers=headers)
        if "gzip" in request.headers.get("accept-encoding", ""):
            return Response(file.packed, media_type=file.media_type, headers={**headers, "Content-Encoding": "gzip"})
        return Response(file.plain, media_type=file.media_type, headers=headers)

    return pages


def wants_console(request: Request) -> bool:
    """Whether a person opened the node's address in a browser."""
    is_requested = request.method in ("GET", "HEAD") and request.url.path == "/"
    return is_requested and "text/html" in request.headers.get("accept", "")
