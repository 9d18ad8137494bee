"""Permission checks of commands and questions: a caller's permissions at every place of the log."""

import pytest

from quorate.proto import rpc_pb2
from quorate.wire import errors
from quorate.wire.identity import NODE, UNCHECKED, Caller, Need, TokenGrant
from quorate.wire.messages import STORAGE_WORKER, Op, pack_command
from quorate.wire.requests import plain_put_end, plain_range_key
from tests.refusals import error_of, fails
from tests.storage.guarded import Guarded


def plain_put_key(body: bytes) -> bytes:
    return body[2 : plain_put_end(body)]


def test_a_revocation_applies_to_all_later_entries(guarded: Guarded) -> None:
    put = rpc_pb2.PutRequest(key=b"a", value=b"1").SerializeToString()
    guarded.do("alice", Op.PUT, put)
    admitted = guarded.identity("alice")
    revoke = rpc_pb2.AuthUserRevokeRoleRequest(name="alice", role="alice").SerializeToString()
    commands = [
        pack_command(Op.PUT, put, admitted),
        pack_command(Op.USER_REVOKE_ROLE, revoke, guarded.identity("root")),
        pack_command(Op.PUT, put, admitted),
    ]
    fails(errors.AUTH_OLD_REVISION, lambda: guarded.do_all(commands))
    assert guarded.state.store.revision == 3
    fails(errors.PERMISSION_DENIED, lambda: guarded.do("alice", Op.PUT, put))


def test_an_unverified_token_is_verified_once_auth_is_enabled(guarded: Guarded) -> None:
    for op, request in ((Op.RANGE, rpc_pb2.RangeRequest(key=b"a")), (Op.STATUS, b""), (Op.PERMISSION, b"\1")):
        fails(errors.AUTH_OLD_REVISION, guarded.read, op, request, UNCHECKED)


def test_enabling_auth_applies_to_the_rest_of_its_chunk(guarded: Guarded) -> None:
    guarded.do("root", Op.AUTH_DISABLE, b"")
    put = pack_command(Op.PUT, rpc_pb2.PutRequest(key=b"a").SerializeToString())
    fails(errors.USER_EMPTY, lambda: guarded.do_all([put, pack_command(Op.AUTH_ENABLE, b""), put]))
    assert guarded.state.store.revision == 2


@pytest.mark.parametrize("length", [0, 1, 127, 128, 300])
def test_plain_puts_are_checked_by_their_key(guarded: Guarded, length: int) -> None:
    mine, another = (rpc_pb2.PutRequest(key=key, value=b"v" * length).SerializeToString() for key in (b"a", b"c"))
    assert (plain_put_key(mine), plain_put_key(another)) == (b"a", b"c")
    guarded.do("alice", Op.PUT, mine)
    fails(errors.PERMISSION_DENIED, lambda: guarded.do("alice", Op.PUT, another))
    fails(errors.PERMISSION_DENIED, lambda: guarded.do("reader", Op.PUT, mine))


@pytest.mark.parametrize(
    "request_",
    [
        rpc_pb2.PutRequest(key=b"a", value=b"1", prev_kv=True),
        rpc_pb2.PutRequest(key=b"a", value=b"1", lease=5),
        rpc_pb2.PutRequest(key=b"a" * 128, value=b"1"),
        rpc_pb2.PutRequest(value=b"1"),
        rpc_pb2.PutRequest(),
    ],
)
def test_a_put_with_more_than_key_and_value_is_not_plain(request_: rpc_pb2.PutRequest) -> None:
    assert plain_put_key(request_.SerializeToString()) == b""


def test_the_checked_key_is_the_written_key_for_every_encoding(guarded: Guarded) -> None:
    """alice may write only "a". With a length of two bytes where one is enough, some decoders would see another key."""
    closed, mine = b"\x0a\x01c\x12\x85\x00hello", b"\x0a\x01a"
    unknown = b"x" * (5 + 0x85 - len(closed) - len(mine) - 2)
    guarded.do("alice", Op.PUT, closed + mine + bytes((0x7A, len(unknown))) + unknown)
    assert [b"a"] == list(guarded.state.store.index.live)


def test_a_request_with_repeated_fields_is_not_plain() -> None:
    first, second = (rpc_pb2.PutRequest(key=key, value=b"1").SerializeToString() for key in (b"a", b"z"))
    assert plain_put_key(first + second) == b""
    assert plain_put_key(first + second[:3]) == b""
    keys = [rpc_pb2.RangeRequest(key=key).SerializeToString() for key in (b"a", b"z")]
    assert plain_range_key(b"".join(keys)) == b""


@pytest.mark.parametrize(
    ("request_", "key"),
    [
        (rpc_pb2.RangeRequest(key=b"a"), b"a"),
        (rpc_pb2.RangeRequest(key=b"a", serializable=True), b"a"),
        (rpc_pb2.RangeRequest(key=b"a", range_end=b"\0"), b""),
        (rpc_pb2.RangeRequest(key=b"a", limit=1), b""),
        (rpc_pb2.RangeRequest(), b""),
    ],
)
def test_a_range_of_one_key_is_plain(request_: rpc_pb2.RangeRequest, key: bytes) -> None:
    assert plain_range_key(request_.SerializeToString()) == key


def test_a_lease_needs_write_permission_for_all_its_keys(guarded: Guarded) -> None:
    guarded.do("alice", Op.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=5, TTL=60))
    guarded.do("root", Op.PUT, rpc_pb2.PutRequest(key=b"z", lease=5))
    attach = rpc_pb2.PutRequest(key=b"a", lease=5)
    fails(errors.PERMISSION_DENIED, lambda: guarded.do("alice", Op.PUT, attach))
    fails(errors.PERMISSION_DENIED, lambda: guarded.do("alice", Op.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=5)))
    keep_alive = rpc_pb2.LeaseKeepAliveRequest(ID=5)
    fails(errors.PERMISSION_DENIED, lambda: guarded.do("alice", Op.LEASE_KEEP_ALIVE, keep_alive))
    fails(errors.PERMISSION_DENIED, lambda: guarded.read(Op.LEASE_LEASES, b"", guarded.identity("alice")))
    guarded.do("root", Op.PUT, rpc_pb2.PutRequest(key=b"z"))
    guarded.do("alice", Op.PUT, attach)
    assert 5 in guarded.state.lessor.leases
    guarded.do("alice", Op.LEASE_REVOKE, rpc_pb2.LeaseRevokeRequest(ID=5))
    assert 5 not in guarded.state.lessor.leases


def test_only_storage_itself_can_expire_leases(guarded: Guarded) -> None:
    guarded.do("root", Op.LEASE_GRANT, rpc_pb2.LeaseGrantRequest(ID=5, TTL=60))
    granted_at = guarded.state.lessor.leases[5].renewed_index
    overdue = (5).to_bytes(8, "little") + granted_at.to_bytes(8, "little")
    fails(errors.PERMISSION_DENIED, lambda: guarded.do("alice", Op.LEASE_EXPIRE, overdue))
    guarded.do_all([pack_command(Op.LEASE_EXPIRE, overdue)], STORAGE_WORKER)
    assert not guarded.state.lessor.leases


def test_the_node_itself_may_read_its_state_but_propose_nothing(guarded: Guarded) -> None:
    assert guarded.read(Op.STATUS, b"", NODE)
    fails(errors.USER_EMPTY, lambda: guarded.read(Op.STATUS, b""))


@pytest.mark.parametrize(
    ("name", "need", "error"),
    [
        ("root", Need.ADMIN, None),
        ("alice", Need.ADMIN, errors.PERMISSION_DENIED),
        ("stranger", Need.ADMIN, errors.USER_NOT_FOUND),
        ("", Need.ADMIN, errors.USER_EMPTY),
        ("alice", Need.USER, None),
        ("stranger", Need.USER, None),
        ("", Need.USER, errors.USER_EMPTY),
    ],
)
def test_permissions_for_calls_of_other_processes(guarded, name, need, error):
    assert error == error_of(guarded.read, Op.PERMISSION, bytes((need,)), guarded.identity(name))


def test_users_tokens_and_the_revision_survive_a_restart(guarded: Guarded) -> None:
    grant = TokenGrant("alice", "abc", guarded.state.auth.revision)
    token = rpc_pb2.AuthenticateResponse.FromString(guarded.do("", Op.AUTHENTICATE, grant.pack())).token
    before = guarded.state.auth.revision
    guarded.restart()
    assert guarded.state.auth.revision == before
    assert Caller.unpack(guarded.read(Op.TOKEN, token.encode())) == Caller("alice", before)
    fails(errors.INVALID_AUTH_TOKEN, lambda: guarded.read(Op.TOKEN, b"abc.1"))
