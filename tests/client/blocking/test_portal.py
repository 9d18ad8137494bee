"""How the iterators of the blocking client end."""

import asyncio
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from quorate.client.blocking.portal import Portal
from quorate.client.errors import ClosedError


class Source:
    """Endless items. Unlike a generator, it is not closed by the garbage collector."""

    def __init__(self):
        self.closed = threading.Event()

    async def __anext__(self):
        return "item"

    async def aclose(self):
        self.closed.set()


def test_leaving_a_loop_early_closes_the_source():
    portal, source = Portal(), Source()
    for _ in portal.iterate(source):
        assert not source.closed.is_set()
        break
    assert source.closed.is_set()
    portal.close()


def test_an_iterator_collected_in_the_thread_of_the_event_loop_does_not_block_it():
    portal, source = Portal(), Source()
    items = portal.iterate(source)
    next(items)
    portal.started().call_soon_threadsafe(items.close)
    assert source.closed.wait(10)
    portal.close()  # not in a fixture: it would wait for a blocked loop


def test_an_iterator_of_a_closed_client_fails_instead_of_seeming_complete():
    portal = Portal()
    items = portal.iterate(Source())
    next(items)
    portal.close()
    with pytest.raises(ClosedError):
        next(items)


def test_a_call_fails_when_the_loop_dies_under_it() -> None:
    async def stop_and_hang() -> None:
        asyncio.get_running_loop().stop()
        await asyncio.Event().wait()

    portal = Portal()
    for _ in range(2):
        with pytest.raises(ClosedError, match="event loop has stopped"):
            portal.run(stop_and_hang())
    portal.close()


def test_clients_work_side_by_side_under_gevent() -> None:
    program = """
from gevent import monkey, spawn
monkey.patch_all()
from quorate.client import Client
from tests.client.transport.test_http2 import GOOD, scripted

with scripted(GOOD) as endpoint:
    clients = [Client(endpoint) for _ in range(3)]
    print([each.get().count for each in [spawn(client.get, "k") for client in clients]])
    clients[0].close()
    print(clients[1].get("k").count)
"""
    root = Path(__file__).parents[3]
    done = subprocess.run([sys.executable, "-c", program], cwd=root, capture_output=True, timeout=60, check=False)
    assert done.stdout == b"[1, 1, 1]\n1\n", done.stderr


def test_importing_the_library_adds_no_stand_in_for_a_module() -> None:
    program = """
import sys, quorate.client
print([name for name, module in sys.modules.items() if type(module).__module__.startswith("quorate")])
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, check=True).stdout == b"[]\n"
