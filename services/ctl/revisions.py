"""A time wherever a revision goes. A member finds the revision; standard error says what was understood."""

from __future__ import annotations

import sys
from dataclasses import replace
from datetime import UTC, datetime

from quorate.ctl import go_text
from quorate.ctl.failures import bad_arguments
from quorate.ctl.rest_calls import RestClient
from quorate.ctl.settings import Settings
from quorate.node import times


def of_word(settings: Settings, word: str, base: int = 10) -> int:
    """The revision that a word names: a number is a revision, and any other word is a time."""
    try:
        return go_text.parse_int(word, base)
    except ValueError:
        return at_time(settings, word)


def at_time(settings: Settings, text: str) -> int:
    """The revision at a time, which is in the zone of this machine unless it names one.

    A time such as `10m` is counted on the member's clock, as the times of changes are.
    """
    try:
        typed = times.parse(text, datetime.now(UTC))
    except times.BadTime as reason:
        raise bad_arguments(str(reason)) from None
    wanted = text if times.is_relative(text) else typed.astimezone(UTC).isoformat()
    answer = RestClient(replace(settings, write_out="json")).get("/revision", at=wanted)
    instant = datetime.fromisoformat(answer["time"]).astimezone(None if times.is_relative(text) else typed.tzinfo)
    print(f"{times.describe(instant)} is revision {answer['revision']}.", file=sys.stderr)
    return int(answer["revision"])
