"""Mistakes about users and permissions, planted like those in `bank`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest

from quorate.proto import rpc_pb2
from quorate.storage.auth import access, permissions, store
from quorate.storage.machine import apply, authorizer
from quorate.wire import messages

Patch = pytest.MonkeyPatch


def only_the_called_member_checks_rights(patch: Patch) -> None:
    """The other members apply the command without a check, and carry out what the first one rejected."""
    chunk_of = apply.Applier.chunk

    def applied(self: Any, chunk: messages.Chunk) -> list[Any]:
        check = self.authorizer.check
        if chunk.origin.member_id != self.headers.member_id:
            self.authorizer.check = lambda _op, _identity, _body: None
        try:
            return chunk_of(self, chunk)
        finally:
            self.authorizer.check = check

    patch.setattr(apply.Applier, "chunk", applied)


def a_caller_keeps_its_first_rights(patch: Patch) -> None:
    """etcd #14571's class: a cached identity outlives a change of permissions."""
    known = authorizer.Authorizer._known

    def _known(self: Any, identity: bytes) -> Any:
        self._epoch = self._auth.epoch
        return known(self, identity)

    patch.setattr(authorizer.Authorizer, "_known", _known)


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


def compiled_rights_are_never_dropped(patch: Patch) -> None:
    """Each member continues with the permissions that it compiled before the change, if it had any."""

    def _raise_revision(self: Any) -> None:
        self.revision += 1
        self._save_state()

    patch.setattr(store.AuthStore, "_raise_revision", _raise_revision)


def nested_operations_are_not_checked(patch: Patch) -> None:
    """CVE-2026-33343."""
    check_txn = access.Access.check_txn

    def checked(self: Any, caller: Any, request: Any) -> None:
        flat = type(request)(compare=request.compare)
        for branch, is_checked in ((request.success, flat.success), (request.failure, flat.failure)):
            is_checked.extend(one for one in branch if not one.HasField("request_txn"))
        check_txn(self, caller, flat)

    patch.setattr(access.Access, "check_txn", checked)


def a_permission_includes_its_range_end(patch: Patch) -> None:
    covers = permissions.IntervalSet.covers
    patch.setattr(
        permissions.IntervalSet,
        "covers",
        lambda self, key, range_end: covers(self, key, range_end) or (not range_end and key in self._ends),
    )


def only_the_start_of_a_range_is_checked(patch: Patch) -> None:
    covers = permissions.IntervalSet.covers
    patch.setattr(permissions.IntervalSet, "covers", lambda self, key, _range_end: covers(self, key, b""))


def roles_do_not_survive_a_restart(patch: Patch) -> None:
    """They are also missing from snapshots."""
    load = store.AuthStore.load

    def loaded(self: Any, rows: Iterable[Any], now_ms: int) -> None:
        load(self, [row for row in rows if row.table != "role"], now_ms)

    patch.setattr(store.AuthStore, "load", loaded)


def a_restart_disables_auth(patch: Patch) -> None:
    """etcd #14571: a restarted member does not check callers."""
    load = store.AuthStore.load

    def loaded(self: Any, rows: Iterable[Any], now_ms: int) -> None:
        load(self, rows, now_ms)
        self.enabled = False

    patch.setattr(store.AuthStore, "load", loaded)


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


def a_deleted_role_keeps_its_users(patch: Patch) -> None:
    """The role is reported as deleted, but its permissions still work."""

    def _delete_role(self: Any, body: bytes) -> Any:
        self._raise_revision()
        return rpc_pb2.AuthRoleDeleteResponse()

    patch.setattr(store.AuthStore, "_delete_role", _delete_role)
