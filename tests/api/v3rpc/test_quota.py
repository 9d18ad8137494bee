"""The quota check in the api worker."""

from typing import cast

import pytest

from quorate.api.calls.ring import Ring
from quorate.api.v3rpc.quota import NEAR_BYTES, Quota
from quorate.wire import errors
from quorate.wire.identity import NODE
from quorate.wire.messages import SPACE, UNBOUNDED, Kind, Op, Part


class RingOfStorage:
    """The part of a ring that the quota check uses. Records the requests to storage."""

    def __init__(self) -> None:
        self.local = "the lane of this member"
        self.asked: list[tuple[object, ...]] = []

    def on_message(self, part: Part, kind: Kind, handler: object) -> None:
        assert (part, kind) == (Part.STORAGE, Kind.SPACE)
        self.report_space = handler

    def add(self, *asked: object) -> None:
        self.asked.append(asked)


def test_a_write_beyond_the_quota_is_rejected_after_the_alarm() -> None:
    ring = RingOfStorage()
    quota = Quota(cast(Ring, ring))
    told: list[object] = []

    def refuses(cost_bytes: int) -> bool:
        return quota.refuses(cost_bytes, lambda *outcome: told.append(outcome), None)

    assert not refuses(10**12)
    ring.report_space(SPACE.pack(1000))
    assert quota.is_near
    assert not refuses(999)
    assert not refuses(0)
    assert [] == ring.asked
    assert refuses(1000)
    ((lane, op, body, raised, expires_at, identity),) = ring.asked
    assert (ring.local, Op.OUT_OF_SPACE, None, NODE) == (lane, op, expires_at, identity)
    assert (1000).to_bytes(8, "little") == body
    assert [] == told
    assert callable(raised)
    raised(errors.TIMEOUT, b"")
    assert [(errors.NO_SPACE, b"")] == told


@pytest.mark.parametrize(
    ("left", "near"), [(UNBOUNDED, False), (NEAR_BYTES, False), (NEAR_BYTES - 1, True), (-5, True)]
)
def test_costs_are_checked_only_close_to_the_quota(left: int, near: bool) -> None:
    ring = RingOfStorage()
    quota = Quota(cast(Ring, ring))
    ring.report_space(SPACE.pack(left))
    assert near is quota.is_near
