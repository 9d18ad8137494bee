"""Users whose rights change: an administrator grants and revokes rights, guests use them, and strangers have none. The
rules are in `checking.rights`.
"""

from __future__ import annotations

import base64
from collections.abc import Generator
from typing import TYPE_CHECKING, Final

from google.protobuf.message import Message

from harness.checking.history import Fate, Kind, Operation
from harness.checking.rights import NEVER, Grant, Visit
from harness.simulation.whole.clients.callers import Client, Histories
from harness.simulation.whole.clients.users import (
    GUEST,
    PASSWORD,
    ROOT,
    TOKEN_TROUBLE,
    UNAUTHORIZED,
    WORKER,
    Anonymous,
    User,
)
from harness.simulation.whole.system.world import MS, SECOND
from quorate.proto import auth_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.messages import Op

if TYPE_CHECKING:
    from harness.simulation.whole.cluster import SimCluster
    from harness.simulation.whole.plan import Visitor

VISITED: Final = b"guest/"
NOBODYS: Final = b"nobody/"
CURRENT: Final = 0.7  # share of a guest's calls that use the latest right
# Errors that mean that an earlier attempt without an answer succeeded.
DONE_BEFORE: Final = frozenset(
    (
        errors.USER_ALREADY_EXIST, errors.ROLE_ALREADY_EXIST, errors.PERMISSION_NOT_GRANTED,
        errors.ROLE_NOT_GRANTED, errors.ROLE_NOT_FOUND,
    )
)  # fmt: skip

Ask = tuple[Op, Message]
Script = Generator[Ask | int, EtcdError | None, None]


def permission(role: str, key: bytes, end: bytes) -> Ask:
    both = auth_pb2.Permission(permType=auth_pb2.Permission.READWRITE, key=key, range_end=end)
    return Op.ROLE_GRANT_PERMISSION, rpc.AuthRoleGrantPermissionRequest(name=role, perm=both)


def end_of(prefix: bytes) -> bytes:
    """The first key after all keys with this prefix."""
    return prefix[:-1] + b"0"


class Administrator(Client):
    """Enables auth after a while, then grants one right after the other and revokes it again."""

    def __init__(self, cluster: SimCluster, visitor: Visitor, histories: Histories) -> None:
        super().__init__(cluster, visitor, histories)
        self.user = User(ROOT, self.rng, has_certificate=self.rng.random() < 0.3)
        self._begins = self.rng.choice((0, 0, 1, 3)) * self._phase()
        self._script = self._live()

    def begin(self) -> None:
        self._go(next(self._script))

    def _phase(self) -> int:
        return int(self.rng.uniform(0.1, 1.0) * SECOND * self.cluster.plan.pace)

    def _go(self, step: Ask | int) -> None:
        if isinstance(step, int):
            self.world.after(step, self._answered, None)
        else:
            self._ask(step)

    def _ask(self, step: Ask) -> None:
        if self.is_over:
            return
        if not self.node.api.is_open:
            self.move()
            self.world.after(20 * MS, self._ask, step)
            return
        self.call(step[0], step[1].SerializeToString(), lambda error, _body: self._answered(error))

    def _answered(self, error: EtcdError | None) -> None:
        if not self.is_over:
            self._go(self._script.send(error))

    def _live(self) -> Script:
        yield self._begins
        password = base64.b64encode(PASSWORD).decode()
        for name in (ROOT, WORKER, GUEST):
            yield from self._until_done((Op.USER_ADD, rpc.AuthUserAddRequest(name=name, hashedPassword=password)))
            yield from self._until_done((Op.ROLE_ADD, rpc.AuthRoleAddRequest(name=name)))
            if name == WORKER:
                yield from self._until_done(permission(name, b"\0", b"\0"))
            yield from self._until_done((Op.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user=name, role=name)))
        yield from self._until_done((Op.AUTH_ENABLE, rpc.AuthEnableRequest()))
        self.histories.users_since = self.world.now
        while True:
            yield from self._grant_and_revoke(len(self.histories.grants))

    def _grant_and_revoke(self, number: int) -> Script:
        prefix = VISITED + b"%d/" % number
        before, give, take = self._way(number, prefix)
        for step in before:
            yield from self._until_done(step)
        self.histories.grants.append(Grant(prefix))
        yield self._phase()
        self._note(give_invoked_ns=self.world.now)
        is_settled = yield from self._until_done(give)
        self._note(is_settled=is_settled, given_ns=self.world.now)
        yield self._phase()
        self._note(take_invoked_ns=self.world.now)
        yield from self._until_done(take)
        self._note(taken_ns=self.world.now)

    def _way(self, number: int, prefix: bytes) -> tuple[tuple[Ask, ...], Ask, Ask]:
        """The requests that prepare, grant and revoke this right."""
        role, end = f"visitor {number}", end_of(prefix)
        laid_out: tuple[Ask, ...] = (Op.ROLE_ADD, rpc.AuthRoleAddRequest(name=role)), permission(role, prefix, end)
        given: Ask = Op.USER_GRANT_ROLE, rpc.AuthUserGrantRoleRequest(user=GUEST, role=role)
        match self.rng.randrange(3):
            case 0:
                revoke = rpc.AuthRoleRevokePermissionRequest(role=GUEST, key=prefix, range_end=end)
                return (), permission(GUEST, prefix, end), (Op.ROLE_REVOKE_PERMISSION, revoke)
            case 1:
                return laid_out, given, (Op.USER_REVOKE_ROLE, rpc.AuthUserRevokeRoleRequest(name=GUEST, role=role))
            case _:
                return laid_out, given, (Op.ROLE_DELETE, rpc.AuthRoleDeleteRequest(role=role))

    def _note(self, **changed: int | bool) -> None:
        grants = self.histories.grants
        grants[-1] = grants[-1]._replace(**changed)  # type: ignore[arg-type]

    def _until_done(self, step: Ask) -> Generator[Ask | int, EtcdError | None, bool]:
        """Repeat the request until it succeeds. Returns whether the fate of every attempt is known."""
        is_settled = True
        while True:
            error = yield step
            if error is None or (error in DONE_BEFORE and not is_settled):
                return is_settled
            is_settled = is_settled and error in (*TOKEN_TROUBLE, errors.TOO_MANY_REQUESTS)
            yield 50 * MS


class Guest(Client):
    """Puts and reads where it has the right, where it may have had it, just outside, and where nobody has."""

    def __init__(self, cluster: SimCluster, visitor: Visitor, histories: Histories) -> None:
        super().__init__(cluster, visitor, histories)
        self.user = self._who()

    def _who(self) -> User:
        return User(GUEST, self.rng, has_certificate=self.rng.random() < 0.3)

    def act(self) -> None:
        if self.histories.users_since == NEVER:
            self._next()
            return
        grants = self.histories.grants
        prefix = (grants[-1] if self.rng.random() < CURRENT else self.rng.choice(grants)).prefix
        if isinstance(self.user, Anonymous):
            prefix = NOBODYS
        self._visit(prefix)

    def _visit(self, prefix: bytes) -> None:
        way = self.rng.choice(("put", "put", "range", "txn", "nested", "beyond", "too far"))
        key, value = prefix + b"%d" % self.rng.randrange(3), self.value()
        if way == "beyond":
            key = end_of(prefix)
        put = rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value))
        op, request, lane = Op.TXN, rpc.TxnRequest(success=[put]).SerializeToString(), "writes"
        if way == "nested":
            inner = rpc.RequestOp(request_txn=rpc.TxnRequest(success=[put]))
            request = rpc.TxnRequest(success=[inner]).SerializeToString()
        elif way in ("put", "beyond"):
            op, request = Op.PUT, put.request_put.SerializeToString()
        elif way == "range":
            op, request, lane = Op.RANGE, rpc.RangeRequest(key=key).SerializeToString(), "reads"
        elif way == "too far":
            wide = rpc.RangeRequest(key=prefix, range_end=end_of(prefix) + b"\0")
            op, request, lane = Op.RANGE, wide.SerializeToString(), "reads"
        judged = NOBODYS if way in ("beyond", "too far") else prefix
        connection, invoked = self.connection, self.world.now

        def answered(error: EtcdError | None, body: bytes) -> None:
            returned = self.world.now
            fate = Fate.DONE if error is None else Fate.REFUSED if error in UNAUTHORIZED else Fate.UNKNOWN
            is_right = error == errors.PERMISSION_DENIED or isinstance(self.user, Anonymous)
            if error is None or (fate is Fate.REFUSED and is_right):
                self.histories.visits.append(Visit(judged, way, invoked, returned, error is None))
            at = (invoked, returned, fate)
            if lane == "writes":
                answer = (rpc.PutResponse if op is Op.PUT else rpc.TxnResponse).FromString(body)
                done = Operation(connection, Kind.PUT, key, value, 0, *at, answer.header.revision)
                self.histories.operations.append(done)
            elif fate is Fate.DONE and way == "range":
                found = rpc.RangeResponse.FromString(body)
                seen = (found.kvs[0].value, found.kvs[0].mod_revision) if found.kvs else (None, 0)
                read = Operation(connection, Kind.GET, key, b"", 0, *at, found.header.revision, False, *seen)
                self.histories.operations.append(read)
            self._next()

        self.call(op, request, answered, lane)


class Outsider(Guest):
    """An unknown caller without a token, or with an invented one."""

    def _who(self) -> User:
        return Anonymous(self.rng, self.rng.choice(("", "abcdefghabcdefgh.7", "not a token")))
