"""The keys in a file: an export, a map or list of keys and values, or an answer of /v1, etcdctl or Consul.

The whole file is checked before the caller gets anything, so that a fault in the last line changes no key.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from quorate.keyfiles import documents
from quorate.keyfiles.documents import BadFile, DocumentPart
from quorate.keyfiles.writing import FORMAT

SHOWN_BYTES: Final = 80  # of a key or a field's name in a message
OWN_FIELDS: Final = ("key", "key_base64", "value", "value_base64", "lease")
ETCD_FIELDS: Final = ("key", "value", "lease", "create_revision", "mod_revision", "version")
CONSUL_FIELDS: Final = ("key", "value", "flags", "namespace", "partition")
CONSUL_API_FIELDS: Final = ("lockindex", "createindex", "modifyindex", "session")
V1_FIELDS: Final = (*OWN_FIELDS, *ETCD_FIELDS[3:], "encoding", "time", "user", "cause", "understood")
OWN_HEAD: Final = ("format", "keys", "prefix", "prefix_base64", "revision", "count", "next", "understood")
ETCD_HEAD: Final = ("header", "kvs", "more", "count")
OTHER_ANSWERS: Final = (  # names at the top of a file that a failed or mistaken download leaves
    ({"error", "code", "message"}, "this is the answer to a failed request, not a file of keys: download it again"),
    ({"action", "node"}, "this is an answer of the v2 API: write its keys as a map of keys to values"),
)

_BASE64: Final = re.compile(rb"(?:[A-Za-z0-9+/]{4})*+(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
_WORD: Final = re.compile(r"(?=.*\w)(?:[A-Z]?[a-z0-9/]+|[A-Z0-9]+|.* .*)")  # base64 mixes the cases, without spaces
_NUMBER: Final = re.compile(r"[0-9]{1,19}")


class CannotPrune(Exception):
    """The file does not say which keys are to be deleted."""


class FileEntry(NamedTuple):
    """The value of a key in a file."""

    value: bytes
    line: int
    is_leased: bool = False  # where it was exported


@dataclass
class KeyFile:
    """The content of a file."""

    entries: dict[bytes, FileEntry] = field(default_factory=dict)
    prefix: bytes | None = None  # the file claims to have all keys below it
    revision: int = 0  # of the store when the file was made; 0 if it is unknown
    stated_revision: int = 0  # in its head; a different `revision` is an estimate from its keys
    is_partial: bool = False  # the file says that it lacks keys of its range
    warnings: list[str] = field(default_factory=list)  # sentences about readings that may be unintended
    flagged: int = 0  # number of keys with flags of Consul, for which there is no place
    unlabelled: list[bytes] = field(default_factory=list)  # keys of entries that do not say whether they are base64
    has_values: bool = False  # of etcdctl, which leaves out empty values
    size_bytes: int = 0  # of all keys and values as they were read; aliases of YAML can make it exceed the file's

    def add(self, key: bytes, entry: FileEntry) -> None:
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
            reason = "the file has only a part of its list: make it again without --limit, or make an export"
            raise CannotPrune(f"`{pruning}` needs all keys, but {reason}")
        if prune and self.prefix is None and not self.entries:
            raise CannotPrune(f"`{pruning}` would delete everything, because the file has no keys: make it again")
        if prune and self.prefix and not (prefix or b"").startswith(self.prefix):
            inner = shown(self.prefix)
            raise CannotPrune(
                f"`{pruning}` needs all keys, but the file has only those below {inner}: prune only there"
            )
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
    head: list[DocumentPart] = []
    for part in documents.parts(text, suffix):
        yield max(len(file.entries), len(head))
        if not part.is_item:
            head.append(part)
        elif part.name == "keys":
            _add_own(file, part)
        elif part.name == "kvs":
            _add_of_etcd(file, part)
        elif part.name is None:
            _add_any(file, part)
        else:
            raise BadFile(head[-1].line, "this list has no meaning: call it `keys`, or put the value in quotes")
    kinds = [(part.name, dict if part.inner else type(part.value)) for part in head]
    names = {name for name, _ in kinds if isinstance(name, str)}
    for marks, reason in OTHER_ANSWERS:
        if marks <= names and ("node", str) not in kinds:
            raise BadFile(head[0].line, reason)
    if ("keys", list) in kinds or any(part[1:3] == ("format", FORMAT) for part in head):
        _read_own_head(file, _named(head, OWN_HEAD), text)
    elif ("kvs", list) in kinds or any(_is_etcd_header(part) for part in head):
        _read_etcd_head(file, head)
    elif _is_one_entry(names):
        fields = {name: part.value for name, part in _named(head, V1_FIELDS).items()}
        _add_any(file, DocumentPart(head[0].line, None, fields))
        if "mod_revision" not in names:
            cure = "To import keys that are named like its fields, list them below `keys`"
            file.warnings.append(f"The file is read as one entry, whose field `key` names the key. {cure}.")
    elif kinds != [(None, list)]:
        for part in head:
            key = _joined(part)
            if isinstance(part.value, list | dict):
                raise BadFile(part.line, f"the value of {shown(key)} is a list or a map, not a text: put it in quotes")
            file.add(key, FileEntry(_bytes(part.line, "value", part.value), part.line))
            if part.inner and not file.warnings:
                file.warnings.append(f"Nested names are joined with /, as in {shown(key)}.")
            yield len(file.entries)
    _check_unlabelled(file)
    if file.flagged:
        file.warnings.append(f"Keys whose flags of Consul are dropped: {file.flagged}.")
    yield len(file.entries)


def shown(key: bytes) -> str:
    """A key for a message; in quotes unless it is one word of visible characters."""
    text = key[:SHOWN_BYTES].decode(errors="backslashreplace")
    return (text if text.isprintable() and text.split() == [text] else repr(text)) + (
        "..." if len(key) > SHOWN_BYTES else ""
    )


def _is_etcd_header(part: DocumentPart) -> bool:
    return part.name == "header" and (part.value == {} or part.inner in (("revision",), ("cluster_id",)))


def _is_one_entry(names: set[str]) -> bool:
    has_value = not names.isdisjoint(("value", "value_base64"))
    is_plain = has_value and names <= set(OWN_FIELDS)
    return not names.isdisjoint(("key", "key_base64")) and (is_plain or "mod_revision" in names)


def _joined(part: DocumentPart) -> bytes:
    """The key of a value in nested maps. A slash at the edge of a name is not doubled."""
    key, *inner = (_bytes(part.line, "key", name) for name in (part.name, *part.inner))
    for name in inner:
        key = key.removesuffix(b"/") + b"/" + name.removeprefix(b"/")
    return key


def _add_any(file: KeyFile, part: DocumentPart) -> None:
    """An entry outside `keys` and `kvs`. Its other fields show which program wrote it."""
    if isinstance(part.value, dict) and len(lower := {k.lower(): v for k, v in part.value.items()}) == len(part.value):
        part = part._replace(value=lower)
    names = part.value if isinstance(part.value, dict) else ()
    if "flags" in names:
        _add_of_consul(file, part)
    elif "mod_revision" in names and "encoding" not in names:
        _add_of_etcd(file, part)
    else:
        key = _add_own(file, part)
        if "value_base64" not in names and "encoding" not in names:
            file.unlabelled.append(key)


def _add_own(file: KeyFile, part: DocumentPart) -> bytes:
    """An entry of an export or of an answer of /v1. Returns its key."""
    is_answer = isinstance(part.value, dict) and "encoding" in part.value
    fields = _as_exported(part) if is_answer else _fields(part, OWN_FIELDS)
    key, value = _either(part.line, fields, "key"), _either(part.line, fields, "value")
    file.add(key, FileEntry(value, part.line, _is_set(fields, "lease")))
    file.revision = max(file.revision, _number(part.line, "mod_revision", fields.get("mod_revision")))
    return key


def _as_exported(part: DocumentPart) -> dict[str, Any]:
    """The fields of a pair of /v1, which repeats base64 in the plain field."""
    fields = {name: value for name, value in _fields(part, V1_FIELDS).items() if value is not None}
    if fields.get("encoding") not in ("text", "base64"):
        raise BadFile(part.line, "`encoding` has to be text or base64")
    if "value" not in fields and "value_base64" not in fields:
        raise BadFile(part.line, "the value is missing; was the list made with keys_only?")
    if fields["encoding"] == "base64":
        fields.setdefault("value_base64", fields.get("value"))
    for name in ("key", "value"):
        if fields.get(name) == fields.get(f"{name}_base64"):
            fields.pop(name, None)
    return fields


def _add_of_etcd(file: KeyFile, part: DocumentPart) -> None:
    fields = _fields(part, ETCD_FIELDS)
    key, value = _decoded(part.line, "key", fields.get("key")), _decoded(part.line, "value", fields.get("value", ""))
    if not file.warnings and _is_typed(fields.get("value"), value):  # a program may have stored just these bytes
        file.warnings.append(f"The value in line {part.line} looks like plain text, but is decoded as base64.")
    file.has_values |= "value" in fields
    file.add(key, FileEntry(value, part.line, _is_set(fields, "lease")))
    file.revision = max(file.revision, _number(part.line, "mod_revision", fields.get("mod_revision")))
    if part.name is None and "value" not in fields:  # without the head, `_read_etcd_head` does not check this
        raise BadFile(part.line, 'the value is missing; was it made with --keys-only? Write "" for an empty one')


def _add_of_consul(file: KeyFile, part: DocumentPart) -> None:
    fields = _fields(part, (*CONSUL_FIELDS, "value_base64", *CONSUL_API_FIELDS))
    if "value_base64" in fields:
        value = _either(part.line, fields, "value")
    elif _is_typed(fields.get("value"), value := _decoded(part.line, "value", fields.get("value") or "")):
        cure = "delete `flags` if it is text, or call it `value_base64`"
        raise BadFile(part.line, f"the value looks like plain text, but Consul's values are base64: {cure}")
    file.add(_bytes(part.line, "key", fields.get("key")), FileEntry(value, part.line, _is_set(fields, "session")))
    file.flagged += _is_set(fields, "flags")


def _is_text(data: bytes) -> bool:
    try:
        return "".join(data.decode().split()).isprintable()
    except UnicodeDecodeError:
        return False


def _is_typed(text: object, decoded: bytes) -> bool:
    """Whether a text such as `8080` or `prod` is base64 only by chance."""
    is_word = isinstance(text, str) and _WORD.fullmatch(text) is not None
    return is_word and not _is_text(decoded.replace(b"\0", b""))


def _check_unlabelled(file: KeyFile) -> None:
    """BadFile if a bare list reads as base64 too, as it does after jq has picked two fields of etcdctl or Consul."""
    entries = [file.entries[key] for key in file.unlabelled]
    if all(_BASE64.fullmatch(entry.value) for entry in entries):
        for value, line, _ in entries:
            if value and (value.endswith(b"=") or _is_text(documents.unbase64(value.decode()))):
                cure = "call it `value_base64`, or put the list below the name `keys` if it is text"
                raise BadFile(line, f"the value may be base64: {cure}")


def _read_own_head(file: KeyFile, head: dict[str, DocumentPart], text: str) -> None:
    if "format" in head and head["format"].value != FORMAT:
        raise BadFile(head["format"].line, f"this version reads only the format {FORMAT}")
    if prefixes := [head[name] for name in ("prefix", "prefix_base64") if name in head]:
        file.prefix = _either(prefixes[0].line, {part.name: part.value for part in prefixes}, "prefix")
    elif "format" in head:
        raise BadFile(text.rstrip().count("\n") + 1, "an export ends with its `prefix`; is the file cut off?")
    if "keys" not in head or head["keys"].value != []:
        raise BadFile((head.get("keys") or head["format"]).line, "`keys` has to be a list; write [] for none")
    if "revision" in head:
        file.revision = file.stated_revision = _number(head["revision"].line, "revision", head["revision"].value)
    if "format" in head and not file.revision:
        file.warnings.append("The export has lost its `revision`, so later changes of its keys are not noticed.")
    file.is_partial = _lacks_keys(file, head) or ("next" in head and head["next"].value is not None)


def _read_etcd_head(file: KeyFile, parts: list[DocumentPart]) -> None:
    head = _named([part for part in parts if part.name != "header"], ETCD_HEAD)
    for part in parts:
        if (part.name, *part.inner) == ("header", "revision"):
            # The header of `get --rev` has the revision of the store, and only the keys show their age.
            file.stated_revision = _number(part.line, "revision", part.value)
            file.revision = file.revision or file.stated_revision
    values = {name: part.value for name, part in head.items()}
    if _is_set(values, "count") and "kvs" not in head:
        raise BadFile(head["count"].line, "there is a count but no keys; was it made with --count-only?")
    if "kvs" in head and values["kvs"] != []:
        raise BadFile(head["kvs"].line, "`kvs` has to be a list")
    if file.entries and not file.has_values:
        reason = 'no key has a value; was it made with --keys-only? If all are empty, add "value": "" to one'
        raise BadFile(head["kvs"].line, reason)
    file.is_partial = _lacks_keys(file, head) or values.get("more") == "true"


def _lacks_keys(file: KeyFile, head: dict[str, DocumentPart]) -> bool:
    return "count" in head and _number(head["count"].line, "count", head["count"].value) > len(file.entries)


def _number(line: int, name: str, value: object) -> int:
    """0 for a missing field."""
    if value is None:
        return 0
    if not isinstance(value, str) or not _NUMBER.fullmatch(value):
        raise BadFile(line, f"`{name}` has to be a whole number; delete it if it is unknown")
    return int(value)


def _named(head: list[DocumentPart], known: tuple[str, ...]) -> dict[str, DocumentPart]:
    found: dict[str, DocumentPart] = {}
    for part in head:
        _check_name(part.line, part.name, known)
        if part.inner:
            raise BadFile(part.line, f"`{part.name}` cannot be a map; put a value in quotes")
        if found.setdefault(part.name, part) is not part:
            raise BadFile(part.line, f"`{part.name}` is in line {found[part.name].line} already")
    return found


def _fields(part: DocumentPart, known: tuple[str, ...]) -> dict[str, Any]:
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
