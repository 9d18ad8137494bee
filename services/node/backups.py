"""The settings of the continuous backup, for the launcher and the backup: the target's address and the keys."""

from __future__ import annotations

import os
import re
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorate.node import text_files

S3: Final = "s3://"
_SCHEME: Final = re.compile(r"([A-Za-z][\w+.-]*):/")
_REMOTE: Final = re.compile(
    r"""
      [^/]*[:@\\]                       # host:/export, user@host, rclone's remote:path, \\server\share
    | //[^/]                            # //server/share
    | .*://                             # a URL behind a directory
    | \w{2,6}\W?//                      # s3//bucket
    | \d+(\.\d+){3}(/|$)                # an IP address
    """,
    re.VERBOSE | re.IGNORECASE,
)
_HOST: Final = re.compile(r"[^/]*[a-z\d]\.[a-z][^/]*", re.IGNORECASE)  # the first part of a relative path
_BUCKET: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{1,254}")
_FORMS: Final = "write a directory or s3://BUCKET/PREFIX"
_NEW_KEY: Final = "make a key file with `age-keygen -o FILE`"


class S3Place(NamedTuple):
    """A place in an S3 bucket. `prefix` is empty or ends with a slash."""

    name: str
    prefix: str


def address_of(text: str) -> Path | S3Place:
    """The place that a text names. ValueError with a sentence that does not repeat the text, which may hold keys."""
    if text.lower().startswith(S3):
        name, _, prefix = text[len(S3) :].partition("/")
        if "@" in text or "?" in text:
            raise ValueError("an S3 address holds no keys or options: set AWS_ACCESS_KEY_ID and the other variables")
        if not _BUCKET.fullmatch(name):
            raise ValueError("s3:// has to be followed by a bucket's name; another server is set by AWS_ENDPOINT_URL")
        return S3Place(name, "".join(f"{part}/" for part in prefix.split("/") if part))
    if text.lower().startswith("file:///"):
        return Path(text[len("file://") :]).absolute()
    if scheme := _SCHEME.match(text):
        raise ValueError(f"{scheme[1]}: is no kind of target: {_FORMS}")
    if not text.strip() or "\0" in text:
        raise ValueError(f"this is no target: {_FORMS}")
    if text != text.strip():
        raise ValueError("the place begins or ends with a space: remove it")
    if text.startswith(("~", "$", "%")):
        raise ValueError(f"only a shell replaces {text[0]}: write the whole path")
    host = _HOST.match(text)
    if _REMOTE.match(text) or (host and not os.path.exists(host[0])):  # noqa: PTH110 - raises no OSError
        raise ValueError(
            "this looks like a place on another machine: write s3://BUCKET/PREFIX, or mount it and write the whole path"
        )
    return Path(text).absolute()


def check_packages(address: Path | S3Place) -> None:
    """ValueError if the address needs a package that is not installed."""
    if isinstance(address, S3Place) and find_spec("boto3") is None:
        raise ValueError("S3 needs a further package: pip install boto3")


def secret_keys(file: Path) -> list[Any]:
    """The keys in a file of `age-keygen`, at least one. ValueError with a sentence that quotes no line of the file."""
    try:
        from pyrage import IdentityError, x25519
    except ImportError:
        raise ValueError("encryption needs a further package: pip install pyrage") from None
    try:
        lines = [line.strip() for line in text_files.decode(file.read_bytes()).splitlines()]
    except OSError as error:
        raise ValueError(f"cannot read {file}: {(error.strerror or str(error)).lower()}") from None
    except ValueError:
        lines = []
    keys = []
    for number, line in enumerate(lines, 1):
        if line and not line.startswith("#"):
            try:
                keys.append(x25519.Identity.from_str(line))
            except IdentityError:
                raise ValueError(f"line {number} of {file} is no AGE-SECRET-KEY: {_NEW_KEY}") from None
    if not keys:
        raise ValueError(f"{file} holds no key: {_NEW_KEY}")
    return keys
