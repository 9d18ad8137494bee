"""The allowances of users, by a clock of the test."""

import pytest

from quorate.api.calls.limiter import DEBT_S_MAX, Limiter
from quorate.wire.limits import LIMITS_MAX, Limit


class Clock:
    now = 1000.0

    def __call__(self):
        return self.now


def limiter_of(clock, limits, shared=None):
    limiter = Limiter(clock, shared)
    limiter.replace(limits)
    return limiter


@pytest.mark.parametrize("rate", [1, 3, 100, 1000])
def test_a_flood_gets_one_second_at_once_and_then_the_rate(rate):
    clock = Clock()
    allowance = limiter_of(clock, {"a": Limit(rate)}).allowances["a"]
    assert [""] * rate + ["calls"] == [allowance.admit(0) for _ in range(rate + 1)]
    admitted = 0
    for step in range(1, 1001):
        clock.now = 1000 + step / 100
        admitted += sum(not allowance.admit(0) for _ in range(20))
    assert pytest.approx(10 * rate, abs=1) == admitted


@pytest.mark.parametrize(("answer_bytes", "wait_s"), [(5_000, 4), (10**9, DEBT_S_MAX - 1)])
def test_a_large_answer_delays_the_next_call_by_the_announced_time(answer_bytes, wait_s):
    clock = Clock()
    allowance = limiter_of(clock, {"a": Limit(0, 1000)}).allowances["a"]
    allowance.charging(lambda _error, _body: None)(None, bytes(min(answer_bytes, 10**6)))
    assert wait_s == allowance.wait_s
    clock.now += wait_s - 0.5
    assert "bytes" == allowance.admit(1)
    clock.now += 0.5
    assert "" == allowance.admit(1)


def test_the_workers_of_a_member_share_each_allowance_and_users_share_none(tmp_path):
    limits = {f"user{number}": Limit(1) for number in range(LIMITS_MAX)}
    one, other = (limiter_of(Clock(), limits, tmp_path / "shared") for _ in range(2))
    assert {""} == {allowance.admit(0) for allowance in one.allowances.values()}
    assert {"calls"} == {allowance.admit(0) for allowance in other.allowances.values()}


def test_a_worker_without_the_shared_file_limits_by_itself(tmp_path):
    allowance = limiter_of(Clock(), {"a": Limit(1)}, tmp_path / "missing" / "shared").allowances["a"]
    assert ["", "calls"] == [allowance.admit(0), allowance.admit(0)]


def test_times_from_before_a_restart_of_the_machine_refuse_nothing(tmp_path):
    before, after = Clock(), Clock()
    before.now = 1e6
    limiter_of(before, {"a": Limit(1)}, tmp_path / "shared").allowances["a"].admit(0)
    assert "" == limiter_of(after, {"a": Limit(1)}, tmp_path / "shared").allowances["a"].admit(0)
