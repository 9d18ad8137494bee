"""The store of the v2 API compared with a simple twin, over commits, crashes and restarts."""

import json
import random
from pathlib import Path
from typing import Any

import pytest

from quorate.storage.db import schema
from quorate.storage.v2.events import EVENTS_MAX
from quorate.storage.v2.store import FIRST_INDEX, V2Tree
from quorate.wire.messages import Op
from quorate.wire.v2 import KEYS, Ecode, Event, V2Error, V2Method, V2Request, Wait, unpack_answer
from tests.storage.member import Member
from tests.storage.v2.members import NOON_NS, SECOND_NS, member_of

NAMES = ("a", "b", "_c")
STEPS = 400


class Twin:
    """Keys by path: value (None for a directory), created index, modified index, and when it expires (0: never)."""

    def __init__(self) -> None:
        self.nodes: dict[str, list[Any]] = {"": [None, 0, 0, 0]}
        self.index = FIRST_INDEX

    def do(self, request: V2Request) -> None:
        """Carry out a change. V2Error with the right code, and nothing else in it."""
        key = request.path.decode().removeprefix("/1")
        if request.method == V2Method.DELETE:
            self.delete(key, request)
        elif request.method == V2Method.POST:
            self.create(f"{key}/{self.index + 1:020}", request)
        elif request.prev_exist is False:
            self.create(key, request)
        elif request.prev_value or request.prev_index or request.prev_exist:
            self.change(key, request)
        else:
            self.set(key, request)

    def parent(self, key: str) -> None:
        """Make the directories above a key."""
        parts = key.split("/")
        above = ["/".join(parts[:end]) for end in range(1, len(parts))]
        if any(self.nodes.get(each, [None])[0] is not None for each in above):
            raise V2Error(Ecode.NOT_DIR)
        for each in above:
            self.nodes.setdefault(each, [None, self.index + 1, self.index + 1, 0])

    def create(self, key: str, request: V2Request) -> None:
        if not key:
            raise V2Error(Ecode.ROOT_READ_ONLY)
        self.parent(key)
        if key in self.nodes:
            raise V2Error(Ecode.NODE_EXIST)
        self.put(key, request)

    def set(self, key: str, request: V2Request) -> None:
        if not key:
            raise V2Error(Ecode.ROOT_READ_ONLY)
        self.parent(key)
        if key in self.nodes and self.nodes[key][0] is None:
            raise V2Error(Ecode.NOT_FILE)
        self.put(key, request)

    def put(self, key: str, request: V2Request) -> None:
        self.index += 1
        self.nodes[key] = [None if request.is_dir else request.value, self.index, self.index, self.end(request)]

    def change(self, key: str, request: V2Request) -> None:
        if not key:
            raise V2Error(Ecode.ROOT_READ_ONLY)
        node = self.found(key)
        compares = bool(request.prev_value or request.prev_index)
        if node[0] is None and (compares or request.value):
            raise V2Error(Ecode.NOT_FILE)
        self.compare(node, request)
        self.index += 1
        if node[0] is not None:
            node[0], node[2] = request.value, self.index
        node[3] = self.end(request)

    def delete(self, key: str, request: V2Request) -> None:
        compares = bool(request.prev_value or request.prev_index)
        if not key and not compares:
            raise V2Error(Ecode.ROOT_READ_ONLY)
        node = self.found(key)
        below = [other for other in self.nodes if other.startswith(f"{key}/")]
        if node[0] is None:
            if compares or not (request.is_dir or request.recursive):
                raise V2Error(Ecode.NOT_FILE)
            if below and not request.recursive:
                raise V2Error(Ecode.DIR_NOT_EMPTY)
        self.compare(node, request)
        self.remove(key)

    def remove(self, key: str) -> None:
        self.index += 1
        self.nodes = {each: node for each, node in self.nodes.items() if each != key and not each.startswith(f"{key}/")}

    def found(self, key: str) -> list[Any]:
        parts = key.split("/")
        for end in range(1, len(parts)):
            above = self.nodes.get("/".join(parts[:end]))
            if above is None:
                raise V2Error(Ecode.KEY_NOT_FOUND)
            if above[0] is not None:
                raise V2Error(Ecode.NOT_DIR)
        if key not in self.nodes:
            raise V2Error(Ecode.KEY_NOT_FOUND)
        return self.nodes[key]

    def expire(self, now_ns: int) -> None:
        while due := sorted((node[3], key) for key, node in self.nodes.items() if 0 < node[3] <= now_ns):
            self.remove(due[0][1])

    @staticmethod
    def compare(node: list[Any], request: V2Request) -> None:
        if request.prev_value not in (b"", node[0]) or request.prev_index not in (0, node[2]):
            raise V2Error(Ecode.TEST_FAILED)

    @staticmethod
    def end(request: V2Request) -> int:
        return 0 if request.ttl is None else request.time_ns + request.ttl * SECOND_NS

    def content(self) -> dict[str, tuple[Any, ...]]:
        """What a recursive listing shows: everything without a hidden part."""
        return {key: tuple(node[:3]) for key, node in self.nodes.items() if key and "/_" not in key}


def content(node: dict[str, Any]) -> dict[str, tuple[Any, ...]]:
    """The same of a listing."""
    found = {}
    for each in node.get("nodes", ()):
        value = None if each.get("dir") else each["value"].encode()
        found[each["key"]] = (value, each["createdIndex"], each["modifiedIndex"])
        found.update(content(each))
    return found


def random_request(dice: random.Random, now_ns: int, index: int) -> V2Request:
    path = KEYS + b"".join(b"/" + dice.choice(NAMES).encode() for _ in range(dice.choice((0, 1, 1, 2, 2, 3))))
    return V2Request(
        dice.choice((V2Method.PUT, V2Method.PUT, V2Method.PUT, V2Method.POST, V2Method.DELETE)),
        path,
        dice.choice((b"", b"1", b"2")),
        is_dir=dice.random() < 0.2,
        ttl=dice.choice((None, None, 1, 3)),
        prev_exist=dice.choice((None, None, None, True, False)),
        prev_value=dice.choice((b"", b"", b"", b"1")),
        prev_index=dice.choice((0, 0, 0, index, index - 1)),
        recursive=dice.random() < 0.3,
        time_ns=now_ns,
    )


def outcome(change: Any) -> int:
    try:
        change()
    except V2Error as error:
        return error.code
    return 0


def listing(member: Member) -> dict[str, tuple[Any, ...]]:
    read = V2Request(V2Method.GET, KEYS, recursive=True, time_ns=NOON_NS)
    return content(unpack_answer(member.ask(Op.V2, read.pack())).node)


@pytest.mark.parametrize("seed", range(4))
def test_the_store_does_what_its_twin_does(seed: int, tmp_path: Path) -> None:
    dice = random.Random(seed)
    member, twin, now_ns = member_of(tmp_path / "db"), Twin(), NOON_NS
    for step in range(STEPS):
        now_ns += dice.choice((0, SECOND_NS // 3))
        request = random_request(dice, now_ns, twin.index)
        where = f"seed {seed}, step {step}: {request}"
        expected = outcome(lambda: twin.do(request))  # noqa: B023 - called at once
        assert expected == outcome(lambda: unpack_answer(member.apply(Op.V2, request.pack()))), where  # noqa: B023
        if dice.random() < 0.1:
            twin.expire(now_ns)
            member.apply(Op.V2, V2Request(V2Method.SYNC, b"", time_ns=now_ns).pack())
        if dice.random() < 0.1:
            member.state.commit()
        if dice.random() < 0.05:
            member.restart()
        assert twin.index == member.state.v2.index, where
        assert twin.content() == listing(member), where
    member.close()


def done(store: V2Tree[int], method: V2Method, key: str, **fields: Any) -> Event:
    return store.do(V2Request(method, KEYS + key.encode(), time_ns=NOON_NS, **fields))


def test_history_and_times_to_live_survive_a_restart(tmp_path: Path) -> None:
    member = member_of(tmp_path / "db")
    for number in range(EVENTS_MAX + 5):
        member.apply(Op.V2, V2Request(V2Method.PUT, b"/1/a", b"%d" % number, ttl=60, time_ns=NOON_NS).pack())
    member.state.commit()
    before = member.state.v2.history.since(0)
    member.restart()
    store = member.state.v2
    assert EVENTS_MAX == len(before)
    assert before == store.history.since(0)
    expiring = store.expiry.first(NOON_NS + 60 * SECOND_NS)
    assert expiring is not None
    assert expiring.path == b"/1/a"
    with pytest.raises(V2Error, match=r"has been cleared \[9/8\]"):
        store.wait(Wait(b"/1/a", False, 8))
    member.close()


def test_a_damaged_row_is_noticed(tmp_path: Path) -> None:
    member = member_of(tmp_path / "db")
    member.apply(Op.V2, V2Request(V2Method.PUT, b"/1/a", b"v").pack())
    member.state.commit()
    member.state.database.connection.execute("UPDATE v2_node SET value = x'00'")
    with pytest.raises(schema.DamagedDatabase):
        member.restart()


def test_keys_that_expire_at_once_go_in_the_order_of_their_paths() -> None:
    orders = []
    for keys in ("abc", "cba"):
        store: V2Tree[int] = V2Tree()
        for key in keys:
            done(store, V2Method.PUT, f"/{key}", ttl=1)
        store.expire(NOON_NS + SECOND_NS)
        orders.append([change.path for change in store.history.since(FIRST_INDEX + 4)])
    assert [[b"/1/a", b"/1/b", b"/1/c"]] * 2 == orders


def test_a_key_that_is_refreshed_often_takes_no_more_memory() -> None:
    store: V2Tree[int] = V2Tree()
    for second in range(5_000):
        store.do(V2Request(V2Method.PUT, b"/1/a", ttl=10, time_ns=NOON_NS + second * SECOND_NS))
    assert len(store.expiry) == 1
    assert len(store.expiry._heap) < 2_000
    assert json.loads(store.statistics.text())["setsSuccess"] == 5_000


def test_removing_a_large_directory_tells_only_those_who_wait_for_something_that_was_there() -> None:
    store: V2Tree[str] = V2Tree()
    for number in range(3):
        done(store, V2Method.PUT, f"/d/{number}")  # type: ignore[arg-type]
    for name, path, recursive in (("there", "/d/1", False), ("missing", "/d/9", False), ("above", "/", True)):
        store.waits.add(name, Wait(KEYS + path.rstrip("/").encode(), recursive, store.index + 1, store.index))
    done(store, V2Method.DELETE, "/d", recursive=True)  # type: ignore[arg-type]
    assert {"there", "above"} == {place for place, _ in store.waits.ready(0.0)}
    assert len(store.waits) == 1


def test_a_wait_is_answered_after_a_while_so_that_nobody_waits_for_a_client_that_left() -> None:
    store: V2Tree[str] = V2Tree()
    store.waits.ready(100.0)
    store.waits.add("client", Wait(b"/1/a", False, 4, 3))
    done(store, V2Method.PUT, "/b")  # type: ignore[arg-type]
    assert [] == store.waits.ready(129.0)
    ((place, event),) = store.waits.ready(130.0)
    assert ("client", "", 4) == (place, event.action, event.etcd_index)
