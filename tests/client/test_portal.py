"""How the iterators of the blocking client end."""

import threading

import pytest

from quorate.client.errors import ClosedError
from quorate.client.portal import Portal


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
