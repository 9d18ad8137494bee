"""Continuous backup as the launcher, the api workers and the backup process share it: the target's address, the files
in the run directory, and the state that the process reports.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from dataclasses import asdict, dataclass
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorate.node import text_files
from quorate.node.places import BACKUP_STATE_FILE, RENDERED_FILE

S3: Final = "s3://"
_SCHEME: Final = re.compile(r"([A-Za-z][\w+.-]*):/")
_BUCKET: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{1,254}")
_FORMS: Final = "write a directory or s3://BUCKET/PREFIX"
_NEW_KEY: Final = "make a key file with `age-keygen -o FILE`"


class Bucket(NamedTuple):
    """A place in an S3 bucket. `prefix` is empty or ends with a slash."""

    name: str
    prefix: str


def address_of(text: str) -> Path | Bucket:
    """The place that a text names. ValueError with a sentence that does not repeat the text, which may hold keys."""
    if text.lower().startswith(S3):
        name, _, prefix = text[len(S3) :].partition("/")
        if "@" in text or "?" in text:
            raise ValueError("an S3 address holds no keys or options: set AWS_ACCESS_KEY_ID and the other variables")
        if not _BUCKET.fullmatch(name):
            raise ValueError("s3:// has to be followed by a bucket's name; another server is set by AWS_ENDPOINT_URL")
        return Bucket(name, "".join(f"{part}/" for part in prefix.split("/") if part))
    if text.lower().startswith("file:///"):
        return Path(text[len("file://") :]).absolute()
    if scheme := _SCHEME.match(text):
        raise ValueError(f"{scheme[1]}: is no kind of target: {_FORMS}")
    if not text or "\0" in text:
        raise ValueError(f"this is no target: {_FORMS}")
    return Path(text).absolute()


def check_packages(address: Path | Bucket) -> None:
    """ValueError if the address needs a package that is not installed."""
    if isinstance(address, Bucket) and find_spec("boto3") is None:
        raise ValueError("S3 needs a further package: pip install boto3")


@dataclass(slots=True)
class State:
    """The backup as one member knows it. Times are Unix seconds, 0 for never."""

    covered_at: float = 0.0  # all changes before this time can be restored
    revision: int = 0  # the newest that can be restored
    history: str = ""
    shipper: str = ""  # name of the member that wrote the newest piece
    is_shipping: bool = False
    problem: str = ""  # why the last attempt failed
    verified_at: float = 0.0
    verification_problem: str = ""

    @classmethod
    def load(cls, run_path: Path) -> State:
        """The last report of this node's backup process; an empty one if there is none."""
        with suppress(OSError, ValueError, TypeError):
            return cls(**json.loads((run_path / BACKUP_STATE_FILE).read_bytes()))
        return cls()

    def save(self, run_path: Path) -> None:
        with suppress(OSError):  # the age then grows, which raises the alert
            draft = (run_path / BACKUP_STATE_FILE).with_suffix(".draft")
            draft.write_text(json.dumps(asdict(self)))
            draft.replace(run_path / BACKUP_STATE_FILE)

    def age_s(self, run_path: Path, now: float) -> float:
        """Seconds of changes that the backup may lack; since the node's start if no backup is known."""
        with suppress(OSError):
            return max(0.0, now - (self.covered_at or (run_path / RENDERED_FILE).stat().st_mtime))
        return now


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
