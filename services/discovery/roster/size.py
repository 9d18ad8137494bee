"""Reads the wanted size of the cluster from `--roster-size`: a file with a number, or a `Scale` of Kubernetes.

It is read anew for each decision. The size 0 means that the cluster is paused.
"""

from __future__ import annotations

import json
import ssl
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from quorate.node import http_calls, text_files
from quorate.node.settings import roster
from quorate.node.settings.config import Config

ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
ANSWER_S: Final = 3.0
BODY_BYTES_MAX: Final = 1 << 16
REFUSALS: Final = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND)


class UnknownSize(Exception):
    """The size cannot be read. The text is a sentence for the operator."""


class RefusedSize(UnknownSize):
    """The StatefulSet or the right to read it is gone, as after `helm uninstall`."""


def read(config: Config) -> int:
    """The size, at most the length of the roster. Raises UnknownSize."""
    source, longest = config.roster_size, len(roster.urls(config))
    if not source:
        return longest
    try:
        return min(longest, _of_scale(source) if roster.is_url(source) else _of_file(Path(source)))
    except (OSError, HTTPException, ValueError) as error:
        raise UnknownSize(f"cannot read {source} (--roster-size): {error}") from error


def _of_file(path: Path) -> int:
    text = text_files.read(path).strip()
    if not (text.isascii() and text.isdigit()):
        raise ValueError("write the number of members into it, such as 3")
    return int(text)


def _of_scale(url: str) -> int:
    match json.loads(_get(url)):
        case {"kind": "Scale", "spec": dict(spec)} if type(size := spec.get("replicas", 0)) is int and size >= 0:
            return size  # Kubernetes omits 0
    raise ValueError("the answer is no Scale: the URL has to end in /statefulsets/NAME/scale")


def _get(url: str) -> bytes:
    """Uses no proxy and follows no redirect. The pod's token goes only to a server that the pod's CA has signed."""
    parts, headers = urlsplit(url), {"Accept": "application/json"}
    connection = http_calls.connection_to(url, ANSWER_S, _trusting_the_pods_ca)
    if parts.scheme == "https":
        headers["Authorization"] = f"Bearer {(ACCOUNT / 'token').read_text().strip()}"
    response = http_calls.call(connection, "GET", parts.path, headers, bytes_max=BODY_BYTES_MAX)
    if response.status in REFUSALS:
        cure = "the service account needs the right to get statefulsets/scale"
        raise RefusedSize(f"{url} (--roster-size) answers with status {response.status}: {cure}")
    if response.status != HTTPStatus.OK:
        raise ValueError(f"it answers with status {response.status}")
    return response.body


def _trusting_the_pods_ca() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the strict checks of the default reject older clusters' CAs
    context.load_verify_locations(ACCOUNT / "ca.crt")
    return context
