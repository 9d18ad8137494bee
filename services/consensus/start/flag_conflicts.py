"""Startup flags that contradict the cluster to which a member belongs.

If a running cluster has added a member and the member founds its own cluster instead, its log belongs to the wrong
cluster for good. If a member gets other peer URLs than the cluster knows, the others cannot reach it.
If the data of each member was restored for a cluster of its own, all members would serve, each with other keys.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.consensus.members.membership import Membership, Meta
from quorate.consensus.start.member_list import Known
from quorate.node import logs
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings.advice import RESTORE_BACKUP
from quorate.node.settings.config import DEFAULT_PEER_URL, Config

log = logs.named("bootstrap")


def refuse_founding(known: Known, own_urls: Iterable[str]) -> None:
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
