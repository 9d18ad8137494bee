"""Changes of the members."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from harness.simulation.whole.config import peer_url
from harness.simulation.whole.faults.attack import Attack
from harness.simulation.whole.system.world import SECOND
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import EtcdError
from quorate.wire.messages import ClusterOp

if TYPE_CHECKING:
    from harness.simulation.whole.node import SimNode


def replace_a_member(attack: Attack) -> None:
    """Remove one member and add another."""
    cluster = attack.cluster
    if len(cluster.members()) < 3 or cluster.is_changing:
        return
    cluster.is_changing = True
    MemberChange(attack, attack.node, is_learner=False).remove()


def add_learner(attack: Attack) -> None:
    cluster = attack.cluster
    if len(cluster.members()) >= 6 or cluster.is_changing:
        return
    cluster.is_changing = True
    MemberChange(attack, None, is_learner=True).add()


class MemberChange:
    """Removes a member and adds one, or only adds a learner. Answers may be lost."""

    def __init__(self, attack: Attack, leaving: SimNode | None, is_learner: bool) -> None:
        self.attack = attack
        self.cluster = attack.cluster
        self.leaving = leaving
        self.is_learner = is_learner
        self.number = attack.cluster.next_number()
        self.is_finished = False

    def call(self, op: ClusterOp, request: bytes, then: Callable[[EtcdError | None, bytes], None]) -> None:
        choice = [node for node in self.cluster.members() if node is not self.leaving and node.api.is_open]
        if not choice:
            self.finished()
            return
        api = self.attack.rng.choice(choice).api
        is_done = False

        def done(error: EtcdError | None, body: bytes) -> None:
            nonlocal is_done
            if not is_done:
                is_done = True
                then(error, body)

        def asked() -> None:
            if api.ring is None:
                done(errors.TIMEOUT, b"")
            else:
                api.ring.call(op, request, done)

        api.process.at(self.cluster.world.now, asked)
        self.cluster.world.after(20 * SECOND, done, errors.TIMEOUT, b"")  # the call may have ended with its api process

    def finished(self) -> None:
        if not self.is_finished:  # else another change may be in progress
            self.is_finished = True
            self.cluster.is_changing = False

    def remove(self) -> None:
        assert self.leaving is not None
        request = rpc.MemberRemoveRequest(ID=self.leaving.member_id).SerializeToString()
        self.call(ClusterOp.MEMBER_REMOVE, request, self.removed)

    def removed(self, error: EtcdError | None, _body: bytes) -> None:
        if error:
            self.finished()
            return
        assert self.leaving is not None
        self.cluster.world.after(2 * SECOND, self.leaving.leave)
        self.add()

    def add(self) -> None:
        request = rpc.MemberAddRequest(peerURLs=[peer_url(self.number)], isLearner=self.is_learner)
        self.call(ClusterOp.MEMBER_ADD, request.SerializeToString(), self.added)

    def added(self, error: EtcdError | None, body: bytes) -> None:
        if error is None:
            self.join(rpc.MemberAddResponse.FromString(body).member.ID)
        else:
            self.find(40)

    def find(self, tries: int) -> None:
        """The answer was lost or was an error. Check for a while whether the member was added."""
        if self.was_added():
            return
        if tries:
            leader = self.cluster.leader()
            self.cluster.world.after(SECOND // 2, self.find, tries - (leader is not None))  # it may still be proposed
        else:
            self.finished()
            self.find_late()

    def find_late(self) -> None:
        """A paused process adds the member when it continues, at any later time."""
        if not self.was_added():
            self.cluster.world.after(SECOND, self.find_late)

    def was_added(self) -> bool:
        """True if the new member exists. It then gets its machine."""
        leader = self.cluster.leader()
        driver = leader.consensus.driver if leader is not None else None
        for member in driver.membership.ordered() if driver is not None else ():
            if member.peer_urls == (peer_url(self.number),):
                self.join(member.id)
                return True
        return False

    def join(self, member_id: int) -> None:
        """Start a machine for the new member as soon as the membership is known."""
        leader = self.cluster.leader()
        driver = leader.consensus.driver if leader is not None else None
        if driver is None or member_id not in driver.membership.members:
            if driver is None or member_id not in driver.membership.removed:
                self.cluster.world.after(SECOND // 2, self.join, member_id)
            return
        urls = {member.peer_urls[0] for member in driver.membership.ordered()}
        known = {f"n{other}": other for other in range(1, self.cluster.last_number + 1) if peer_url(other) in urls}
        self.finished()
        node = self.cluster.add_node(self.number, known, self.attack.node.knobs)
        self.cluster.world.after(self.attack.rng.randrange(SECOND), node.start)
        if self.is_learner:
            promote(self.attack, member_id, 10)


def promote(attack: Attack, member_id: int, tries: int) -> None:
    """Promote the learner as soon as it has caught up."""

    def promoted(error: EtcdError | None, _body: bytes) -> None:
        if error and tries:
            attack.world.after(SECOND // 2, promote, attack, member_id, tries - 1)

    leader = attack.leader()
    request = rpc.MemberPromoteRequest(ID=member_id).SerializeToString()

    def asked() -> None:
        if leader.api.ring is not None:
            leader.api.ring.call(ClusterOp.MEMBER_PROMOTE, request, promoted)

    if leader.api.is_open:
        leader.api.process.at(attack.world.now, asked)
    elif tries:
        attack.world.after(SECOND // 2, promote, attack, member_id, tries - 1)
