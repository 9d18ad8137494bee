"""Retries of one call: which endpoint to ask, when to ask the next, and which requests may be sent again.

The rule of this file: never resend a request that could then be executed twice.

- A read can always be resent. If an endpoint takes longer than its share of the time, another one is asked as well, and
  the first answer counts. The slow endpoint's answer is still accepted.
- A write is resent only if it was certainly not executed: no connection, a refused stream, a learner, a member without
  a leader. A connection that was silent for a while must answer a ping before a write is sent on it. So a frozen or
  disconnected endpoint costs a second, and not an `OutcomeUnknownError`.
"""

import asyncio
import random
import time
from typing import Final, NamedTuple

from quorate.client import errors
from quorate.client.errors import ConnectError, EtcdError, LateError, OutcomeUnknownError
from quorate.client.transport.channel import Lost, is_transient
from quorate.client.transport.pool import Link, Pool, seconds_until

RETRY_S: Final = 0.025  # between two attempts, plus or minus a tenth; as etcd's client
DOUBLES_AFTER: Final = 80  # attempts, so that a long outage is not met with 40 calls a second
DOUBLINGS_MAX: Final = 4
SHARE_S_MAX: Final = 1.5  # of one endpoint, before another is asked as well
FRESH_S: Final = 0.3  # after its last data, a connection counts as alive for this long
PING_S: Final = 1.0

LOST_CODES: Final = frozenset({errors.UNAVAILABLE, errors.DEADLINE_EXCEEDED, errors.CANCELLED})


class UnaryRequest(NamedTuple):
    """A unary call, ready to be sent."""

    path: str
    body: bytes
    metadata: tuple[tuple[str, str], ...]
    is_stream: bool = False  # the first answer counts; the server may keep the call open behind it


async def read(pool: Pool, request: UnaryRequest, deadline: float) -> bytes:
    """Send a request that changes nothing, with retries, and return its answer."""
    pending: dict[asyncio.Task[bytes], Link] = {}
    learners: set[Link] = set()
    repeats = 0
    try:
        while True:
            link = pool.other(pending.values()) if pending else await pool.next(deadline)
            if link is not None:
                pending[asyncio.create_task(_exchange(link, request, deadline))] = link
            now = time.monotonic()
            share_s = min(SHARE_S_MAX, max((deadline - now) / len(pool.links), 0.05))
            done, _ = await asyncio.wait(pending, timeout=share_s, return_when=asyncio.FIRST_COMPLETED)
            if not done:
                for link in pending.values():
                    link.demote("no answer")
            for task in done:
                link = pending.pop(task)
                try:
                    answer = task.result()
                except EtcdError as error:
                    repeats += 1
                    if isinstance(error, LateError):
                        raise LateError(pool.reasons() or error.tried) from None
                    if not _should_retry(pool, link, error, learners, is_transient(error)):
                        raise error from None
                    link.demote(error.text)
                else:
                    link.answered()
                    return answer
            if done and not pending and not await _pause(deadline, repeats):
                raise LateError(pool.reasons())
    finally:
        for task in pending:
            task.cancel()


async def write(pool: Pool, request: UnaryRequest, deadline: float) -> bytes:
    """Send a request that must not be executed twice, and return its answer."""
    learners: set[Link] = set()
    repeats = 0
    while True:
        link = await pool.next(deadline)
        if not await _is_alive(link, deadline):
            link.demote("does not answer")
        else:
            try:
                answer = await _exchange(link, request, deadline)
            except Lost as lost:
                if not lost.unsent:
                    raise OutcomeUnknownError(lost.code, lost.text, [link.endpoint.text]) from None
                link.demote(lost.text)
            except EtcdError as error:
                if not _should_retry(pool, link, error, learners, error.text == errors.NO_LEADER_TEXT):
                    if error.code in LOST_CODES and error.text != errors.LEARNER_TEXT:
                        raise OutcomeUnknownError(error.code, error.text, [link.endpoint.text]) from None
                    raise
                link.demote(error.text)
            else:
                link.answered()
                return answer
        repeats += 1
        if not await _pause(deadline, repeats):
            raise ConnectError(pool.reasons())


def _should_retry(pool: Pool, link: Link, error: EtcdError, learners: set[Link], otherwise: bool) -> bool:
    """Whether to repeat a rejected call. A learner's rejection is final only if all endpoints are learners."""
    if error.text != errors.LEARNER_TEXT:
        return otherwise
    learners.add(link)
    return len(learners) < len(pool.links)


async def _exchange(link: Link, request: UnaryRequest, deadline: float) -> bytes:
    channel = link.ready
    if channel is None:
        raise Lost(errors.UNAVAILABLE, link.reason or "the connection was lost", unsent=True)
    loop = asyncio.get_running_loop()
    call = await channel.call(request.path, request.metadata, deadline, keeps_all=True)
    probing = loop.call_later(SHARE_S_MAX, channel.probe_soon)
    try:
        call.send(request.body, ends=True)
        async with asyncio.timeout(seconds_until(deadline)):
            return await (call.receive() if request.is_stream else call.answer()) or b""
    except TimeoutError:
        raise LateError([f"{link.endpoint.text}: no answer"]) from None
    finally:
        probing.cancel()
        call.cancel()


async def _is_alive(link: Link, deadline: float) -> bool:
    """Whether the connection is alive, so that a write may be sent on it."""
    channel = link.ready
    if channel is None:
        return False
    now = time.monotonic()
    return now - channel.received_at < FRESH_S or await channel.responds(min(PING_S, max(deadline - now, 0.0)))


async def _pause(deadline: float, repeats: int) -> bool:
    """Wait briefly before the next attempt. Returns False if no time is left."""
    wait_s: float = RETRY_S * 2 ** min(repeats // DOUBLES_AFTER, DOUBLINGS_MAX)
    wait_s *= random.uniform(0.9, 1.1)  # noqa: S311 - spreads clients, guards nothing
    left_s = deadline - time.monotonic()
    await asyncio.sleep(max(min(wait_s, left_s), 0.0))
    return wait_s < left_s
