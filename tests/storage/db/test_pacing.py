"""Background work: slices of equal length in time, and pauses between them."""

import time
from types import SimpleNamespace

import pytest

from quorate.storage.db.upkeep import PAUSE_SHARE, SLICE_S, Rest, next_size
from quorate.wire import system


def test_the_next_slice_is_as_large_as_its_time_allows() -> None:
    assert next_size(100, 4 * SLICE_S, 8, 128) == 25
    assert next_size(20, SLICE_S / 10, 8, 128) == 40  # grows step by step
    assert next_size(20, 0.0, 8, 30) == 30
    assert next_size(20, 1.0, 8, 128) == 8


def test_a_long_slice_is_followed_by_a_longer_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 5.0
    monkeypatch.setattr(system, "clock", SimpleNamespace(time=time.time, perf_counter=lambda: now))
    rest = Rest()
    assert not rest.is_on
    rest.begin(0.25)
    now += 0.25 * PAUSE_SHARE - 0.01
    assert rest.is_on
    now += 0.02
    assert not rest.is_on
