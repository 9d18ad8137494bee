"""Asks the other members for their release and size on their peer ports, which need neither a login nor a majority."""

import asyncio
import json
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Final
from urllib.parse import urlsplit

from pydantic import BaseModel

from quorate.node.settings.config import Config
from quorate.node.tls import contexts, policy

PATH: Final = "/members/report"
ANSWER_S: Final = 1.0
ANSWER_BYTES_MAX: Final = 4096


class Report(BaseModel):
    """A member's description of itself."""

    id: str
    version: str
    db_bytes: int


async def report(config: Config, member_id: str, url: str) -> Report | None:
    """None if that member does not answer in time, or has a release without reports."""
    try:
        found = await asyncio.wait_for(asyncio.to_thread(_fetch, config, url), ANSWER_S)
    except (OSError, ValueError, HTTPException):
        return None
    return found if found.id == member_id else None


def _fetch(config: Config, url: str) -> Report:
    parts = urlsplit(url)
    if parts.scheme == "https":
        context = contexts.DialContexts(policy.peer_side(config)).context()
        connection: HTTPConnection = HTTPSConnection(parts.netloc, timeout=ANSWER_S, context=context)
    else:
        connection = HTTPConnection(parts.netloc, timeout=ANSWER_S)
    try:
        connection.request("GET", PATH)
        return Report.model_validate(json.loads(connection.getresponse().read(ANSWER_BYTES_MAX)))
    finally:
        connection.close()
