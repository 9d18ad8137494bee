"""Changes of the members. Answers may be lost."""

from __future__ import annotations

from functools import partial

from google.protobuf.message import Message

from harness.simulation.whole.cluster import SimCluster
from harness.simulation.whole.config import peer_url
from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.node import SimNode
from harness.simulation.whole.system.scripts import Resume, callback, sleep, start
from harness.simulation.whole.system.world import SECOND
from quorate.consensus.members.membership import Membership
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.messages import ClusterOp

POLL = SECOND // 2
POLLS_MAX = 40  # for a member that may have been added; then other changes may begin
PROMOTIONS_MAX = 11  # attempts

Answer = tuple[EtcdError | None, bytes]


def replace_a_member(attack: Attack) -> None:
    """Remove one member and add another."""
    cluster = attack.cluster
    if len(cluster.members()) < 3 or cluster.is_changing:
        return
    cluster.is_changing = True
    start(_replace(attack, cluster.next_number()))


def add_learner(attack: Attack) -> None:
    cluster = attack.cluster
    if len(cluster.members()) >= 6 or cluster.is_changing:
        return
    cluster.is_changing = True
    start(_add(attack, cluster.next_number(), None))


async def _replace(attack: Attack, number: int) -> None:
    leaving = attack.node
    answer = await _ask(attack, leaving, ClusterOp.MEMBER_REMOVE, rpc.MemberRemoveRequest(ID=leaving.member_id))
    if answer is None or answer[0] is not None:
        attack.cluster.is_changing = False
        return
    attack.world.after(2 * SECOND, leaving.leave)
    await _add(attack, number, leaving)


async def _add(attack: Attack, number: int, leaving: SimNode | None) -> None:
    """Add the successor of `leaving`, or else a learner. It gets its machine as soon as the membership is known."""
    cluster, url = attack.cluster, peer_url(number)
    request = rpc.MemberAddRequest(peerURLs=[url], isLearner=leaving is None)
    answer = await _ask(attack, leaving, ClusterOp.MEMBER_ADD, request)
    if answer is None:
        cluster.is_changing = False
        return
    error, body = answer
    if error is None:
        member_id, is_late = rpc.MemberAddResponse.FromString(body).member.ID, False
    else:
        member_id, is_late = await _find(cluster, url)
    while (membership := _membership(cluster)) is None or member_id not in membership.members:
        if membership is not None and member_id in membership.removed:
            return
        await sleep(attack.world, POLL)
    if not is_late:  # else another change may be in progress
        cluster.is_changing = False
    urls = {member.peer_urls[0] for member in membership.ordered()}
    known = {f"n{other}": other for other in range(1, cluster.last_number + 1) if peer_url(other) in urls}
    node = cluster.add_node(number, known, attack.node.knobs)
    attack.world.after(attack.rng.randrange(SECOND), node.start)
    if leaving is None:
        await _promote(attack, member_id)


async def _ask(attack: Attack, leaving: SimNode | None, op: ClusterOp, request: Message) -> Answer | None:
    """Ask a member that stays. None if no such member can be reached."""
    apis = [node.api for node in attack.cluster.members() if node is not leaving and node.api.is_open]

    def send(answered: Resume) -> None:
        attack.rng.choice(apis).ask_consensus(op, request.SerializeToString(), answered)
        attack.world.after(20 * SECOND, answered, errors.TIMEOUT, b"")  # the call may have ended with its api process

    return await callback(send) if apis else None


async def _find(cluster: SimCluster, url: str) -> tuple[int, bool]:
    """Wait for a member that was added without an answer. Returns its id, and whether other changes may begin.

    A paused process adds the member when it continues, at any later time.
    """
    polls, is_late = POLLS_MAX, False
    while True:
        membership = _membership(cluster)
        for member in membership.ordered() if membership is not None else ():
            if member.peer_urls == (url,):
                return member.id, is_late
        if polls:
            polls -= membership is not None  # without a leader, it may still be proposed
        elif not is_late:
            is_late, cluster.is_changing = True, False
        await sleep(cluster.world, SECOND if is_late else POLL)


def _membership(cluster: SimCluster) -> Membership | None:
    """The members as the leader knows them."""
    leader = cluster.leader()
    return leader.consensus.driver.membership if leader is not None and leader.consensus.driver is not None else None


async def _promote(attack: Attack, member_id: int) -> None:
    """Promote the learner as soon as it has caught up."""
    request = rpc.MemberPromoteRequest(ID=member_id).SerializeToString()
    for attempt in range(PROMOTIONS_MAX):
        if attempt:
            await sleep(attack.world, POLL)
        if (api := attack.leader().api).is_open:
            error, _ = await callback(partial(api.ask_consensus, ClusterOp.MEMBER_PROMOTE, request))
            if error is None:
                return
