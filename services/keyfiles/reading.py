"""The keys in a file: an export, a map of keys to values, or the output of `etcdctl get -w json` or `consul kv export`.

The whole file is checked before the caller gets anything, so that a fault in the last line changes no key.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from quorate.keyfiles import documents
from quorate.keyfiles.documents import BadFile, Part
from quorate.keyfiles.writing import FORMAT

SHOWN_BYTES: Final = 80  # of a key or a field's name in a message
OWN_FIELDS: Final = ("key", "key_base64", "value", "value_base64", "lease")
ETCD_FIELDS: Final = ("key", "value", "lease", "create_revision", "mod_revision", "version")
CONSUL_FIELDS: Final = ("key", "value", "flags", "namespace", "partition")
OWN_HEAD: Final = ("format", "keys", "prefix", "prefix_base64", "revision")
ETCD_HEAD: Final = ("header", "kvs", "more", "count")


class CannotPrune(Exception):
    """The file does not say which keys are to be deleted."""


class Entry(NamedTuple):
    """The value of a key in a file."""

    value: bytes
    line: int
    is_leased: bool = False  # where it was exported


@dataclass
class KeyFile:
    """The content of a file."""

    entries: dict[bytes, Entry] = field(default_factory=dict)
    prefix: bytes | None = None  # the file claims to have all keys below it
    is_partial: bool = False  # the file says that it lacks keys of its range
    flagged: int = 0  # number of keys with flags of Consul, for which there is no place
    has_values: bool = False  # of etcdctl, which leaves out empty values
    size_bytes: int = 0  # of all keys and values as they were read; aliases of YAML can make it exceed the file's

    def add(self, key: bytes, entry: Entry) -> None:
        """BadFile if the key is empty or has another value already."""
        if not key:
            raise BadFile(entry.line, "the key is empty")
        self.size_bytes += len(key) + len(entry.value)
        earlier = self.entries.setdefault(key, entry)
        if earlier.value != entry.value:
            raise BadFile(entry.line, f"the key {shown(key)} has another value in line {earlier.line}")

    def scope(self, prefix: bytes | None, prune: bool, flag: str) -> bytes | None:
        """The prefix to prune, if any. BadFile for a key outside the prefix, CannotPrune if the file may lack keys.

        `flag` is the caller's spelling of an option, such as `--%s`.
        """
        pruning, naming = flag % "prune", flag % "prefix"
        if prune and prefix is None:
            if self.prefix is None:
                raise CannotPrune(f"`{pruning}` needs `{naming}`, because the file names none")
            prefix = self.prefix
        if prune and self.is_partial:
            raise CannotPrune(f"`{pruning}` needs all keys, but the file has `more`: make it again without --limit")
        if prefix:
            for key, entry in self.entries.items():
                if not key.startswith(prefix):
                    raise BadFile(entry.line, f"the key {shown(key)} is not below the prefix {shown(prefix)}")
        return prefix if prune else None


def read(text: str, suffix: str = "") -> KeyFile:
    """The keys of a document; BadFile. `suffix` is that of the file's name."""
    file = KeyFile()
    for _ in steps(file, text, suffix):
        pass
    return file


def steps(file: KeyFile, text: str, suffix: str = "") -> Iterator[int]:
    """Fill `file` as `read` does, and stop after each part, so that the caller can pause or give up.

    Yields the number of keys that the document has at least.
    """
    head: list[Part] = []
    for part in documents.parts(text, suffix):
        yield max(len(file.entries), len(head))
        if not part.is_item:
            head.append(part)
        elif part.name == "keys":
            _add_own(file, part)
        elif part.name == "kvs":
            _add_of_etcd(file, part)
        elif part.name is None:
            _add_of_consul(file, part)
        else:
            raise BadFile(head[-1].line, "this list has no meaning: call it `keys`, or put the value in quotes")
    kinds = [(part.name, type(part.value)) for part in head]
    if ("keys", list) in kinds or any(part[1:3] == ("format", FORMAT) for part in head):
        _read_own_head(file, _named(head, OWN_HEAD), text)
    elif ("kvs", list) in kinds or ("header", dict) in kinds:
        _read_etcd_head(file, _named(head, ETCD_HEAD))
    elif kinds != [(None, list)]:
        for part in head:
            file.add(_bytes(part.line, "key", part.name), Entry(_bytes(part.line, "value", part.value), part.line))
            yield len(file.entries)
    yield len(file.entries)


def shown(key: bytes) -> str:
    """A key for a message; in quotes unless it is one word of visible characters."""
    text = key[:SHOWN_BYTES].decode(errors="backslashreplace")
    return (text if text.isprintable() and text.split() == [text] else repr(text)) + (
        "..." if len(key) > SHOWN_BYTES else ""
    )


def _add_own(file: KeyFile, part: Part) -> None:
    fields = _fields(part, OWN_FIELDS)
    key, value = _either(part.line, fields, "key"), _either(part.line, fields, "value")
    file.add(key, Entry(value, part.line, _is_set(fields, "lease")))


def _add_of_etcd(file: KeyFile, part: Part) -> None:
    fields = _fields(part, ETCD_FIELDS)
    key, value = _decoded(part.line, "key", fields.get("key")), _decoded(part.line, "value", fields.get("value", ""))
    file.has_values |= "value" in fields
    file.add(key, Entry(value, part.line, _is_set(fields, "lease")))


def _add_of_consul(file: KeyFile, part: Part) -> None:
    if not isinstance(part.value, dict) or "flags" not in part.value:  # nothing else says that the value is base64
        raise BadFile(part.line, "this is no entry of `consul kv export`; put other lists below the name `keys`")
    fields = _fields(part, CONSUL_FIELDS)
    value = _decoded(part.line, "value", fields.get("value") or "")
    file.add(_bytes(part.line, "key", fields.get("key")), Entry(value, part.line))
    file.flagged += _is_set(fields, "flags")


def _read_own_head(file: KeyFile, head: dict[str, Part], text: str) -> None:
    if "format" in head and head["format"].value != FORMAT:
        raise BadFile(head["format"].line, f"this version reads only the format {FORMAT}")
    if prefixes := [head[name] for name in ("prefix", "prefix_base64") if name in head]:
        file.prefix = _either(prefixes[0].line, {part.name: part.value for part in prefixes}, "prefix")
    elif "format" in head:
        raise BadFile(text.rstrip().count("\n") + 1, "an export ends with its `prefix`; is the file cut off?")
    if "keys" not in head or head["keys"].value != []:
        raise BadFile(head.get("keys", head["format"]).line, "`keys` has to be a list; write [] for none")


def _read_etcd_head(file: KeyFile, head: dict[str, Part]) -> None:
    values = {name: part.value for name, part in head.items()}
    if _is_set(values, "count") and "kvs" not in head:
        raise BadFile(head["count"].line, "there is a count but no keys; was it made with --count-only?")
    if "kvs" in head and values["kvs"] != []:
        raise BadFile(head["kvs"].line, "`kvs` has to be a list")
    if file.entries and not file.has_values:
        reason = 'no key has a value; was it made with --keys-only? If all are empty, add "value": "" to one'
        raise BadFile(head["kvs"].line, reason)
    file.is_partial = values.get("more") == "true"


def _named(head: list[Part], known: tuple[str, ...]) -> dict[str, Part]:
    found: dict[str, Part] = {}
    for part in head:
        _check_name(part.line, part.name, known)
        if found.setdefault(part.name, part) is not part:
            raise BadFile(part.line, f"`{part.name}` is in line {found[part.name].line} already")
    return found


def _fields(part: Part, known: tuple[str, ...]) -> dict[str, Any]:
    if not isinstance(part.value, dict):
        raise BadFile(part.line, "an entry has to be a map with `key` and `value`")
    for name in part.value:
        _check_name(part.line, name, known)
    return part.value


def _check_name(line: int, name: object, known: tuple[str, ...]) -> None:
    if name not in known:
        raise BadFile(line, f"unknown field {str(name)[:SHOWN_BYTES]!r}; there are {', '.join(known)}")


def _is_set(fields: dict[str, Any], name: str) -> bool:
    return fields.get(name) not in (None, "", "0")


def _either(line: int, fields: dict[str, Any], name: str) -> bytes:
    """The bytes of a field that is given as text or in base64."""
    encoded = f"{name}_base64"
    if encoded not in fields:
        return _bytes(line, name, fields.get(name))
    if name in fields:
        raise BadFile(line, f"`{name}` and `{encoded}` exclude each other")
    return _decoded(line, encoded, fields[encoded])


def _decoded(line: int, name: str, value: object) -> bytes:
    try:
        return documents.unbase64(_bytes(line, name, value).decode())
    except ValueError:
        raise BadFile(line, f"the {name} is no base64") from None


def _bytes(line: int, name: str, value: object) -> bytes:
    match value:
        case str():
            try:
                return value.encode()
            except UnicodeEncodeError:
                raise BadFile(line, f"the {name} has half a character; use {name}_base64 for other bytes") from None
        case bytes():
            return value
        case None:
            hint = "" if name == "key" else '; write "" for an empty one, and put null or a text with # in quotes'
            raise BadFile(line, f"the {name} is missing{hint}")
        case _:
            raise BadFile(line, f"the {name} is a list or a map, not a text: put it in quotes")
