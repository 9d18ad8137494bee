"""One blocking HTTP/1.1 request on a connection of its own. It uses no proxy and follows no redirect.

`http.client` is slow to import: a process that seldom needs this module imports it inside a function.
"""

import ssl
from collections.abc import Callable, Mapping
from contextlib import closing
from email.utils import parsedate_to_datetime
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection
from typing import NamedTuple
from urllib.parse import urlsplit


class HttpAnswer(NamedTuple):
    """An answer with any status."""

    status: int
    reason: str
    headers: HTTPMessage
    body: bytes

    def date(self) -> float:
        """The Unix time of the Date header; ValueError if there is none."""
        return parsedate_to_datetime(self.headers.get("Date", "")).timestamp()


def connection_to(url: str, timeout_s: float, context: Callable[[], ssl.SSLContext]) -> HTTPConnection:
    """A connection that is not yet open. `context` is called only for https."""
    parts = urlsplit(url)
    if parts.scheme == "https":
        return HTTPSConnection(parts.netloc, timeout=timeout_s, context=context())
    return HTTPConnection(parts.netloc, timeout=timeout_s)


def call(
    connection: HTTPConnection,
    method: str,
    path: str,
    headers: Mapping[str, str] | None = None,
    body: str | None = None,
    bytes_max: int | None = None,
) -> HttpAnswer:
    """Send a request, read at most `bytes_max` of the answer, and close. Raises OSError or HTTPException."""
    with closing(connection):
        connection.request(method, path, body, headers or {})
        answer = connection.getresponse()
        return HttpAnswer(answer.status, answer.reason, answer.headers, answer.read(bytes_max))
