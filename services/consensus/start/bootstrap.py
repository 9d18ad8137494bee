"""The start of a member: found a cluster, join a running one, or restart from the log.

Errors have etcd's texts, because operators search for them. If the data directory has a log, the `initial-*` flags
have no effect. Flags that contradict the cluster of a member are refused:

If a running cluster has added a member and the member founds its own cluster instead, its log belongs to the wrong
cluster for good. If a member gets other peer URLs than the cluster knows, the others cannot reach it.
If the data of each member was restored for a cluster of its own, all members would serve, each with other keys.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from quorate.consensus.log import loss_mark
from quorate.consensus.log.segments import DIRECTORY_MODE, DirectoryInUse
from quorate.consensus.log.wal import SEGMENT_BYTES, NoSpace, Wal
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.members.membership import Member, Membership, Meta, derive_member_id, known_membership
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.raft.messages import ConfState, EntryKind, HardState
from quorate.consensus.recovery import lost_log
from quorate.consensus.recovery.lost_log import Hooks
from quorate.consensus.start.member_list import FetchMembers, Patience, ReportedMembers, running_cluster
from quorate.node import logs
from quorate.node.disk.space import is_full
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP
from quorate.node.settings.config import DEFAULT_PEER_URL, Config

log = logs.named("bootstrap")

KEPT_KINDS: Final = frozenset({int(EntryKind.CONF), int(EntryKind.ATTR)})
RESOLVING_S: Final = 30.0  # etcd's limit
BOOTSTRAPPED_TIMEOUT_S: Final = 1.0  # etcd: a new member asks its peers whether it was started before


@dataclass(slots=True)
class Start:
    """The state with which a member starts."""

    wal: Wal
    meta: Meta
    meta_files: MetaFiles
    is_new: bool
    begins_history: bool = False  # this start founds, first uses restored data, or removes all other members


class AlreadyBootstrapped(OperatorError):
    """The other members know this member as started, but its log is gone."""


def start(
    config: Config,
    fetch: FetchMembers,
    segment_bytes: int = SEGMENT_BYTES,
    hooks: Hooks | None = None,
    patience: Patience = Patience(),  # noqa: B008 - it is frozen
) -> Start:
    """Open or create the log. With `hooks` a damaged log is healed. OperatorError with one sentence if this is
    impossible, or if `--force-new-cluster` would act on the empty log that a healing begins with.
    """
    directory = config.wal_path
    try:
        if hooks is not None and lost_log.is_unfinished(directory):
            lost_log.begin_anew(config, segment_bytes)
        return _begin(config, fetch, segment_bytes, patience)
    except DamagedLog as error:
        damage = error
    except AlreadyBootstrapped:
        if hooks is None:
            raise
        damage = DamagedLog(str(directory), 0, "all segments are missing")
    if hooks is None:
        raise OperatorError(str(damage))
    if config.force_new_cluster:
        raise OperatorError(
            f"{damage}, so --force-new-cluster has no data to continue with: drop the flag, and this member recovers "
            f"from the others; if none is left, {RESTORE_BACKUP}"
        )
    lost_log.heal(config, damage, hooks, segment_bytes)
    return _begin(config, fetch, segment_bytes, patience)


def _begin(config: Config, fetch: FetchMembers, segment_bytes: int, patience: Patience) -> Start:
    directory = config.wal_path
    try:
        prepare_directory(config.member_path)
        prepare_directory(directory)
        if Wal.exists(directory):
            return restart(config, segment_bytes)
        is_joining = config.initial_cluster_state == "existing"
        meta = joined(config, fetch, patience) if is_joining else founded(config, fetch, patience)
        files = MetaFiles(directory)
        files.write(meta)  # before the log: if there is a log, these files must exist too
        wal = Wal.create(
            directory, meta.membership.cluster_id, meta.member_id, segment_bytes, fsync=not config.unsafe_no_fsync
        )
    except (DirectoryInUse, NoSpace) as error:
        raise OperatorError(str(error)) from error
    except OSError as error:
        raise OperatorError(f"cannot write to data directory {directory}: {error.strerror}") from error
    log.info("started a new member", member_id=f"{meta.member_id:x}", cluster_id=f"{meta.membership.cluster_id:x}")
    return Start(wal, meta, files, is_new=True, begins_history=not is_joining)


def prepare_directory(path: Path) -> None:
    """Create `path` and its parents with access for this user only, and check that it is writable.

    A full disk is accepted, because a member that has a log starts on it.
    """
    path.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
    probe = path / ".touch"
    try:
        probe.write_bytes(b"")
    except OSError as error:
        if not is_full(error):
            raise
    probe.unlink(missing_ok=True)


def restart(config: Config, segment_bytes: int) -> Start:
    """Restart from the log on disk. A snapshot whose installation was interrupted replaces the log now.

    Raises DamagedLog if an acknowledged entry is missing. With `--force-new-cluster` a log that only lacks its end is
    accepted, because no other member is left to restore it.
    """
    directory = config.wal_path
    if config.force_new_cluster:
        loss_mark.remove_mark(directory)
    loss_mark.check_mark(directory)
    files = MetaFiles(directory)
    wal = Wal.recover(directory, segment_bytes, fsync=not config.unsafe_no_fsync, keep_kinds=KEPT_KINDS)
    try:
        meta = files.read()
        if meta is None:
            raise DamagedLog(str(directory / "meta.a"), 0, "both copies of the membership are missing")
        if meta.member_id != wal.member_id or meta.membership.cluster_id != wal.cluster_id:
            raise OperatorError(f"the log in {directory} and its membership are of different members")
        index, term = meta.snapshot_index, meta.snapshot_term
        if wal.first_index() <= index and (wal.last_index < index or wal.term(index) != term):
            state = wal.hard_state
            wal.reset(index, term, HardState(max(state.term, term), state.vote if state.term >= term else 0, index))
        if meta.membership.index < wal.first_index() - 1:
            raise DamagedLog(str(directory / "meta.a"), 0, "the membership is older than the log's beginning")
        loss_mark.check_end(directory, meta.membership.index, wal.last_index)
        is_unused = 0 < index == wal.last_index == len(meta.membership.members)  # see `new_cluster`
        known = known_membership(meta.membership, wal.recovered, wal.last_index)
        refuse_other_data(config, meta.member_id, known, is_unused)
    except BaseException:
        wal.abandon()
        raise
    warn_of_other_urls(config, meta)
    log.info(
        "restarting local member",
        member_id=f"{meta.member_id:x}",
        cluster_id=f"{wal.cluster_id:x}",
        commit_index=wal.hard_state.commit,
        last_index=wal.last_index,
    )
    return Start(wal, meta, files, is_new=False, begins_history=is_unused)


# --- founding ---


def founded(config: Config, fetch: FetchMembers, patience: Patience) -> Meta:
    """The metadata of this member as a founder. Raises OperatorError with etcd's texts."""
    _wait_for_own_name(config, patience)
    check_names_and_urls(config)
    members = founders(config)
    membership = Membership.founded(list(members.values()))
    own = next(member.id for member in members.values() if member.name == config.name)
    meta = Meta(own, membership)
    refuse_second_bootstrap(meta, config.name, config.initial_members, fetch)
    return meta


def _wait_for_own_name(config: Config, patience: Patience) -> None:
    """Wait until the urls that have to be compared resolve. The name of a pod often appears after its start."""
    advertised, listed = config.initial_advertise_peer_urls, config.initial_members.get(config.name, [])
    ends_at = patience.now() + RESOLVING_S
    for url in [*advertised, *listed] if sorted(advertised) != sorted(listed) else []:
        while patience.now() < ends_at:
            try:
                _resolved(url)
                break
            except OSError as error:
                log.warn("failed to resolve URL Host", url=url, error=error.strerror)
                patience.sleep(1.0)


def founders(config: Config) -> dict[int, Member]:
    """The members in `--initial-cluster`, by id. OperatorError if two have the same id."""
    members: dict[int, Member] = {}
    for name, urls in config.initial_members.items():
        member_id = derive_member_id(urls, config.initial_cluster_token)
        if member_id in members:
            raise OperatorError(f"member exists with identical ID {member_id:x}")
        members[member_id] = Member(member_id, tuple(sorted(urls)), name)
    return members


def check_names_and_urls(config: Config) -> None:
    """Check `--initial-cluster` as etcd does before it founds or joins a cluster."""
    urls_by_name = config.initial_members
    if config.name not in urls_by_name:
        raise OperatorError(f'couldn\'t find local name "{config.name}" in the initial cluster configuration')
    every_url = [url for urls in urls_by_name.values() for url in urls]
    if len(set(every_url)) != len(every_url):
        raise OperatorError(f"initial cluster {_as_flag(urls_by_name)} has duplicate url")
    if config.initial_cluster_state != "existing":
        check_advertised(config.name, sorted(config.initial_advertise_peer_urls), sorted(urls_by_name[config.name]))


def check_advertised(name: str, advertised: list[str], listed: list[str]) -> None:
    """Check that the advertised peer urls match this member's entry in `--initial-cluster`. Host names are resolved."""
    if advertised == listed:
        return
    reason = _difference(advertised, listed)
    if not reason:
        return
    own, entry = ",".join(advertised), ",".join(f"{name}={url}" for url in advertised)
    if missing := [f"{name}={url}" for url in listed if url not in advertised]:
        raise OperatorError(
            f"--initial-cluster has {','.join(missing)} but missing from --initial-advertise-peer-urls={own} ({reason})"
        )
    if missing := [url for url in advertised if url not in listed]:
        raise OperatorError(
            f"--initial-advertise-peer-urls has {','.join(missing)} but missing from --initial-cluster={entry}"
        )
    raise OperatorError(f"failed to resolve {own} to match --initial-cluster={entry} ({reason})")


def _difference(left: list[str], right: list[str]) -> str:
    """Compare the resolved addresses of two lists of urls; returns the difference, empty if they are equal."""
    if len(left) != len(right):
        return f"len({_quoted(left)}) != len({_quoted(right)})"
    try:
        resolved = sorted(map(_resolved, left)), sorted(map(_resolved, right))
    except OSError as error:
        return f"failed to resolve: {error.strerror}"
    if resolved[0] == resolved[1]:
        return ""
    for one, other, url, entry in zip(*resolved, left, right, strict=True):
        if one != other:
            return f'"{one}"(resolved from "{url}") != "{other}"(resolved from "{entry}")'
    return ""


def _resolved(url: str) -> str:
    parts = urlsplit(url)
    if parts.hostname is None or parts.port is None:
        return url
    found = socket.getaddrinfo(parts.hostname, parts.port, type=socket.SOCK_STREAM)
    address = min(found, key=lambda one: one[0] != socket.AF_INET)[4]  # IPv4 first, as Go resolves
    return f"{parts.scheme}://{address[0]}:{parts.port}"


def _quoted(urls: Iterable[str]) -> str:
    return "[" + " ".join(f'"{url}"' for url in urls) + "]"


def _as_flag(urls_by_name: Mapping[str, list[str]]) -> str:
    return ",".join(sorted(f"{name}={url}" for name, urls in urls_by_name.items() for url in urls))


def refuse_second_bootstrap(meta: Meta, name: str, urls_by_name: Mapping[str, list[str]], fetch: FetchMembers) -> None:
    """Refuse to found a cluster if this member was started before. It lost its data and could vote twice in a term."""
    for other, urls in urls_by_name.items():
        if other == name:
            continue
        for url in urls:
            try:
                known = fetch(url, BOOTSTRAPPED_TIMEOUT_S)
            except (OSError, ValueError):
                continue
            if known.cluster_id != meta.membership.cluster_id:
                refuse_founding(known, urls_by_name[name])
                continue
            if any(member.id == meta.member_id and member.client_urls for member in known.members):
                raise AlreadyBootstrapped(f"member {meta.member_id:x} has already been bootstrapped")
            break


# --- joining ---


def joined(config: Config, fetch: FetchMembers, patience: Patience) -> Meta:
    """The metadata of this member as one that was added to a running cluster. Raises OperatorError with etcd's texts.

    Raises AlreadyBootstrapped if the member was started before: it lost its votes and acknowledgements, and a leader
    may count on them.
    """
    check_names_and_urls(config)
    resolved = cache(_resolved_or_same)
    wanted = {name: sorted(map(resolved, urls)) for name, urls in config.initial_members.items()}

    def own_in(known: ReportedMembers) -> Member | None:
        try:
            return _matched(known, wanted, resolved)[config.name]
        except OperatorError:
            return None

    peers = {name: urls for name, urls in config.initial_members.items() if name != config.name}
    known = running_cluster(peers, fetch, own_in, patience)
    own = _matched(known, wanted, resolved)[config.name]
    if own.client_urls:
        raise AlreadyBootstrapped(f"member {own.id:x} has already been bootstrapped")
    members = {member.id: member for member in known.members}
    return Meta(own.id, Membership(known.cluster_id, 0, ConfState(), members))


def _matched(
    known: ReportedMembers, wanted: Mapping[str, list[str]], resolved: Callable[[str], str]
) -> dict[str, Member]:
    """Match the running members with `--initial-cluster` by their urls. OperatorError unless both agree exactly."""
    prefix = f"error validating peerURLs {_described(known)}"
    if len(known.members) != len(wanted):
        raise OperatorError(f"{prefix}: member count is unequal")
    named: dict[str, Member] = {}
    for member in known.members:
        urls = sorted(map(resolved, member.peer_urls))
        name = next((name for name, listed in wanted.items() if listed == urls), None)
        if name is None or name in named:
            raise OperatorError(
                f"{prefix}: PeerURLs: no match found for existing member ({member.id:x}, "
                f"{_bracketed(member.peer_urls)}), last resolver error (<nil>)"
            )
        named[name] = member
    return named


def _resolved_or_same(url: str) -> str:
    try:
        return _resolved(url)
    except OSError:
        return url


def _bracketed(words: Iterable[str]) -> str:
    return "[" + " ".join(words) + "]"


def _described(known: ReportedMembers) -> str:
    listed = " ".join(f"&{{ID:{m.id:x} PeerURLs:{_bracketed(m.peer_urls)} Name:{m.name}}}" for m in known.members)
    return f"{{ClusterID:{known.cluster_id:x} Members:[{listed}]}}"


def refuse_founding(known: ReportedMembers, own_urls: Iterable[str]) -> None:
    """Raise OperatorError if the running cluster waits for the member at these URLs; warn if the member was started
    before.

    It is only a warning because this member may be the first of several that found a new cluster in place of the
    running one.
    """
    own = set(own_urls)
    member = next((member for member in known.members if own == set(member.peer_urls)), None)
    if member is None:
        return
    cure = "start it with --initial-cluster-state existing"
    if not member.is_started:
        raise OperatorError(f"this member was added to the running cluster {known.cluster_id:x}; {cure}")
    log.warn(
        f"founding a cluster while another one has this member; to join that one, {cure}",
        running_cluster_id=f"{known.cluster_id:x}",
        member_id=f"{member.id:x}",
    )


def refuse_other_data(config: Config, own_id: int, membership: Membership, is_unused: bool) -> None:
    """Raise OperatorError if the data is that of another member, or of a smaller cluster than the flags describe.

    `membership` includes the whole log. `is_unused` is true if the data was restored and has no entries yet.

    Flags may be outdated otherwise: a cluster grows and shrinks, its members move, and their flags stay.
    """
    own, listed = membership.members.get(own_id), config.initial_members
    if own is None or own_id not in membership.conf.members() or config.force_new_cluster:
        return
    holds = f"{config.data_dir} (--data-dir) holds the data of the member {own.name} at {','.join(own.peer_urls)}"
    given = set(config.initial_advertise_peer_urls)
    for other in membership.members.values():
        if other.id != own_id and (other.name, set(other.peer_urls)) == (config.name, given):
            raise OperatorError(
                f"{holds}, but the flags are those of the member {other.name}: start it with its own data directory, "
                "or on an empty one with --initial-cluster-state existing"
            )
    was_always_alone = len(membership.members) == 1 and not membership.removed
    is_elsewhere = set(own.peer_urls) != set(listed.get(config.name, given))
    if len(membership.members) < len(listed) and (is_unused or (was_always_alone and is_elsewhere)):
        raise OperatorError(
            f"{holds} in a cluster of {len(membership.members)}, but --initial-cluster lists {len(listed)} members, "
            f"which would not form one cluster: {RESTORE_BACKUP}, or, if this data is right, list only its members"
        )


def warn_of_other_urls(config: Config, meta: Meta) -> None:
    """Warn if `--initial-advertise-peer-urls` differs from the stored URLs, because the flag has no effect on a
    restart.

    This happens for example when a cluster without TLS is restarted with TLS.
    """
    own, given = meta.membership.members.get(meta.member_id), config.initial_advertise_peer_urls
    if own is None or sorted(own.peer_urls) == sorted(given) or given == [DEFAULT_PEER_URL]:
        return
    log.warn(
        "the others reach this member at the URLs that the cluster knows, not at --initial-advertise-peer-urls; "
        f"change them with `quoratectl member update {own.id:x} --peer-urls={','.join(given)}`",
        known=list(own.peer_urls),
        given=given,
    )
