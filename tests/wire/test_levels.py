"""When a cluster may use new features, and what an operator reads otherwise."""

from collections.abc import Mapping

import pytest

from quorate.wire import levels
from quorate.wire.levels import Feature, Level


def test_every_level_has_a_feature_and_a_first_version() -> None:
    features = [value for value in vars(levels).values() if isinstance(value, Feature)]
    assert list(levels.SINCE) == sorted({feature.level for feature in features})


def test_the_entry_that_raises_the_level_survives_packing() -> None:
    assert Level(1, "0.2.0", 7) == levels.unpack(levels.pack(1), 7)
    assert levels.unpack(b'{"id": 2, "name": "two"}', 7) is None


@pytest.mark.parametrize(
    "payload",
    [
        b'{"level": "1", "since": "0.2.0"}',
        b'{"level": 1}',
        b'{"level": 256, "since": ""}',
        b'{"level": -1, "since": ""}',
    ],
)
def test_a_malformed_level_is_refused(payload: bytes) -> None:
    with pytest.raises(ValueError, match="not a level"):
        levels.unpack(payload, 7)


@pytest.mark.parametrize(
    ("known", "sentence"),
    [
        ({"a": 1, "b": 2}, ""),
        ({"a": 1, "b": 0, "c": None}, "quorate: member b is too old for this call: upgrade to 0.2.0 or newer"),
        ({"a": 0, "b": 0}, "quorate: members a, b are too old for this call: upgrade to 0.2.0 or newer"),
        ({"a": 1, "b": None}, "quorate: member b is not connected, and this call needs 0.2.0 or newer on all members"),
    ],
)
def test_all_members_have_to_know_a_level(known: Mapping[str, int | None], sentence: str) -> None:
    assert sentence == levels.objection(1, known)
