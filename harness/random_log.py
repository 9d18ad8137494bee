"""Seeded random log entries with every command, from users, deleted users and names that never were users."""

from __future__ import annotations

import random
from collections.abc import Callable
from struct import pack
from typing import Final

from google.protobuf.message import Message

from quorate.proto import auth_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.storage.machine.apply import CHECKPOINT, EXPIRE
from quorate.storage.machine.corruption import REPORT
from quorate.wire import v2
from quorate.wire.identity import UNCHECKED, Caller, TokenGrant
from quorate.wire.messages import STORAGE_WORKER, Op, Origin, pack_chunk, pack_command, stamp

Forms = Callable[[int, bytes], tuple[bytes, ...]]  # the identities of the commands that a caller's request becomes

USERS: Final = ("root", "alice", "bob")
ROLES: Final = ("root", "readers", "writers")
KEYS: Final = (b"a", b"b", b"c", b"d" * 200)
LEASES: Final = (1, 2, 3, 4)
NEWEST: Final = 1 << 40  # an auth revision that is never outdated
OF_STORAGE: Final = frozenset({Op.LEASE_EXPIRE, Op.LEASE_CHECKPOINT, Op.CORRUPT_CHECK, Op.CORRUPT_REPORT})
OFTEN: Final = (Op.PUT, Op.TXN, Op.LEASE_GRANT, Op.LEASE_KEEP_ALIVE, Op.LEASE_REVOKE, Op.AUTH_ENABLE, Op.USER_ADD)


class RandomLog:
    """`level` is that of the cluster (`wire.levels`). `bodies` has a generator for each command of that level."""

    def __init__(self, seed: int, level: int, forms: Forms) -> None:
        self._rng = rng = random.Random(seed)
        self._level = level
        self._forms = forms
        self._index = 0
        one = rng.choice
        self.bodies: dict[Op, Callable[[], Message | bytes]] = {
            Op.PUT: self._put,
            Op.DELETE_RANGE: self._delete,
            Op.TXN: self._txn,
            Op.COMPACT: lambda: rpc.CompactionRequest(revision=rng.randrange(self._index // 10 + 1)),
            Op.LEASE_GRANT: lambda: rpc.LeaseGrantRequest(ID=one(LEASES), TTL=one((0, 5, 600))),
            Op.LEASE_REVOKE: lambda: rpc.LeaseRevokeRequest(ID=one(LEASES)),
            Op.LEASE_KEEP_ALIVE: lambda: rpc.LeaseKeepAliveRequest(ID=one(LEASES)),
            Op.LEASE_RENEW: lambda: pack("<qq", one(LEASES), one(LEASES)),
            Op.LEASE_EXPIRE: lambda: EXPIRE.pack(one(LEASES), self._recent()),
            Op.LEASE_CHECKPOINT: lambda: CHECKPOINT.pack(one(LEASES), self._recent(), 3),
            Op.CORRUPT_CHECK: bytes,
            Op.CORRUPT_REPORT: lambda: REPORT.pack(self._recent(), 1, 7),
            Op.ALARM: self._alarm,
            Op.AUTHENTICATE: lambda: TokenGrant(one(USERS), "abc", rng.randrange(30)).pack(),
            Op.AUTH_ENABLE: bytes,
            Op.AUTH_DISABLE: bytes,
            Op.USER_ADD: lambda: rpc.AuthUserAddRequest(name=one(USERS), hashedPassword=one(("eA==", "eA==", "?"))),
            Op.USER_DELETE: lambda: rpc.AuthUserDeleteRequest(name=one(USERS)),
            Op.USER_CHANGE_PASSWORD: lambda: rpc.AuthUserChangePasswordRequest(name=one(USERS), hashedPassword="eQ=="),
            Op.USER_GRANT_ROLE: lambda: rpc.AuthUserGrantRoleRequest(user=one(USERS), role=one(ROLES)),
            Op.USER_REVOKE_ROLE: lambda: rpc.AuthUserRevokeRoleRequest(name=one(USERS), role=one(ROLES)),
            Op.ROLE_ADD: lambda: rpc.AuthRoleAddRequest(name=one(ROLES)),
            Op.ROLE_DELETE: lambda: rpc.AuthRoleDeleteRequest(role=one(ROLES)),
            Op.ROLE_GRANT_PERMISSION: self._permission,
            Op.ROLE_REVOKE_PERMISSION: lambda: rpc.AuthRoleRevokePermissionRequest(role=one(ROLES), key=one(KEYS)),
        }
        if level:
            self.bodies[Op.V2] = self._v2

    def entries(self, count: int) -> list[bytes]:
        """The payloads of the first entries. They begin with the user root, so that auth can be enabled."""
        role = rpc.AuthUserGrantRoleRequest(user="root", role="root")
        root = [
            pack_command(Op.USER_ADD, rpc.AuthUserAddRequest(name="root").SerializeToString()),
            pack_command(Op.USER_GRANT_ROLE, role.SerializeToString()),
        ]
        self._index = 1
        return [pack_chunk(Origin(1, 7, 0), 1, root), *(self._entry() for _ in range(count - 1))]

    def _entry(self) -> bytes:
        self._index += 1
        rng = self._rng
        payload = b""
        for _ in range(rng.randint(1, 3)):
            op = rng.choice([*self.bodies, *OFTEN * 3])
            made = self.bodies[op]()
            body = made if isinstance(made, bytes) else made.SerializeToString()
            body = body[:-1] if rng.random() < 0.02 else body
            if op in OF_STORAGE:
                payload += pack_chunk(Origin(1, 7, STORAGE_WORKER), self._index, [pack_command(op, body)])
                continue
            commands = [pack_command(op, body, identity) for identity in self._forms(op, self._identity())]
            if self._level:
                commands[0] = stamp(self._index) + commands[0]
            payload += pack_chunk(Origin(1, 7, 0), self._index, commands)
        return payload

    def _identity(self) -> bytes:
        rng = self._rng
        caller = Caller(rng.choice((*USERS, "root", "stranger")), rng.choice((NEWEST, NEWEST, NEWEST, 1)))
        return rng.choice((b"", UNCHECKED, *[caller.pack()] * 10))

    def _recent(self) -> int:
        return max(0, self._index - self._rng.randrange(12))

    def _end(self) -> bytes:
        return self._rng.choice((b"", b"", b"c", b"\0"))

    def _put(self) -> rpc.PutRequest:
        rng = self._rng
        prev_kv, ignore_value, ignore_lease = (rng.random() < 0.1 for _ in range(3))
        return rpc.PutRequest(
            key=rng.choice(KEYS),
            value=rng.randbytes(rng.choice((0, 1, 127, 128, 300))),
            lease=rng.choice((0, 0, *LEASES)),
            prev_kv=prev_kv,
            ignore_value=ignore_value,
            ignore_lease=ignore_lease,
        )

    def _delete(self) -> rpc.DeleteRangeRequest:
        return rpc.DeleteRangeRequest(key=self._rng.choice(KEYS), range_end=self._end())

    def _txn(self) -> rpc.TxnRequest:
        rng = self._rng
        compare = rpc.Compare(key=rng.choice(KEYS), result=rpc.Compare.GREATER, version=rng.randrange(3))
        return rpc.TxnRequest(compare=[compare], success=[self._operation()], failure=[self._operation()])

    def _operation(self) -> rpc.RequestOp:
        match self._rng.randrange(6):
            case 0:
                return rpc.RequestOp(request_txn=self._txn())
            case 1:
                return rpc.RequestOp(request_delete_range=self._delete())
            case 2:
                return rpc.RequestOp(request_range=rpc.RangeRequest(key=b"a", revision=self._recent() // 5))
            case _:
                return rpc.RequestOp(request_put=self._put())

    def _alarm(self) -> rpc.AlarmRequest:
        actions = (rpc.AlarmRequest.GET, rpc.AlarmRequest.ACTIVATE, *[rpc.AlarmRequest.DEACTIVATE] * 10)
        kind = self._rng.choice((rpc.NOSPACE, rpc.CORRUPT))
        return rpc.AlarmRequest(action=self._rng.choice(actions), memberID=1, alarm=kind)

    def _permission(self) -> rpc.AuthRoleGrantPermissionRequest:
        rng = self._rng
        kind = rng.choice((auth_pb2.Permission.READ, auth_pb2.Permission.WRITE, auth_pb2.Permission.READWRITE))
        granted = auth_pb2.Permission(permType=kind, key=rng.choice(KEYS), range_end=self._end())
        return rpc.AuthRoleGrantPermissionRequest(name=rng.choice(ROLES), perm=granted)

    def _v2(self) -> bytes:
        rng = self._rng
        method = rng.choice((v2.V2Method.PUT, v2.V2Method.POST, v2.V2Method.DELETE, v2.V2Method.SYNC))
        path = rng.choice((b"/1/a", b"/1/a/b", b"/1/c"))
        return v2.V2Request(method, path, b"v", ttl=rng.choice((None, 20)), time_ns=self._index * 10**9).pack()
