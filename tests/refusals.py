"""Calls that must fail with an error of etcd's catalogue."""

from collections.abc import Callable
from typing import Any

from quorate.wire.errors import CallFailed, EtcdError


def error_of(call: Callable[..., object], *arguments: Any, **options: Any) -> EtcdError | None:
    """The error that the call raises, or None if it succeeds."""
    try:
        call(*arguments, **options)
    except CallFailed as failure:
        return failure.error
    return None


def fails(error: EtcdError, call: Callable[..., object], *arguments: Any, **options: Any) -> None:
    found = error_of(call, *arguments, **options)
    assert error == found, f"expected {error}, got {found}"
