"""Ends a failed call: a refusal becomes its error; a fault of this process becomes INTERNAL, with a stack trace in the
log.

A fault ends one call of one client. The process and all other calls continue. The caller learns nothing about the
cause. As after any INTERNAL error, it does not know whether a write happened.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Final

from google.protobuf.message import DecodeError

from quorate.api.calls.protocols import Done, DoneInParts, InParts
from quorate.node import logs
from quorate.wire import errors
from quorate.wire.errors import CallFailed, EtcdError

MESSAGE: Final = "a call failed by a fault of this program"

log = logs.named("api")


def outcome(error: Exception) -> EtcdError:
    """The error for the caller, whether the call ended with a refusal, an unreadable request or a fault."""
    if isinstance(error, CallFailed):
        return error.error
    if isinstance(error, DecodeError):
        return errors.MALFORMED_REQUEST
    return report(error)


def report(error: BaseException, **fields: object) -> EtcdError:
    """Log the fault once. Returns the error for the caller."""
    log.fault(MESSAGE, error, **fields)
    return errors.INTERNAL_FAULT


def after(done: Done, proceed: Callable[[], object]) -> Done:
    """Calls `proceed` after a success, and passes an error to `done`. `proceed` may raise CallFailed."""

    def checked(error: EtcdError | None, _answer: bytes) -> None:
        if error:
            done(error, b"")
            return
        try:
            proceed()
        except CallFailed as failed:
            done(failed.error, b"")

    return checked


def answer_one(done: Done, error_id: int, answer: bytes) -> None:
    """Complete one command with the result from the ring. With `error_id` 0, `answer` is the response; otherwise it is
    the error's own text.
    """
    try:
        if error_id:
            answer_error(done, error_id, answer)
        else:
            done(None, answer)
    except Exception as fault:  # any fault here affects this call only
        answer_fault(done, fault)


def answer_in_parts(done: DoneInParts, parts: InParts) -> None:
    """Complete one command with a large response."""
    try:
        done(None, parts)
    except Exception as fault:  # any fault here affects this call only
        answer_fault(done, fault)


def answer_error(done: Done, error_id: int, text: bytes) -> None:
    """Complete a call with the error of this number. A non-empty `text` replaces the error's usual text."""
    error = errors.by_id(error_id)
    done(error.with_text(text.decode()) if text else error, b"")


def answer_fault(done: Done, fault: Exception) -> None:
    """The callback raised while it processed the answer. Call it again with an error, which it passes on unchanged."""
    with contextlib.suppress(Exception):  # the fault is already in the log
        done(report(fault), b"")
