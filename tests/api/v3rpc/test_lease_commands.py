"""A renewal or revocation of a user is two commands in one chunk, and the caller gets one answer."""

from itertools import permutations
from types import SimpleNamespace

import pytest

from quorate.api.v3rpc import lease_commands
from quorate.api.v3rpc.lease_commands import ANY_CALLER
from quorate.wire import errors
from quorate.wire.identity import UNCHECKED, Caller
from quorate.wire.messages import COMMANDS_MAX, Op, commands_of
from tests.api.worker import worker

ALICE = Caller("alice", 5).pack()
HAS_KEYS = (errors.AUTH_OLD_REVISION, b"")
DENIED = (errors.PERMISSION_DENIED, b"")
NOT_FOUND = (errors.LEASE_NOT_FOUND, b"")
DONE = (None, b"response")


@pytest.mark.parametrize("identity", [b"", UNCHECKED, Caller("root", 5).pack()])
def test_root_and_callers_without_a_name_send_one_command(identity: bytes) -> None:
    assert (identity,) == lease_commands.identities(Op.LEASE_REVOKE, identity)


@pytest.mark.parametrize("order", list(permutations((0, 1))))
@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        ((DONE, NOT_FOUND), DONE),
        ((NOT_FOUND, DENIED), NOT_FOUND),
        ((HAS_KEYS, DONE), DONE),
        ((HAS_KEYS, DENIED), DENIED),
        ((HAS_KEYS, HAS_KEYS), HAS_KEYS),
    ],
)
def test_the_second_answer_counts_only_if_the_lease_has_keys(answers, expected, order) -> None:
    callbacks, told = [], []
    lane = SimpleNamespace(keep_with_next=lambda _size: None)
    ring = SimpleNamespace(writes=lane, add=lambda _lane, _op, _body, done, *_: callbacks.append(done))
    lease_commands.order(ring, Op.LEASE_REVOKE, b"", lambda *answer: told.append(answer), None, ALICE)
    for position in order:
        callbacks[position](*answers[position])
    assert [expected] == told


@pytest.mark.parametrize("before", [0, COMMANDS_MAX - 2, COMMANDS_MAX - 1])
async def test_both_commands_are_in_one_chunk(before: int) -> None:
    async with worker() as api:
        ring = api.ring
        for _ in range(before):
            ring.add(ring.writes, Op.PUT, b"", lambda *_: None)
        lease_commands.order(ring, Op.LEASE_KEEP_ALIVE, b"", lambda *_: None, None, ALICE)
        last = ring.writes.open or ring.writes.full[-1]
        assert [ANY_CALLER, ALICE] == [identity for _, identity, _ in commands_of(b"".join(last.commands))][-2:]
