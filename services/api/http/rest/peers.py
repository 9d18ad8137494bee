"""Asks the other members: for their release and size on their peer ports, which need neither a login nor a majority,
and for their state on their client ports, in the name of a caller.
"""

import asyncio
import json
import ssl
from collections.abc import Callable
from dataclasses import replace
from http.client import HTTPConnection, HTTPException
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from pydantic import BaseModel

from quorate.doctor import survey
from quorate.node import http_calls
from quorate.node.settings.config import Config
from quorate.node.tls import contexts, failures, policy

PATH: Final = "/members/report"
ANSWER_S: Final = 1.0
ANSWER_BYTES_MAX: Final = 4096
CONNECT_S: Final = 3.0
STATE_S: Final = 15.0  # for one request to a client port; a member loads the code behind /v1 at the first
EXAMINED_S: Final = 20.0  # for all requests to one member
STATE_BYTES_MAX: Final = 4 << 20  # /metrics is the largest answer


class Report(BaseModel):
    """A member's description of itself."""

    id: str
    version: str
    db_bytes: int


class PeerFailure(NamedTuple):
    """The reason why a client URL gave no report."""

    reason: str
    has_answered: bool  # a server is there, and refused


async def report(config: Config, member_id: str, url: str) -> Report | None:
    """None if that member does not answer in time, or has a release without reports."""
    try:
        found = await asyncio.wait_for(asyncio.to_thread(_fetch, config, url), ANSWER_S)
    except (OSError, ValueError, HTTPException):
        return None
    return found if found.id == member_id else None


async def examine(config: Config, url: str, token: str, is_secure: bool) -> survey.MemberAnswers | PeerFailure:
    """The state of the member at a client URL, or the reason why it gave none.

    This member's certificate is never sent, because it may name a user. A token that `is_secure` stays encrypted.
    """
    if token and is_secure and not url.startswith("https://"):
        return PeerFailure("a login is not passed on without TLS", has_answered=False)
    try:
        source = _ClientPort(config, url, token)
        return await asyncio.wait_for(asyncio.to_thread(survey.read_report, source, url), EXAMINED_S)
    except (OSError, ValueError, HTTPException, survey.Foreign) as error:
        has_answered = isinstance(error, ssl.SSLError | ValueError | ConnectionResetError | BrokenPipeError)
        return PeerFailure(failures.explain(error), has_answered)


class _ClientPort:
    """Requests to another member (`survey.MemberPort`)."""

    def __init__(self, config: Config, url: str, token: str) -> None:
        self._config = config
        self._url = url
        self._headers = {"Authorization": token} if token else {}

    def get(self, path: str) -> dict[str, Any]:
        answer = self._read(f"/v1{path}")
        if answer.status != 200:
            raise ValueError(f"{answer.status} {answer.reason}")
        found = json.loads(answer.body)
        return found if isinstance(found, dict) else {}

    def metrics(self, endpoint: str) -> tuple[str, float | None]:
        try:
            answer = self._read("/metrics")
            return answer.body.decode(), answer.date()
        except (OSError, ValueError, HTTPException):
            return "", None

    def _read(self, path: str) -> http_calls.HttpAnswer:
        connection = _connection(self._url, CONNECT_S, self._context)
        connection.connect()
        connection.sock.settimeout(STATE_S)
        return http_calls.call(connection, "GET", path, self._headers, bytes_max=STATE_BYTES_MAX)

    def _context(self) -> ssl.SSLContext:
        files = replace(policy.client_side(self._config), cert_file="", key_file="")
        return contexts.DialContexts(replace(files, client_cert_file="", client_key_file="")).context()


def _fetch(config: Config, url: str) -> Report:
    context = contexts.DialContexts(policy.peer_side(config)).context
    answer = http_calls.call(_connection(url, ANSWER_S, context), "GET", PATH, bytes_max=ANSWER_BYTES_MAX)
    return Report.model_validate(json.loads(answer.body))


def _connection(url: str, timeout_s: float, context: Callable[[], ssl.SSLContext]) -> HTTPConnection:
    if urlsplit(url).scheme not in ("http", "https"):
        raise ValueError("the URL is not one of HTTP")
    return http_calls.connection_to(url, timeout_s, context)
