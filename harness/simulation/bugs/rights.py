"""Mistakes about users and permissions."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from harness.simulation.bugs.planting import RESTARTS, Bug, Patch, around, instead_of
from quorate.proto import rpc_pb2
from quorate.storage.auth import access, permissions, store
from quorate.storage.machine import apply, authorizer
from quorate.wire import messages

LATE = ("stop a process", "delay", "kill api", "slow links inside")


@Bug("etcd #14571's class", 0, nodes=3, users="simple")
@around(apply.Applier, "chunk")
def only_the_called_member_checks_rights(chunk_of: Any, self: Any, chunk: messages.Chunk) -> Any:
    """The other members apply the command without a check, and carry out what the first one rejected."""
    check = self.authorizer.check
    if chunk.origin.member_id != self.headers.member_id:
        self.authorizer.check = lambda _op, _identity, _body: None
    try:
        return chunk_of(self, chunk)
    finally:
        self.authorizer.check = check


@Bug("etcd #14571's class", 9, LATE, nodes=3, users="jwt")
@around(authorizer.Authorizer, "_known")
def a_caller_keeps_its_first_rights(known: Any, self: Any, identity: bytes) -> Any:
    """etcd #14571's class: a cached identity outlives a change of permissions."""
    self._epoch = self._auth.epoch
    return known(self, identity)


@Bug("stale caches", 0, LATE, nodes=3, users="simple")
def cached_rights_outlive_a_change(patch: Patch) -> None:
    """Storage checks against the permissions at the caller's last login, however old they are."""

    def check_keys(self: Any, caller: Any, write: bool, key: bytes, range_end: bytes = b"") -> None:
        if self.enabled and caller is not None and caller.name:
            kept = self.__dict__.setdefault("kept", {})
            if caller.name not in kept or caller.auth_revision >= self.revision:
                kept[caller.name] = self._rights_of(caller.name)
            caller = caller._replace(auth_revision=self.revision)
            self._rights[caller.name] = kept[caller.name]
        original(self, caller, write, key, range_end)

    original = store.AuthStore.check_keys
    patch.setattr(store.AuthStore, "check_keys", check_keys)
    patch.setattr(store.AuthStore, "rights_of", lambda self, caller: None)


@Bug("stale caches", 0, users="simple")
@instead_of(store.AuthStore, "_raise_revision")
def compiled_rights_are_never_dropped(self: Any) -> None:
    """Each member continues with the permissions that it compiled before the change, if it had any."""
    self.revision += 1
    self._save_state()


@Bug("CVE-2026-33343", 0, users="simple")
@around(access.Access, "check_txn")
def nested_operations_are_not_checked(check_txn: Any, self: Any, caller: Any, request: Any) -> None:
    """CVE-2026-33343."""
    flat = type(request)(compare=request.compare)
    for branch, is_checked in ((request.success, flat.success), (request.failure, flat.failure)):
        is_checked.extend(one for one in branch if not one.HasField("request_txn"))
    check_txn(self, caller, flat)


@Bug("off by one", 0, users="simple")
@around(permissions.IntervalSet, "covers")
def a_permission_includes_its_range_end(covers: Any, self: Any, key: bytes, range_end: bytes) -> Any:
    return covers(self, key, range_end) or (not range_end and key in self._ends)


@Bug("intervals", 0, users="jwt")
def only_the_start_of_a_range_is_checked(patch: Patch) -> None:
    covers = permissions.IntervalSet.covers
    patch.setattr(permissions.IntervalSet, "covers", lambda self, key, _range_end: covers(self, key, b""))


@Bug("etcd #14571's class", 0, RESTARTS, users="simple")
@around(store.AuthStore, "load")
def roles_do_not_survive_a_restart(load: Any, self: Any, rows: Iterable[Any], now_ms: int) -> None:
    """They are also missing from snapshots."""
    load(self, [row for row in rows if row.table != "role"], now_ms)


@Bug("etcd #14571", 0, RESTARTS, users="simple")
@around(store.AuthStore, "load")
def a_restart_disables_auth(load: Any, self: Any, rows: Iterable[Any], now_ms: int) -> None:
    """etcd #14571: a restarted member does not check callers."""
    load(self, rows, now_ms)
    self.enabled = False


@Bug("etcd #14571's class", 1, nodes=3, users="simple")
def members_enable_auth_at_different_entries(patch: Patch) -> None:
    """etcd #14571's class: some members begin to check callers one entry later than others."""
    change = apply.Applier._change_auth

    def _change_auth(self: Any, op: int, identity: bytes, body: bytes) -> bytes:
        answer = change(self, op, identity, body)
        if op == messages.Op.AUTH_ENABLE and self.headers.member_id % 2:
            self.auth.enabled = False
            self.late = self.index
        return answer

    chunk_of = apply.Applier.chunk

    def applied(self: Any, chunk: messages.Chunk) -> list[Any]:
        late = vars(self).get("late", 0)
        if late and self.index > late + 1:
            self.auth.enabled = True
            self.late = 0
        return chunk_of(self, chunk)

    patch.setattr(apply.Applier, "_change_auth", _change_auth)
    patch.setattr(apply.Applier, "chunk", applied)


@Bug("rights", 0, users="simple")
@instead_of(store.AuthStore, "_delete_role")
def a_deleted_role_keeps_its_users(self: Any, body: bytes) -> Any:
    """The role is reported as deleted, but its permissions still work."""
    self._raise_revision()
    return rpc_pb2.AuthRoleDeleteResponse()
