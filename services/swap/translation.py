"""Translates an entry of etcd's log into one of Quorate's, with the same index and term. Pure.

The result depends on the entry alone, and is a stored format: members translate the same entry at different times and
with different releases, and Raft takes the results for equal.
"""

from __future__ import annotations

import re
from typing import Any, Final

from google.protobuf.message import DecodeError

from quorate.consensus.members.membership import json_object, pack_attributes
from quorate.consensus.raft.messages import Entry, EntryKind
from quorate.proto import rpc_pb2
from quorate.swap.etcd_log import NORMAL, EtcdEntry
from quorate.swap.refusal import BY_FILE, RUN_ETCD, SwapRefused
from quorate.wire.identity import Caller
from quorate.wire.messages import STORAGE_WORKER, Op, Origin, pack_chunk, pack_command
from quorate.wire.varints import all_fields, fields

# The fields of etcd's InternalRaftRequest.
_ID, _V2, _HEADER, _ATTRIBUTES = 1, 2, 100, 1301
_CHECKED: Final = {  # etcd checks the caller's rights when it applies these
    4: Op.PUT,
    5: Op.DELETE_RANGE,
    6: Op.TXN,
    9: Op.LEASE_REVOKE,
    1000: Op.AUTH_ENABLE,
    1011: Op.AUTH_DISABLE,
    1100: Op.USER_ADD,
    1101: Op.USER_DELETE,
    1103: Op.USER_CHANGE_PASSWORD,
    1104: Op.USER_GRANT_ROLE,
    1105: Op.USER_REVOKE_ROLE,
    1200: Op.ROLE_ADD,
    1201: Op.ROLE_DELETE,
    1203: Op.ROLE_GRANT_PERMISSION,
    1204: Op.ROLE_REVOKE_PERMISSION,
}
_UNCHECKED: Final = {7: Op.COMPACT, 8: Op.LEASE_INHERIT, 10: Op.ALARM}
_WITHOUT_EFFECT: Final = frozenset(
    {
        *(3, 1013, 1102, 1106, 1107, 1202),  # reads
        11,  # a checkpoint of leases: all leases begin with their whole TTL
        1012,  # a login: tokens are not kept
        *(1300, 1302),  # etcd's cluster version and its downgrade
    }
)
_WITH_PASSWORD: Final[dict[int, Any]] = {
    Op.USER_ADD: rpc_pb2.AuthUserAddRequest,
    Op.USER_CHANGE_PASSWORD: rpc_pb2.AuthUserChangePasswordRequest,
}

_V2_READS: Final = (b"QGET", b"SYNC")  # SYNC expires keys, and the store has none
_V2_VERSION: Final = b"/0/version"
_V2_ATTRIBUTES: Final = re.compile(rb"/0/members/([0-9a-f]{1,16})/attributes")
V2_KEYS: Final = ("it has keys of the v2 API, which are not converted", f"{BY_FILE}, and copy those keys by hand")

_NOBODY_WAITS: Final = Origin(0, 0, 0)
_OF_THE_NODE: Final = Origin(0, 0, STORAGE_WORKER)  # storage checks no rights for this worker


def translate(entry: EtcdEntry) -> Entry:
    """Raises SwapRefused for an entry without an exact counterpart."""
    if entry.type != NORMAL:
        raise SwapRefused(f"a change of members is pending in log entry {entry.index}", RUN_ETCD)
    try:
        kind, payload = _content(fields(entry.data))
    except (ValueError, LookupError, TypeError, AttributeError, DecodeError) as error:
        raise SwapRefused(f"log entry {entry.index} is of an unknown kind", RUN_ETCD) from error
    return Entry(entry.index, entry.term, kind, payload)


def _content(request: dict[int, Any]) -> tuple[EntryKind, bytes]:
    if not request:
        return EntryKind.NOOP, b""
    if _V2 in request:
        return _v2_content(request)
    (number,) = request.keys() - {_ID, _HEADER}
    body = request[number]
    if number in _WITHOUT_EFFECT:
        return EntryKind.NOOP, b""
    if number == _ATTRIBUTES:
        member = fields(body)
        attributes = member.get(2, b"")
        urls = [url.decode() for tag, url in all_fields(attributes) if tag == 2]
        return EntryKind.ATTR, pack_attributes(int(member[1]), fields(attributes).get(1, b"").decode(), urls)
    if number in _UNCHECKED:
        return EntryKind.BATCH, pack_chunk(_OF_THE_NODE, 0, [pack_command(_UNCHECKED[number], body)])
    op = _CHECKED[number]
    if op in _WITH_PASSWORD and _WITH_PASSWORD[op].FromString(body).password:
        raise ValueError("etcd 3.4 hashes a password when it applies the entry, with a random salt")
    return EntryKind.BATCH, pack_chunk(_NOBODY_WAITS, 0, [pack_command(op, body, _identity(request))])


def _identity(request: dict[int, Any]) -> bytes:
    header = fields(request.get(_HEADER, b""))
    name, auth_revision = header.get(2, b""), header.get(3, 0)
    if len(name) >> 15 or auth_revision >> 64:
        raise ValueError("no caller")
    return Caller(name.decode(), auth_revision).pack() if name else b""


def _v2_content(request: dict[int, Any]) -> tuple[EntryKind, bytes]:
    """A request of id (1), method (2), path (3) and value (4). etcd 3.5 publishes members and versions this way."""
    method, path = request[_V2], request.get(3, b"")
    if method in _V2_READS or (method, path) == (b"PUT", _V2_VERSION):
        return EntryKind.NOOP, b""
    if method == b"PUT" and (member := _V2_ATTRIBUTES.fullmatch(path)):
        found = json_object(request[4])
        return EntryKind.ATTR, pack_attributes(int(member[1], 16), found.get("name", ""), found.get("clientURLs") or [])
    raise SwapRefused(*V2_KEYS)
