"""The gRPC calls that many tests make. A call to a node opens a connection of its own; a caller keeps its one."""

import queue
from collections.abc import Callable
from typing import Any, Self

import grpc
from google.protobuf.message import Message

from harness.callers.rpc import TIMEOUT_S, Caller, calling, refusal
from harness.nodes.servers import Node
from quorate.proto import rpc_pb2 as rpc

Target = Node | Caller


def ask(target: Target, method: str, request: Message, timeout_s: float = TIMEOUT_S) -> Any:
    """The answer to one call of a method such as `KV/Put`. Raises grpc.RpcError."""
    if isinstance(target, Caller):
        return target.unary(method, request, timeout_s)
    with calling(target.endpoint) as caller:
        return caller.unary(method, request, timeout_s)


def outcome(call: Callable[..., object], *arguments: Any, **options: Any) -> tuple[str, str] | None:
    """Make a call. Returns the name of the code and the text if it fails, else None."""
    try:
        call(*arguments, **options)
    except grpc.RpcError as error:
        return refusal(error)
    return None


def refused(call: Callable[..., object], *arguments: Any, **options: Any) -> tuple[str, str]:
    """The same for a call that has to fail."""
    found = outcome(call, *arguments, **options)
    assert found is not None, "the call succeeded"
    return found


def put(target: Target, key: bytes, value: bytes = b"v", lease: int = 0) -> int:
    """Put one key and return the revision."""
    return int(ask(target, "KV/Put", rpc.PutRequest(key=key, value=value, lease=lease)).header.revision)


def get(target: Target, key: bytes, *, serializable: bool = False) -> bytes | None:
    """The value of one key, or None if it does not exist."""
    answer = ask(target, "KV/Range", rpc.RangeRequest(key=key, serializable=serializable))
    return bytes(answer.kvs[0].value) if answer.kvs else None


def revision_of(target: Target) -> int:
    """The revision of a linearizable read."""
    return int(ask(target, "KV/Range", rpc.RangeRequest(key=b"\0")).header.revision)


def hash_of(target: Target, revision: int = 0) -> int:
    """The hash of the history up to a revision, by default the member's last."""
    return int(ask(target, "Maintenance/HashKV", rpc.HashKVRequest(revision=revision)).hash)


def member_list(target: Target, *, linearizable: bool = False) -> list[rpc.Member]:
    return list(ask(target, "Cluster/MemberList", rpc.MemberListRequest(linearizable=linearizable)).members)


def alarms(target: Target) -> list[rpc.AlarmMember]:
    return list(ask(target, "Maintenance/Alarm", rpc.AlarmRequest()).alarms)


def grant(target: Target, ttl_s: int, key: bytes) -> int:
    """Grant a lease and attach one key, with the value `leased`."""
    lease = int(ask(target, "Lease/LeaseGrant", rpc.LeaseGrantRequest(TTL=ttl_s)).ID)
    put(target, key, b"leased", lease)
    return lease


def renewal(node: Node, lease: int, timeout_s: float) -> int | None:
    """Renew a lease on a new stream. Returns its TTL, or None without an answer."""
    with calling(node.endpoint) as caller:
        try:
            return int(
                next(caller.stream("Lease/LeaseKeepAlive", [rpc.LeaseKeepAliveRequest(ID=lease)], timeout_s)).TTL
            )
        except grpc.RpcError:
            return None


def enable_auth(target: Target, password: str, *others: str) -> None:
    """Add root, and other users without a role, all with this password. Then enable auth."""
    for name in ("root", *others):
        ask(target, "Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password=password))
    ask(target, "Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    ask(target, "Auth/AuthEnable", rpc.AuthEnableRequest())


def login(target: Target, name: str, password: str) -> str:
    """A new token of a user."""
    return str(ask(target, "Auth/Authenticate", rpc.AuthenticateRequest(name=name, password=password)).token)


class Stream:
    """A bidirectional call whose requests are sent one by one. As a context manager, it is cancelled on exit."""

    def __init__(self, caller: Caller, method: str, timeout_s: float | None = 60.0) -> None:
        self._requests: queue.SimpleQueue[Message | None] = queue.SimpleQueue()
        self.call = caller.stream(method, iter(self._requests.get, None), timeout_s)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.call.cancel()
        self.half_close()

    def send(self, request: Message) -> None:
        self._requests.put(request)

    def half_close(self) -> None:
        self._requests.put(None)

    def next(self) -> Any:
        """The next response. Raises grpc.RpcError if the call has failed."""
        return next(self.call)

    def ask(self, request: Message) -> Any:
        """Send a request and return the next response."""
        self.send(request)
        return self.next()


class WatchStream(Stream):
    """A call of Watch."""

    def __init__(self, caller: Caller, timeout_s: float | None = 60.0) -> None:
        super().__init__(caller, "Watch/Watch", timeout_s)

    def create(self, key: bytes, range_end: bytes = b"", **options: Any) -> Any:
        """Create a watcher and return the answer, which precedes all its events."""
        self.send_create(key, range_end, **options)
        return self.next()

    def send_create(self, key: bytes, range_end: bytes = b"", **options: Any) -> None:
        self.send(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key, range_end=range_end, **options)))

    def send_cancel(self, watch_id: int) -> None:
        self.send(rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=watch_id)))

    def request_progress(self) -> None:
        self.send(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))
