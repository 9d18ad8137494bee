"""Keeps the keys of the v2 API among those of the v3 API, below the prefix of --experimental-enable-v2v3.

The layout is that of etcd 3.4. `/a/b` is the key PREFIX/003/k//1/a/b, where 003 counts its slashes, so that a directory
is listed by one range. A directory is an empty key with a slash at its end. PREFIX/act holds the last action. An index
of the v2 API is the revision before that of the v3 API. There are no TTLs.

A write reads what it depends on and is committed only if nothing of that has changed, otherwise it is tried again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import Any, Final

from quorate.api.calls.protocols import NO_METADATA, Calls, call
from quorate.proto import kv_pb2
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import go_json, v2
from quorate.wire.errors import CallFailed, EtcdError
from quorate.wire.v2 import Ecode, Event, V2Error, V2Method, Wait

TRIES: Final = 20
DEPTH_MAX: Final = 63  # of directories that are removed with everything in them, as in etcd
NAMESPACE_BYTES: Final = 2  # `/1`, which answers leave out
NO_TTL: Final = b"TTLs are unsupported"
KeyValue = kv_pb2.KeyValue


class StoreOverV3:
    """Has the methods of `calls.v2.V2Store`."""

    def __init__(self, calls: Calls, prefix: str) -> None:
        self._calls = calls
        self._prefix = prefix.encode()
        self.is_stopping = asyncio.Event()

    async def do(self, request: v2.V2Request) -> Event:
        """Carry out a request. Raises V2Error."""
        request = request._replace(path=b"/" + b"/".join(name for name in request.path.split(b"/") if name))
        if request.method in (V2Method.GET, V2Method.QGET):
            return await self._get(request)
        if request.ttl is not None or request.refresh:
            raise V2Error(Ecode.RAFT_INTERNAL, NO_TTL)
        if request.path == v2.KEYS and request.method is not V2Method.POST:
            raise V2Error(Ecode.ROOT_READ_ONLY, b"/")
        for _ in range(TRIES):
            event = await (self._delete(request) if request.method is V2Method.DELETE else self._put(request))
            if event is not None:
                return event
        raise V2Error(Ecode.RAFT_INTERNAL, b"other clients changed the same keys all the time")

    async def stats(self) -> bytes:
        """Nothing, as in etcd."""
        return b""

    async def wait(self, wait: Wait) -> Event:
        """The next event that the client waits for. Without a `start_index`, the index at once. Raises V2Error."""
        if not wait.start_index:
            response = await self._txn((), (self._range(self._action_key),))
            return _event(v2.NOTHING, response.header)
        answer: asyncio.Future[Event] = asyncio.get_running_loop().create_future()

        def respond(body: bytes) -> None:
            response = rpc.WatchResponse.FromString(body)
            if answer.done():
                return
            if response.canceled:
                answer.set_exception(V2Error(Ecode.EVENT_INDEX_CLEARED, b"", _index(response.header.revision)))
            elif (found := self._first(response, wait)) is not None:
                answer.set_result(found)

        def done(error: EtcdError | None) -> None:
            if not answer.done():
                answer.set_exception(V2Error(Ecode.RAFT_INTERNAL, error.text.encode() if error else b""))

        stream = self._calls.stream("/etcdserverpb.Watch/Watch", NO_METADATA, respond, done)
        first, end = self._prefix + b"/", self._prefix + b"0"
        create = rpc.WatchCreateRequest(key=first, range_end=end, start_revision=wait.since_index + 1, prev_kv=True)
        stream.send(rpc.WatchRequest(create_request=create).SerializeToString())
        try:
            return await answer
        finally:
            stream.cancel()

    # --- the layout ---

    @property
    def _action_key(self) -> bytes:
        return self._prefix + b"/act"

    def _key(self, path: bytes, deeper: int = 0) -> bytes:
        return b"%b/%03d/k/%b" % (self._prefix, path.count(b"/") + deeper, path)

    def _below(self, path: bytes, deeper: int = 1) -> tuple[bytes, bytes]:
        """The range of everything in a directory, or so many directories deeper."""
        first = self._key(path, deeper)
        return first + b"/", first + b"0"

    def _path(self, key: bytes) -> bytes:
        return key[len(self._prefix) + len(b"/000/k/") :].rstrip(b"/")

    def _node(self, kv: KeyValue) -> dict[str, Any]:
        """A key as the v2 API shows it."""
        node: dict[str, Any] = {"key": _text(self._path(kv.key)[NAMESPACE_BYTES:])}
        if kv.key.endswith(b"/"):
            node["dir"] = True
        else:
            node["value"] = _text(kv.value)
        return node | _indexes(kv)

    # --- reading ---

    async def _get(self, request: v2.V2Request) -> Event:
        path = request.path
        ranges = (self._range(self._key(path)), self._range(self._key(path) + b"/"), self._range(*self._below(path)))
        response = await self._txn((), ranges)
        files, directories, nodes = (each.response_range.kvs for each in response.responses)
        if files:
            return _event("get", response.header, self._node(files[0]))
        if not directories and path != v2.KEYS:
            raise _error(Ecode.KEY_NOT_FOUND, path, response.header)
        top: dict[str, Any] = self._node(directories[0]) if directories else {"dir": True}
        indexes = {name: top.pop(name) for name in ("modifiedIndex", "createdIndex") if name in top}
        known = {path: top}
        deeper = 1
        while nodes:
            for kv in nodes:
                parent, _, name = self._path(kv.key).rpartition(b"/")
                if not name.startswith(b"_") and parent in known:
                    known[parent + b"/" + name] = node = self._node(kv)
                    known[parent].setdefault("nodes", []).append(node)
            deeper += 1
            if not request.recursive:
                break
            more = self._range(*self._below(path, deeper), revision=response.header.revision)
            nodes = (await self._txn((), (more,))).responses[0].response_range.kvs
        return _event("get", response.header, top | indexes)

    async def _read_keys(self, keys: Iterable[bytes]) -> tuple[dict[bytes, KeyValue], rpc.ResponseHeader]:
        """Those of the keys that exist."""
        response = await self._txn((), [self._range(key) for key in keys])
        found = (kv for each in response.responses for kv in each.response_range.kvs)
        return {kv.key: kv for kv in found}, response.header

    # --- writing ---

    async def _put(self, request: v2.V2Request) -> Event | None:
        """None if something changed meanwhile."""
        path = request.path
        above = [b"/".join(path.split(b"/")[:length]) for length in range(3, path.count(b"/") + 1)]
        if request.method is V2Method.POST and path != v2.KEYS:
            above.append(path)
        read = [self._key(each) + end for each in (*above, path) for end in (b"", b"/")]
        if request.method is V2Method.POST:
            read.append(self._action_key)  # so that the number is that of this write
        seen, header = await self._read_keys(read)
        if request.method is V2Method.POST:
            path += b"/%020d" % header.revision
        for each in above:
            if self._key(each) in seen:
                raise _error(Ecode.NOT_DIR, each, header)
        key = self._key(path)
        old = seen.get(key)
        action = _action(request, path, old, key + b"/" in seen, header)
        is_dir = request.is_dir and action in ("create", "set")
        puts = [(self._key(each) + b"/", b"") for each in above if self._key(each) + b"/" not in seen]
        puts += [(key + b"/" * is_dir, b"" if is_dir else request.value), (self._action_key, action.encode())]
        wanted = [rpc.RequestOp(request_put=rpc.PutRequest(key=name, value=value)) for name, value in puts]
        response = await self._txn([_unchanged(name, seen.get(name)) for name in read], wanted)
        if not response.succeeded:
            return None
        revision = response.header.revision
        created = old.create_revision if old is not None else revision
        new = KeyValue(key=puts[-2][0], value=puts[-2][1], create_revision=created, mod_revision=revision)
        return _event(action, response.header, self._node(new), self._node(old) if old is not None else None)

    async def _delete(self, request: v2.V2Request) -> Event | None:
        """None if something changed meanwhile."""
        path, key = request.path, self._key(request.path)
        keys = (key, key + b"/")
        seen, header = await self._read_keys(keys)
        old = seen.get(key) or seen.get(key + b"/")
        if old is None:
            raise _error(Ecode.KEY_NOT_FOUND, path, header)
        compares = [_unchanged(name, seen.get(name)) for name in keys]
        gone = [_deletion(old.key)]
        action = "delete"
        if request.prev_index or request.prev_value:
            action = _action(
                request._replace(method=V2Method.PUT, prev_exist=None), path, seen.get(key), key not in seen, header
            )
            action = action.replace("Swap", "Delete")
        elif key not in seen:
            if not request.is_dir and not request.recursive:
                raise _error(Ecode.NOT_FILE, path, header)
            if request.recursive:
                gone += [_deletion(*self._below(path, deeper)) for deeper in range(1, DEPTH_MAX)]
            elif (await self._txn((), [self._range(*self._below(path))])).responses[0].response_range.count:
                raise _error(Ecode.DIR_NOT_EMPTY, path, header)
            else:
                first, end = self._below(path)
                compares.append(rpc.Compare(key=first, range_end=end, target=rpc.Compare.VERSION, version=0))
        put = rpc.RequestOp(request_put=rpc.PutRequest(key=self._action_key, value=action.encode()))
        response = await self._txn(compares, [*gone, put])
        if not response.succeeded:
            return None
        return _event(action, response.header, self._tombstone(old, response.header.revision), self._node(old))

    def _tombstone(self, old: KeyValue, revision: int) -> dict[str, Any]:
        node = self._node(old)
        node.pop("value", None)
        return node | {"modifiedIndex": _index(revision)}

    # --- events ---

    def _first(self, response: rpc.WatchResponse, wait: Wait) -> Event | None:
        """The first event of a response that the client waits for."""
        changes: dict[int, list[kv_pb2.Event]] = {}
        for event in response.events:
            changes.setdefault(event.kv.mod_revision, []).append(event)
        for revision, events in changes.items():
            action = next((event.kv.value.decode() for event in events if event.kv.key == self._action_key), "set")
            nodes = sorted((event for event in events if event.kv.key != self._action_key), key=_length)
            if not nodes:
                continue
            is_gone = action in ("delete", "compareAndDelete")
            event = nodes[0 if is_gone else -1]  # a new key comes with its directories, a removed one with its content
            path, old = self._path(event.kv.key), event.prev_kv if event.prev_kv.key else None
            if not _concerns(wait, path, is_gone):
                continue
            node = self._tombstone(old, revision) if is_gone and old is not None else self._node(event.kv)
            header = rpc.ResponseHeader(revision=revision, raft_term=response.header.raft_term)
            return _event(action, header, node, self._node(old) if old is not None else None)
        return None

    # --- calls ---

    @staticmethod
    def _range(key: bytes, end: bytes = b"", revision: int = 0) -> rpc.RequestOp:
        return rpc.RequestOp(request_range=rpc.RangeRequest(key=key, range_end=end, revision=revision))

    async def _txn(self, compares: Sequence[rpc.Compare], wanted: Sequence[rpc.RequestOp]) -> rpc.TxnResponse:
        body = rpc.TxnRequest(compare=compares, success=wanted).SerializeToString()
        try:
            return rpc.TxnResponse.FromString(await call(self._calls, "/etcdserverpb.KV/Txn", body, NO_METADATA))
        except CallFailed as failed:
            raise V2Error(Ecode.RAFT_INTERNAL, failed.error.text.encode()) from None


def _action(
    request: v2.V2Request, path: bytes, old: KeyValue | None, is_directory: bool, header: rpc.ResponseHeader
) -> str:
    """The action of a PUT or POST. Raises V2Error if its conditions do not hold."""
    if request.method is V2Method.POST or request.prev_exist is False:
        if old is not None or is_directory:
            raise _error(Ecode.NODE_EXIST, path, header)
        return "create"
    if is_directory:
        raise _error(Ecode.NOT_FILE, path, header)
    if not request.prev_index and not request.prev_value and not request.prev_exist:
        return "set"
    if old is None:
        raise _error(Ecode.KEY_NOT_FOUND, path, header)
    differences = []
    if request.prev_value and request.prev_value != old.value:
        differences.append(b"[%b != %b]" % (request.prev_value, old.value))
    if request.prev_index and request.prev_index != _index(old.mod_revision):
        differences.append(b"[%d != %d]" % (request.prev_index, _index(old.mod_revision)))
    if differences:
        raise V2Error(Ecode.TEST_FAILED, b" ".join(differences), _index(header.revision))
    return "compareAndSwap" if request.prev_index or request.prev_value else "update"


def _concerns(wait: Wait, path: bytes, is_gone: bool) -> bool:
    """Whether the client waits for a change of this path."""
    if path == wait.path or (is_gone and wait.path.startswith(path + b"/")):
        return True
    return wait.recursive and path.startswith(wait.path + b"/") and b"/_" not in path[len(wait.path) :]


def _unchanged(key: bytes, seen: KeyValue | None) -> rpc.Compare:
    return rpc.Compare(key=key, target=rpc.Compare.MOD, mod_revision=seen.mod_revision if seen is not None else 0)


def _deletion(key: bytes, end: bytes = b"") -> rpc.RequestOp:
    return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key, range_end=end))


def _event(
    action: str, header: rpc.ResponseHeader, node: dict[str, Any] | None = None, previous: dict[str, Any] | None = None
) -> Event:
    index = _index(header.revision)
    fields = {"action": action, "node": node, **({"prevNode": previous} if previous is not None else {})}
    is_created = action == "create" or (action == "set" and previous is None)
    return Event(action, is_created, index, header.revision, header.raft_term, go_json.dumps(fields).encode())


def _error(code: Ecode, path: bytes, header: rpc.ResponseHeader) -> V2Error:
    return V2Error(code, path[NAMESPACE_BYTES:], _index(header.revision))


def _index(revision: int) -> int:
    return max(0, revision - 1)


def _indexes(kv: KeyValue) -> dict[str, int]:
    indexes = {"modifiedIndex": _index(kv.mod_revision), "createdIndex": _index(kv.create_revision)}
    return {name: index for name, index in indexes.items() if index}


def _text(data: bytes) -> str:
    return data.decode(errors="surrogateescape")


def _length(event: kv_pb2.Event) -> int:
    return len(event.kv.key)
