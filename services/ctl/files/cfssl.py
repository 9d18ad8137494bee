"""Read requests and profiles in cfssl's JSON, so that files from existing guides work unchanged.

A request names a subject (`CN`, `hosts`, `names`, `key`). A profile in a signing configuration sets the validity and
the usages. As in Go, keys match in any letter case. A misspelled key is rejected: with `host` in place of `hosts` the
certificate would be valid for no host.
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Final, TypeVar

from pydantic import BaseModel, ConfigDict, ValidationError, model_validator

from quorate.node import text_files
from quorate.node.settings.go_values import duration_ns
from quorate.node.settings.spelling import meant
from quorate.node.tls.certificates import Purpose, Subject, check_host

CA_EXPIRY: Final = "43800h"  # cfssl's default


@dataclass(frozen=True, slots=True)
class SigningRequest:
    """A certificate signing request in cfssl's format."""

    subject: Subject
    expiry: timedelta  # of a CA


@dataclass(frozen=True, slots=True)
class Profile:
    """The validity and usages that a signing profile sets."""

    purpose: Purpose
    expiry: timedelta


class _Document(BaseModel):
    """One object of the JSON file."""

    model_config = ConfigDict(coerce_numbers_to_str=True)

    @model_validator(mode="before")
    @classmethod
    def _in_any_case(cls, content: object) -> object:
        if not isinstance(content, dict):
            return content
        known = {name.lower(): name for name in cls.model_fields}
        given = {str(key).lower(): value for key, value in content.items()}
        for key in given.keys() - known.keys():
            if similar := meant(key, known.keys() - given.keys()):
                raise ValueError(f"{key} is no field of cfssl's; {known[similar]} is meant")
        return {known[key]: value for key, value in given.items() if key in known}


class _Key(_Document):
    algo: str = "ecdsa"
    size: int = 256


class _Authority(_Document):
    pathlen: int = 0
    pathlenzero: bool = False
    expiry: str = ""
    backdate: str = ""


class _Name(_Document):
    C: str | None = None
    ST: str | None = None
    L: str | None = None
    O: str | None = None  # noqa: E741 - the attribute's name in X.500
    OU: str | None = None
    E: str | None = None
    SerialNumber: str | None = None
    OID: dict[str, str] | None = None


class _Request(_Document):
    CN: str = ""
    hosts: list[str] | None = None
    names: list[_Name] | None = None
    key: _Key | None = None
    ca: _Authority | None = None
    serialnumber: str = ""
    delegation_enabled: bool = False
    extensions: list[object] | None = None
    crl_url: str = ""


class _Constraint(_Document):
    is_ca: bool = False


class _Profile(_Document):
    usages: list[str] | None = None
    expiry: str = ""
    ca_constraint: _Constraint | None = None


class _Signing(_Document):
    default: _Profile | None = None
    profiles: dict[str, _Profile | None] | None = None


class _Configuration(_Document):
    signing: _Signing | None = None


D = TypeVar("D", bound=_Document)


def read_request(path: Path) -> SigningRequest:
    """Read a request from a file; ValueError names the invalid field."""
    found = _document(path, _Request)
    names = [pair for group in found.names or () for pair in _attributes(group)]
    if found.serialnumber:
        names.append(("SERIALNUMBER", found.serialnumber))
    key, authority = found.key or _Key(), found.ca or _Authority()
    subject = Subject(
        common_name=found.CN,
        hosts=tuple(_host(path, host.strip()) for host in found.hosts or () if host.strip()),
        names=tuple(names),
        algorithm=key.algo.strip().lower(),
        key_bits=key.size,
        path_length=authority.pathlen if authority.pathlen or authority.pathlenzero else None,
    )
    return SigningRequest(subject, _expiry(path, authority.expiry or CA_EXPIRY))


def _attributes(group: _Name) -> list[tuple[str, str]]:
    """The attributes of one group of names, in the usual order of X.500."""
    given = [(short, getattr(group, short)) for short in ("C", "ST", "L", "O", "OU", "E")]
    return [(short, value) for short, value in (*given, ("SERIALNUMBER", group.SerialNumber)) if value] + [
        *(group.OID or {}).items()
    ]


def _host(path: Path, host: str) -> str:
    """Check a host as cfssl does; it may also be a URI or a mail address."""
    if "://" in host or "@" in host:
        return host
    try:
        return check_host(host)
    except ValueError as error:
        raise ValueError(f"{path}: hosts: {error}") from None


def read_profile(path: Path, name: str) -> Profile:
    """Read a profile of a signing configuration, `default` for the default one; ValueError if it does not exist."""
    signing = _document(path, _Configuration).signing or _Signing()
    profiles = signing.profiles or {}
    if name not in profiles and name != "default":
        raise ValueError(f"{path} has no profile {name}: it has {', '.join(sorted(profiles)) or 'none'}")
    default = signing.default or _Profile()
    chosen = profiles.get(name) or default
    return Profile(_purpose(chosen), _expiry(path, chosen.expiry or default.expiry or "8760h"))


def _purpose(profile: _Profile) -> Purpose:
    if profile.ca_constraint and profile.ca_constraint.is_ca:
        return Purpose.CA
    usages = {"".join(usage.lower().split()) for usage in profile.usages or ()}
    serves, dials = "serverauth" in usages, "clientauth" in usages
    if serves and not dials:
        return Purpose.SERVER
    if dials and not serves:
        return Purpose.CLIENT
    return Purpose.PEER


def _expiry(path: Path, text: str) -> timedelta:
    try:
        return timedelta(microseconds=duration_ns(text) // 1000)
    except (ValueError, OverflowError):
        raise ValueError(f'{path}: expiry "{text}" is not a duration such as 8760h') from None


def _document(path: Path, kind: type[D]) -> D:
    try:
        content = json.loads(text_files.decode(path.read_bytes()))
    except (ValueError, RecursionError) as error:
        raise ValueError(f"{path} is not JSON: {error}") from None
    if not isinstance(content, dict):
        raise ValueError(f"{path} holds no JSON object")
    try:
        return kind.model_validate(content)
    except ValidationError as error:
        first = error.errors()[0]
        where = "".join(f"{part}." for part in first["loc"]).rstrip(".")
        what = first["msg"].removeprefix("Value error, ")
        raise ValueError(": ".join(filter(None, [str(path), where, what[:1].lower() + what[1:]]))) from None
