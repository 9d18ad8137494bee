"""The members of the cluster (ids, names, urls, learners, removed ids) and their changes by log entries. Pure.

A CONF entry of the log names the whole resulting set of members. Its context describes the new member, if any. An
ATTRIBUTES entry changes the name or urls of a member, the cluster version, or limits of users. Both take effect when
committed, on every member at the same index, so a membership is always "as of index i".
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from hashlib import sha1
from typing import Any, Final

import google_crc32c

from quorate.consensus.raft.confchange import decode
from quorate.consensus.raft.messages import ConfState, Entry, EntryKind
from quorate.wire import levels, limits
from quorate.wire.levels import Level
from quorate.wire.limits import Limits

_FORMAT: Final = 1
KEPT: Final = 1024  # changes while a snapshot is written; a member that waits for it causes one change a second


def derive_member_id(peer_urls: Iterable[str], token: str, unix_seconds: int | None = None) -> int:
    """etcd's id of a member. Members added to a running cluster have an empty token and `unix_seconds`."""
    text = "".join(sorted(peer_urls)) + token
    if unix_seconds is not None:
        text += str(unix_seconds)
    return int.from_bytes(sha1(text.encode(), usedforsecurity=False).digest()[:8], "big")


def cluster_id(member_ids: Iterable[int]) -> int:
    """etcd's id of a cluster founded by these members."""
    packed = b"".join(member_id.to_bytes(8, "big") for member_id in sorted(member_ids))
    return int.from_bytes(sha1(packed, usedforsecurity=False).digest()[:8], "big")


@dataclass(frozen=True, slots=True)
class Member:
    """A member. Until its first start it has no name and no client urls."""

    id: int
    peer_urls: tuple[str, ...]
    name: str = ""
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False
    is_joining: bool = False  # listed as a voter, but without a vote until it has the log (see `calls`)

    @property
    def is_started(self) -> bool:
        return bool(self.name)

    def as_json(self) -> dict[str, Any]:
        """The JSON form of a member on etcd's peer port."""
        fields: dict[str, Any] = {"id": self.id, "peerURLs": list(self.peer_urls)}
        if self.is_learner:
            fields["isLearner"] = True
        if self.is_joining:
            fields["isJoining"] = True
        if self.name:
            fields["name"] = self.name
        if self.client_urls:
            fields["clientURLs"] = list(self.client_urls)
        return fields

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> Member:
        """Parse the result of `as_json`; ValueError for anything else."""
        try:
            (member_id,) = _numbers([fields["id"]])
            return cls(
                member_id,
                tuple(map(str, fields["peerURLs"])),
                str(fields.get("name", "")),
                tuple(map(str, fields.get("clientURLs") or ())),
                bool(fields.get("isLearner", False)),
                bool(fields.get("isJoining", False)),
            )
        except (KeyError, TypeError, OverflowError) as error:
            raise ValueError(f"not a member: {fields!r}") from error


@dataclass(frozen=True, slots=True)
class Membership:
    """The membership as of the log index `index`."""

    cluster_id: int
    index: int
    conf: ConfState
    members: dict[int, Member] = field(default_factory=dict)
    removed: frozenset[int] = frozenset()  # these ids are never reused
    cluster_version: str = ""
    level: Level = levels.LOWEST  # of the features that entries after `level.index` may use
    limits: Limits = field(default_factory=dict)  # of users (ADR 16)

    @classmethod
    def founded(cls, members: Sequence[Member]) -> Membership:
        """The membership of a new cluster, with all `members` as voters."""
        ids = sorted(member.id for member in members)
        return cls(cluster_id(ids), 0, ConfState(voters=tuple(ids)), {member.id: member for member in members})

    def ordered(self) -> list[Member]:
        """The members by ascending id, as in all lists of etcd."""
        return [self.members[member_id] for member_id in sorted(self.members)]

    def with_conf(self, index: int, payload: bytes) -> Membership:
        """The membership after the CONF entry at `index`. ValueError if the payload is invalid."""
        conf, context = decode(payload)
        members = dict(self.members)
        if context:
            newcomer = Member.from_json(json_object(context))
            members.setdefault(newcomer.id, newcomer)
        present = conf.members()
        removed = self.removed | (self.conf.members() - present)
        kept = {member_id: _placed(member, conf) for member_id, member in members.items() if member_id not in removed}
        return replace(self, index=index, conf=conf, members=kept, removed=removed)

    def with_attributes(self, index: int, payload: bytes) -> Membership:
        """The membership after the ATTRIBUTES entry at `index`. ValueError if the payload is invalid.

        Attributes of a removed member have no effect.
        """
        if (level := levels.unpack(payload, index)) is not None:
            return replace(self, index=index, level=level if level.number > self.level.number else self.level)
        fields = json_object(payload)
        if "limits" in fields:
            return replace(self, index=index, limits=limits.changed(self.limits, limits.from_fields(fields["limits"])))
        if "clusterVersion" in fields:
            return replace(self, index=index, cluster_version=str(fields["clusterVersion"]))
        try:
            (member_id,) = _numbers([fields["id"]])
            member = self.members.get(member_id)
            if member is None:
                return replace(self, index=index)
            changed = replace(
                member,
                name=str(fields.get("name", member.name)),
                client_urls=tuple(map(str, fields.get("clientURLs", member.client_urls))),
                peer_urls=tuple(map(str, fields.get("peerURLs", member.peer_urls))),
            )
        except (KeyError, TypeError) as error:
            raise ValueError("not the attributes of a member") from error
        return replace(self, index=index, members={**self.members, member.id: changed})


def _placed(member: Member, conf: ConfState) -> Member:
    """The member with its role in `conf`."""
    has_no_vote = member.id in conf.learners and member.id not in conf.outgoing
    return replace(
        member, is_learner=has_no_vote and not member.is_joining, is_joining=has_no_vote and member.is_joining
    )


def pack_newcomer(member: Member) -> bytes:
    """Encode the context of the CONF entry that adds `member`."""
    return json.dumps(member.as_json()).encode()


def pack_attributes(member_id: int, name: str, client_urls: Sequence[str]) -> bytes:
    """Encode the ATTRIBUTES entry by which a member publishes its name and client urls."""
    return json.dumps({"id": member_id, "name": name, "clientURLs": list(client_urls)}).encode()


def pack_peer_urls(member_id: int, peer_urls: Sequence[str]) -> bytes:
    """Encode the ATTRIBUTES entry that changes the peer urls of a member."""
    return json.dumps({"id": member_id, "peerURLs": list(peer_urls)}).encode()


def pack_cluster_version(version: str) -> bytes:
    """Encode the ATTRIBUTES entry that sets the cluster version."""
    return json.dumps({"clusterVersion": version}).encode()


@dataclass(frozen=True, slots=True)
class Meta:
    """A member's state beside its log: its id, the membership at the log's beginning, the last installed snapshot."""

    member_id: int
    membership: Membership
    snapshot_index: int = 0  # of the newest snapshot that this member received; it replaces the log up to there
    snapshot_term: int = 0


def pack_meta(counter: int, meta: Meta) -> bytes:
    """Encode `meta` with a checksum. Of two copies the one with the higher counter is newer."""
    membership = meta.membership
    fields = {
        "format": _FORMAT,
        "counter": counter,
        "member": meta.member_id,
        "snapshot": [meta.snapshot_index, meta.snapshot_term],
        **membership_json(membership),
    }
    body = json.dumps(fields, indent=1).encode()
    return b"%08x\n" % google_crc32c.value(body) + body


def unpack_meta(data: bytes) -> tuple[int, Meta]:
    """Decode (counter, meta). ValueError for anything that `pack_meta` did not make."""
    crc, _, body = data.partition(b"\n")
    if crc != b"%08x" % google_crc32c.value(body):
        raise ValueError("checksum does not fit")
    fields = json_object(body)
    try:
        if fields["format"] != _FORMAT:
            raise ValueError(f"unknown format {fields['format']}")
        counter, member_id, *snapshot = _numbers((fields["counter"], fields["member"], *fields["snapshot"]))
        snapshot_index, snapshot_term = snapshot
    except (KeyError, TypeError) as error:
        raise ValueError("not what a member knows") from error
    return counter, Meta(member_id, membership_from_json(fields), snapshot_index, snapshot_term)


def json_object(text: bytes) -> dict[str, Any]:
    """Parse a JSON object. ValueError for anything else, and for strings that cannot be encoded as UTF-8."""
    try:
        fields = json.loads(text)
        json.dumps(fields, ensure_ascii=False).encode()
    except RecursionError as error:
        raise ValueError("nested too deeply") from error
    if not isinstance(fields, dict):
        raise ValueError("not a JSON object")
    return fields


def _numbers(values: Iterable[Any]) -> tuple[int, ...]:
    """Raise ValueError unless each value is an unsigned 64-bit integer."""
    numbers = tuple(values)
    if not all(type(number) is int and 0 <= number < 1 << 64 for number in numbers):
        raise ValueError(f"not ids or indexes: {numbers!r}")
    return numbers


def membership_json(membership: Membership) -> dict[str, Any]:
    """Encode a whole membership, for files and for snapshots between members."""
    conf = membership.conf
    return {
        "cluster": membership.cluster_id,
        "index": membership.index,
        "voters": conf.voters,
        "outgoing": conf.outgoing,
        "learners": conf.learners,
        "autoLeave": True,  # version 0.1.0 requires this field
        "members": [member.as_json() for member in membership.ordered()],
        "removed": sorted(membership.removed),
        "clusterVersion": membership.cluster_version,
        "level": [membership.level.number, membership.level.since, membership.level.index],
        **({"limits": membership.limits} if membership.limits else {}),
    }


def membership_from_json(fields: dict[str, Any]) -> Membership:
    """Parse the result of `membership_json`; ValueError for anything else."""
    try:
        voters, outgoing, learners = (_numbers(fields[name]) for name in ("voters", "outgoing", "learners"))
        members = [Member.from_json(one) for one in fields["members"]]
        cluster, index = _numbers((fields["cluster"], fields["index"]))
        return Membership(
            cluster,
            index,
            ConfState(voters, outgoing, learners),
            {member.id: member for member in members},
            frozenset(_numbers(fields["removed"])),
            str(fields["clusterVersion"]),
            levels.from_fields(fields.get("level", [0, "", 0])),  # version 0.1.0 has none
            limits.from_fields(fields.get("limits", {})),
        )
    except (KeyError, TypeError) as error:
        raise ValueError("not a membership") from error


def known_membership(membership: Membership, entries: Iterable[Entry], index: int) -> Membership:
    """Apply `entries` to `membership`, up to `index`."""
    membership = _replayed(membership, entries, index).current
    return replace(membership, index=max(index, membership.index))


def _replayed(membership: Membership, entries: Iterable[Entry], index: int) -> KnownMembers:
    known = KnownMembers(membership)
    for entry in entries:
        if known.current.index < entry.index <= index:
            known.apply(entry)
    return known


class KnownMembers:
    """`current` is the membership as of the newest applied entry."""

    def __init__(self, membership: Membership) -> None:
        self.current = membership
        self._past = deque((membership,), KEPT)  # the latest memberships, in the order of their indexes
        self._newcomers: dict[int, Member] = {}  # members added by uncommitted entries
        self._versions = [(0, membership.cluster_version)]  # each cluster version after the log index that set it

    @classmethod
    def recovered(cls, stored: Membership, entries: Sequence[Entry], index: int) -> KnownMembers:
        """The members as of `index`, and the cluster versions so far, from the stored ones and the log after them."""
        known = cls(known_membership(stored, entries, index))
        known._versions = _replayed(stored, entries, index)._versions
        return known

    def version_at(self, index: int) -> str:
        """The cluster version after the entry at `index`. Before the stored membership, the version of that."""
        return next(version for since, version in reversed(self._versions) if since <= index)

    def apply(self, entry: Entry) -> None:
        """Apply a committed entry that changes the membership."""
        change = self.current.with_conf if entry.kind == EntryKind.CONF else self.current.with_attributes
        self.current = change(entry.index, entry.payload)
        self._past.append(self.current)
        if self.current.cluster_version != self._versions[-1][1]:
            self._versions.append((entry.index, self.current.cluster_version))

    def begin_anew(self, membership: Membership) -> None:
        """Start again from a snapshot that replaced the log."""
        self.current = membership
        self._past.clear()
        self._past.append(membership)
        self._versions = [(0, membership.cluster_version)]

    def at(self, index: int) -> Membership | None:
        """The membership at `index`; None if that is too many changes ago."""
        return next((known for known in reversed(self._past) if known.index <= index), None)

    def member(self, member_id: int) -> Member | None:
        """A member of the configuration in force, committed or not."""
        return self.current.members.get(member_id) or self._newcomers.get(member_id)

    def expect(self, entries: Iterable[Entry]) -> None:
        """Record members added by new entries. Their acknowledgements may be needed to commit these entries."""
        for entry in entries:
            if entry.kind == EntryKind.CONF:
                self._newcomers = self._newcomers | self.current.with_conf(entry.index, entry.payload).members

    def to_reach(self, present: set[int]) -> Membership:
        """The current members, and the uncommitted ones that are in `present`, the configuration in force."""
        known = self.current.members
        self._newcomers = {
            member_id: member
            for member_id, member in self._newcomers.items()
            if member_id in present and member_id not in known
        }
        return replace(self.current, members=known | self._newcomers)
