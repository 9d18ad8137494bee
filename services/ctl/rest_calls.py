"""Requests to a member's /v1 pages, for features without a call in etcd's API. Endpoints, TLS files and users are the
same.
"""

from __future__ import annotations

import base64
import http.client
import json
import socket
import ssl
from typing import Any, Final
from urllib.parse import quote, urlencode

from quorate.client.endpoints import parse
from quorate.client.errors import EtcdError
from quorate.client.tls import TlsFiles
from quorate.ctl.failures import BAD_CONNECTION, BAD_FEATURE, Failure
from quorate.ctl.output.visible import sentence
from quorate.ctl.settings import COMMAND_TIMEOUT_S, Settings, credentials
from quorate.node import http_calls

Answer = dict[str, Any]
FORMATS: Final = ("simple", "json", "table", "fields")  # protobuf has no messages for these answers
FIRST_S: Final = 10.0  # a member loads the code behind /v1 at the first request
NOT_THERE: Final = "this server has no /v1 for that: it is etcd, or an older Quorate"


class RestClient:
    """Sends requests to the first endpoint that answers; Failure if the request is rejected.

    An output format that the answer cannot have is refused here, before the command changes anything.
    """

    def __init__(self, settings: Settings, within_s: float = 0.0) -> None:
        check_format(settings)
        self._settings = settings
        self._timeout_s = settings.command_timeout or COMMAND_TIMEOUT_S + FIRST_S + within_s
        self._token = settings.auth_jwt_token
        user, password = credentials(settings.user, settings.password, settings.prompt)
        if user:
            session = self.request("POST", "/session", body={"name": user, "password": password or ""})
            self._token = session["token"]

    def get(self, path: str, **parameters: Any) -> Answer:
        """Send a GET request. Empty parameters are omitted."""
        given = {
            name.rstrip("_"): value for name, value in parameters.items() if value not in (None, "", b"", False, 0)
        }
        query = urlencode({name: _written(value) for name, value in given.items()}, quote_via=quote)
        return self.request("GET", f"{path}?{query}" if query else path)

    def request(self, method: str, path: str, body: Any = None, accept: str = "application/json") -> Answer:
        """Send a request and decode the JSON answer."""
        try:
            answer = json.loads(self.read(method, path, body, accept))
        except ValueError:
            answer = None
        if not isinstance(answer, dict):
            raise Failure("the endpoint's answer is not one of Quorate; a proxy may have sent it")
        return answer

    def read(self, method: str, path: str, body: Any = None, accept: str = "application/json") -> bytes:
        """Send a request and return the bytes of the answer."""
        failed: OSError | http.client.HTTPException | None = None
        for endpoint in self._settings.all_endpoints():
            try:
                return self._read(endpoint, method, path, body, accept)
            except (OSError, http.client.HTTPException) as error:
                failed = error
        raise Failure(f"no endpoint answers: {failed}", BAD_CONNECTION)

    def metrics(self, endpoint: str) -> tuple[str, float | None]:
        """The text of /metrics and the Unix time of its Date header; empty and None if the request fails."""
        try:
            answer = http_calls.call(self._connection(endpoint), "GET", "/metrics")
            return answer.body.decode(), answer.date()
        except (OSError, ValueError, http.client.HTTPException):
            return "", None

    def _read(self, endpoint: str, method: str, path: str, body: Any, accept: str) -> bytes:
        connection = self._connection(endpoint)
        headers = {"Accept": accept, "Content-Type": "application/json"}
        if self._token:
            headers["Authorization"] = self._token
        text = None if body is None else json.dumps(body)
        connection.connect()
        try:
            answer = http_calls.call(connection, method, f"/v1{path}", headers, text)
        except (OSError, http.client.HTTPException) as error:
            if method == "GET" or path == "/session":
                raise
            raise Failure(f"the answer was lost, and the request may have been carried out: {error}") from None
        if answer.status < 300:
            return answer.body
        try:
            raise Failure(sentence(json.loads(answer.body)["message"]))
        except (ValueError, KeyError, TypeError):
            raise Failure(NOT_THERE if answer.status == 404 else f"{answer.status} {answer.reason}") from None

    def _connection(self, endpoint: str) -> http.client.HTTPConnection:
        try:
            found = parse(endpoint)
        except EtcdError as error:
            raise Failure(error.text, BAD_CONNECTION) from None
        files = self._settings.tls()
        secure = files is not None if found.secure is None else found.secure
        context = (files or TlsFiles()).context(alpn=()) if secure else None
        if found.target.startswith("unix:"):
            return _PathConnection(found.target.removeprefix("unix:"), self._timeout_s, context)
        if context is None:
            return http.client.HTTPConnection(found.target, timeout=self._timeout_s)
        return http.client.HTTPSConnection(found.target, timeout=self._timeout_s, context=context)


class _PathConnection(http.client.HTTPConnection):
    """A connection to a Unix socket, with TLS if there is a context."""

    def __init__(self, path: str, timeout_s: float, context: ssl.SSLContext | None) -> None:
        super().__init__("localhost", timeout=timeout_s)
        self._path = path
        self._context = context

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)
        if self._context is not None:
            self.sock = self._context.wrap_socket(self.sock, server_hostname="localhost")


def check_format(settings: Settings) -> None:
    """Failure for an output format that only etcd's messages have."""
    if settings.write_out not in FORMATS:
        text = f"{settings.write_out} is no output format of this command: use simple, json, table or fields"
        raise Failure(text, BAD_FEATURE)


def path_of(key: bytes) -> str:
    """Encode a key for the last part of a path."""
    return quote(key, safe="")


def bytes_of(row: Answer, name: str = "key") -> bytes:
    """The bytes of an answer's field, which is text or base64."""
    encoded = row.get(f"{name}_base64")
    return base64.b64decode(encoded) if encoded is not None else str(row.get(name, "")).encode()


def field(name: str, data: bytes) -> dict[str, str]:
    """Encode a field of a request body: as text, or as base64 if it is not valid text."""
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {f"{name}_base64": base64.b64encode(data).decode()}


def _written(value: Any) -> Any:
    return "true" if value is True else value
