"""Calls that storage must refuse."""

from collections.abc import Callable
from typing import Any

import pytest

from quorate.wire.errors import CallFailed, EtcdError


def fails(error: EtcdError, call: Callable[..., object], *arguments: Any, **options: Any) -> None:
    with pytest.raises(CallFailed) as failure:
        call(*arguments, **options)
    assert error == failure.value.error, f"expected {error}, got {failure.value.error}"
