"""Users whose rights change: an administrator grants and revokes rights, guests use them, and strangers have none. The
rules are in `rights`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from google.protobuf.message import Message

from harness.checking.calls import Action, put
from harness.checking.client import UNAUTHORIZED, Client, FailedCall
from harness.checking.history import Fate, Kind
from harness.checking.rights import Grant, Visit
from quorate.proto import auth_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors

ROOT: Final = "root"
WORKER: Final = "worker"
GUEST: Final = "guest"
VISITED: Final = b"guest/"
NOBODYS: Final = b"nobody/"
CURRENT: Final = 0.7  # share of a guest's calls that use the latest right
# Errors that mean that an earlier attempt without an answer succeeded.
DONE_BEFORE: Final = (
    errors.USER_ALREADY_EXIST.text,
    errors.ROLE_ALREADY_EXIST.text,
    errors.PERMISSION_NOT_GRANTED.text,
    errors.ROLE_NOT_GRANTED.text,
    errors.ROLE_NOT_FOUND.text,
)


async def administer(client: Client, begins_s: float, phase_s: Callable[[], float], **password: Any) -> None:
    """Enable auth after a while, then grant one right after the other and revoke it again. Never returns.

    `phase_s` draws the time before each change. `password` is the field for it in the request that adds a user.
    """
    client.histories.grants.append(Grant(NOBODYS))
    await client.pause(begins_s)
    for name in (ROOT, WORKER, GUEST):
        await _until_done(client, rpc.AuthUserAddRequest(name=name, **password))
        await _until_done(client, rpc.AuthRoleAddRequest(name=name))
        if name == WORKER:
            await _until_done(client, _permission(name, b"\0", b"\0"))
        await _until_done(client, rpc.AuthUserGrantRoleRequest(user=name, role=name))
    await _until_done(client, rpc.AuthEnableRequest())
    client.histories.is_auth_enabled = True
    while True:
        await _grant_and_revoke(client, phase_s)


async def _grant_and_revoke(client: Client, phase_s: Callable[[], float]) -> None:
    grants = client.histories.grants
    prefix = VISITED + b"%d/" % len(grants)
    preparations, give, take = client.rng.choice(_ways(f"visitor {len(grants)}", prefix))
    for request in preparations:
        await _until_done(client, request)
    grants.append(Grant(prefix))
    await client.pause(phase_s())
    grants[-1] = grants[-1]._replace(give_invoked_ns=client.now_ns())
    is_settled = await _until_done(client, give)
    grants[-1] = grants[-1]._replace(given_ns=client.now_ns(), is_settled=is_settled)
    await client.pause(phase_s())
    grants[-1] = grants[-1]._replace(take_invoked_ns=client.now_ns())
    await _until_done(client, take)
    grants[-1] = grants[-1]._replace(taken_ns=client.now_ns())


def _ways(role: str, prefix: bytes) -> list[tuple[Sequence[Message], Message, Message]]:
    """The requests that prepare, grant and revoke a right: as a range of a role, as a role of a user, or as a role."""
    end = _end_of(prefix)
    new_role = (rpc.AuthRoleAddRequest(name=role), _permission(role, prefix, end))
    give_role = rpc.AuthUserGrantRoleRequest(user=GUEST, role=role)
    revoke_range = rpc.AuthRoleRevokePermissionRequest(role=GUEST, key=prefix, range_end=end)
    return [
        ((), _permission(GUEST, prefix, end), revoke_range),
        (new_role, give_role, rpc.AuthUserRevokeRoleRequest(name=GUEST, role=role)),
        (new_role, give_role, rpc.AuthRoleDeleteRequest(role=role)),
    ]


async def _until_done(client: Client, request: Message) -> bool:
    """Repeat the request until it succeeds. Returns whether the fate of every attempt is known."""
    is_settled = True
    while True:
        try:
            await client.call(request)
            return is_settled
        except FailedCall as failure:
            if failure.text in DONE_BEFORE and not is_settled:
                return False
            is_settled = is_settled and failure.fate is Fate.REFUSED
            await client.back_off(failure)


async def visit(client: Client, ways: Sequence[str], is_anonymous: bool) -> None:
    """Put or read where the guest has the right, where it may have had it, just outside, or where nobody has.

    A rejection that the rules judge is recorded. Any other failure is raised.
    """
    histories, rng = client.histories, client.rng
    if not histories.is_auth_enabled:
        return
    grant = histories.grants[-1] if rng.random() < CURRENT else rng.choice(histories.grants)
    prefix, way = NOBODYS if is_anonymous else grant.prefix, rng.choice(ways)
    request, actions = _attempt(way, prefix, prefix + b"%d" % rng.randrange(3), client.value())
    judged = NOBODYS if way in ("beyond", "too far") else prefix
    invoked, is_served = client.now_ns(), True
    try:
        await client.perform(request, *actions)
    except FailedCall as failure:
        if failure.text not in (UNAUTHORIZED if is_anonymous else (errors.PERMISSION_DENIED.text,)):
            raise
        is_served = False
    histories.visits.append(Visit(judged, way, invoked, client.now_ns(), is_served))


def _attempt(way: str, prefix: bytes, key: bytes, value: bytes) -> tuple[Message, list[Action]]:
    """The request of a visit, and its actions."""
    write = Action(Kind.PUT, _end_of(prefix) if way == "beyond" else key, value)
    txn = rpc.TxnRequest(success=[put(key, value)])
    match way:
        case "put" | "beyond":
            return write.request(), [write]
        case "txn":
            return txn, [write]
        case "nested":
            return rpc.TxnRequest(success=[rpc.RequestOp(request_txn=txn)]), [write]
        case "range":
            return rpc.RangeRequest(key=key), [Action(Kind.GET, key)]
        case _:
            return rpc.RangeRequest(key=prefix, range_end=_end_of(prefix) + b"\0"), []


def _permission(role: str, key: bytes, end: bytes) -> Message:
    both = auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=key, range_end=end)
    return rpc.AuthRoleGrantPermissionRequest(name=role, perm=both)


def _end_of(prefix: bytes) -> bytes:
    """The first key after all keys with this prefix."""
    return prefix[:-1] + b"0"
