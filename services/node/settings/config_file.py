"""`--config-file`: YAML or JSON, each value read as the kind of its setting.

etcd reads the file with go-yaml, which keeps `2024-05-01` as text and accepts tabs as separators. Beyond that, a value
is accepted if only one meaning is possible: `name: no` is a name, `40s` a duration, and `log-outputs: stderr` a list of
one. So a value means the same in the file and in a flag, and members started in either way can form one cluster.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, ClassVar, Final

import yaml

from quorate.node import text_files
from quorate.node.settings import flags, go_values
from quorate.node.settings.collected import CollectedSettings
from quorate.node.settings.config import DURATION, URLS, WORDS
from quorate.node.settings.flags import FLAGS
from quorate.node.settings.spelling import meant
from quorate.node.settings.validation import Invalid

_TAG: Final = "tag:yaml.org,2002:"
_NS_IN_MS: Final = 1_000_000


_Base: Any = yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader  # libyaml accepts tabs as go-yaml does


class _Loader(_Base):  # type: ignore[misc]  # one of two classes
    """Load every scalar as its text in the file; only an empty value becomes None."""

    yaml_implicit_resolvers: ClassVar[dict[str, Any]] = {}
    yaml_constructors: ClassVar[dict[str | None, Any]] = {
        f"{_TAG}null": yaml.SafeLoader.construct_yaml_null,
        f"{_TAG}map": yaml.SafeLoader.construct_yaml_map,
        f"{_TAG}seq": yaml.SafeLoader.construct_yaml_seq,
        None: lambda loader, node: loader.construct_scalar(node),
    }


_Loader.add_implicit_resolver(f"{_TAG}null", re.compile(r"(~|null|Null|NULL|)\Z"), ["~", "n", "N", ""])
_Loader.add_implicit_resolver(f"{_TAG}merge", re.compile(r"<<\Z"), ["<"])


_SECURITY_KEYS: Final = (
    "cert-file",
    "key-file",
    "client-cert-file",
    "client-key-file",
    "client-cert-auth",
    "trusted-ca-file",
    "auto-tls",
)
_SECTIONS: Final[dict[str, dict[tuple[str, ...], str]]] = {  # section -> key in it -> the equivalent flag
    "client-transport-security": {
        **{(key,): key for key in _SECURITY_KEYS},
        ("crl-file",): "client-crl-file",
        ("allowed-hostname",): "client-cert-allowed-hostname",
    },
    "peer-transport-security": {
        **{(key,): f"peer-{key}" for key in _SECURITY_KEYS},
        ("crl-file",): "peer-crl-file",
        ("allowed-cn",): "peer-cert-allowed-cn",
        ("allowed-hostname",): "peer-cert-allowed-hostname",
        ("skip-client-san-verification",): "peer-skip-client-san-verification",
    },
    "socket-options": {
        ("reuse-port",): "socket-reuse-port",
        ("reuse-address",): "socket-reuse-address",
    },
    "discovery-config": {
        ("token",): "discovery-token",
        ("client", "endpoints"): "discovery-endpoints",
        ("client", "dial-timeout"): "discovery-dial-timeout",
        ("client", "request-timeout"): "discovery-request-timeout",
        ("client", "keepalive-time"): "discovery-keepalive-time",
        ("client", "keepalive-timeout"): "discovery-keepalive-timeout",
        ("client", "secure", "cert"): "discovery-cert",
        ("client", "secure", "key"): "discovery-key",
        ("client", "secure", "cacert"): "discovery-cacert",
        ("client", "secure", "insecure-transport"): "discovery-insecure-transport",
        ("client", "secure", "insecure-skip-tls-verify"): "discovery-insecure-skip-tls-verify",
        ("client", "auth", "username"): "discovery-user",
        ("client", "auth", "password"): "discovery-password",
    },
}


def read(path: Path) -> CollectedSettings:
    """Read the settings of a file, with a note for each key that has no effect. Invalid names the key and the fix."""
    settings = CollectedSettings()
    given = {key.lower(): value for key, value in _document(path).items() if value is not None}
    given = {key: value for key, value in given.items() if not (flags.kind_of(key) == URLS and value in ("", []))}
    readers = {key: partial(_value, value, settings) for key, value in given.items() if key not in _SECTIONS}
    unknown = settings.add_all(given, readers)
    for section in _SECTIONS.keys() & given.keys():
        unknown += _add_section(section, given[section], settings)
    for key in unknown:
        similar = meant(key.removeprefix("etcd_"), [*FLAGS, *_SECTIONS])
        settings.note(
            "warn", "unknown key in the configuration file", key=key, **({"meant": similar} if similar else {})
        )
    return settings


def _document(path: Path) -> dict[str, Any]:
    text = ""
    try:
        text = text_files.decode(path.read_bytes())
        document = _parsed(text)
    except FileNotFoundError:
        raise Invalid(f"open {path}: no such file or directory") from None
    except OSError as error:
        raise Invalid(f"open {path}: {(error.strerror or str(error)).lower()}") from None
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        reason = " ".join(str(error).split())
        raise Invalid(f"error converting YAML to JSON: yaml: {reason}{_hint(text)}") from None
    if document is None:
        return {}
    if not isinstance(document, dict):
        raise Invalid(
            "error unmarshaling JSON: json: cannot unmarshal the document into a map of settings; "
            "write each on a line of its own, such as `name: infra1`"
        )
    return {str(key): value for key, value in document.items()}


def _parsed(text: str) -> Any:
    """Parse JSON by its own rules, because some of its escapes are invalid in YAML."""
    if text.lstrip().startswith("{"):
        with contextlib.suppress(ValueError):
            return _as_texts(json.loads(text, parse_int=str, parse_float=str, parse_constant=str))
    return next((one for one in yaml.load_all(text, _Loader) if one is not None), None)  # etcd reads the first only


def _as_texts(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _as_texts(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_as_texts(each) for each in value]
    return str(value).lower() if isinstance(value, bool) else value


def _hint(text: str) -> str:
    """Name characters that look like spaces, and marks of other formats. The parser's message does not."""
    for pattern, cure in (
        (r"^ *\t", "a tab; indent with spaces"),
        ("\u00a0", "a no-break space; type it anew"),
        (r"^\s*//", "a comment that does not begin with #"),
        (r"^\s*```", "a mark of Markdown; delete it"),
    ):
        if found := re.search(pattern, text, re.MULTILINE):
            return f" (line {text.count(chr(10), 0, found.start()) + 1} has {cure})"
    return ""


def _add_section(section: str, content: object, settings: CollectedSettings) -> list[str]:
    """Read the keys of a section; returns the unknown ones."""
    if not isinstance(content, dict):
        raise Invalid(f"invalid {section}: it has to be a map of settings")
    unknown = []
    for place, value in _leaves(content, _SECTIONS[section]):
        name = _SECTIONS[section].get(place)
        if name is None:
            unknown.append(f"{section}: {': '.join(place)}")
        elif value is not None:
            settings.values[FLAGS[name].attribute] = _value(value, settings, name)
    return unknown


def _leaves(
    content: dict[Any, Any], known: dict[tuple[str, ...], str], above: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], Any]]:
    for key, value in content.items():
        place = (*above, str(key).lower())
        if isinstance(value, dict) and place not in known:
            yield from _leaves(value, known, place)
        else:
            yield place, value


def _value(value: Any, settings: CollectedSettings, name: str) -> Any:
    """Convert a value of the file to the type of its setting."""
    kind = flags.kind_of(name)
    if isinstance(value, list) and kind == WORDS:
        return [flags.chosen(name, _word(name, each).strip()) for each in value]
    text = _one_text(name, value)
    try:
        return _milliseconds(name, text, settings) if kind == DURATION else flags.read_text(name, text)
    except ValueError as error:
        if kind == URLS:
            raise Invalid(f"unexpected error setting up {name}: {error}") from None
        raise Invalid(f'invalid value "{text}" for {name}: {str(error).removeprefix("parse error; ")}') from None


def _one_text(name: str, value: Any) -> str:
    """The text of a scalar, or a list or map joined to the comma list that a flag would have."""
    is_list = flags.kind_of(name) == URLS or name in ("initial-cluster", "feature-gates")
    if isinstance(value, list) and is_list:
        return ",".join(_word(name, each) for each in value)
    if isinstance(value, dict) and name in ("initial-cluster", "feature-gates"):
        pairs = (
            (key, each) for key, inner in value.items() for each in (inner if isinstance(inner, list) else [inner])
        )
        return ",".join(f"{key}={_word(name, each)}" for key, each in pairs)
    return _word(name, value)


def _word(name: str, value: Any) -> str:
    if isinstance(value, list | dict):
        form = "a list" if isinstance(value, list) else "a map"
        raise Invalid(f"invalid value for {name}: it has to be one value, not {form}")
    return value or ""


def _milliseconds(name: str, text: str, settings: CollectedSettings) -> int:
    try:
        nanoseconds = go_values.read_whole(text)
    except ValueError:
        found: int = flags.read_text(name, text)
        return found
    if 0 < nanoseconds < _NS_IN_MS:
        settings.note("warn", f"{name}: {text} means nanoseconds; write a unit, such as {text}s", key=name)
    return -(-nanoseconds // _NS_IN_MS)
