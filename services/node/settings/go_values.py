"""Read and print values as Go's flag package does, and accept further spellings that have only one meaning.

Examples of the latter are `read_bool("yes")` and `read_ms("100ms")`, which etcd rejects. ValueError carries Go's words,
"parse error".
"""

from __future__ import annotations

import math
import re
from typing import Final

TRUE: Final = frozenset(("1", "t", "true", "y", "yes", "on"))
FALSE: Final = frozenset(("0", "f", "false", "n", "no", "off"))

_OCTAL: Final = re.compile(r"[+-]?0[0-7_]+")
_WHOLE_FLOAT: Final = re.compile(r"[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d{1,2})?")

_DURATION_PART: Final = re.compile(r"(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h|d|w)")
_UNIT_NS: Final = {"ns": 1, "us": 1e3, "µs": 1e3, "μs": 1e3, "ms": 1e6, "s": 1e9, "m": 60e9, "h": 3600e9}
_UNIT_NS.update(d=24 * 3600e9, w=7 * 24 * 3600e9)  # Go has neither


def read_bool(text: str) -> bool:
    """Read a boolean in any letter case: the words of strconv.ParseBool and those of YAML."""
    word = text.lower()
    if word not in TRUE | FALSE:
        raise ValueError("parse error")
    return word in TRUE


def parse_bool(text: str) -> bool:
    """strconv.ParseBool; ValueError with Go's text."""
    if text in ("1", "t", "T", "TRUE", "true", "True"):
        return True
    if text in ("0", "f", "F", "FALSE", "false", "False"):
        return False
    raise ValueError(f'strconv.ParseBool: parsing "{text}": invalid syntax')


def read_int(text: str) -> int:
    """Read a number as strconv.ParseInt does with base 0, where a leading zero means octal."""
    try:
        return int(text, 8 if _OCTAL.fullmatch(text) else 0)
    except ValueError:
        raise ValueError("parse error") from None


def read_whole(text: str) -> int:
    """Read an integer, or a float without a fraction: programs write 8589934592.0 or 1e3 into files."""
    if _WHOLE_FLOAT.fullmatch(text) and not text.lstrip("+-").isdigit() and float(text).is_integer():
        return int(float(text))
    return read_int(text)


def read_ms(text: str) -> int:
    """Read milliseconds: a bare number, or a duration."""
    try:
        return read_whole(text)
    except ValueError:
        return duration_ms(text)


def duration_ns(text: str) -> int:
    """Nanoseconds of a Go duration such as 1h2m3.5s, or of days and weeks such as 30d; ValueError on anything else."""
    sign = -1 if text.startswith("-") else 1
    unsigned = text.removeprefix("-") if sign < 0 else text.removeprefix("+")
    if unsigned == "0":
        return 0
    parts = _DURATION_PART.findall(unsigned)
    if not parts or "".join(number + unit for number, unit in parts) != unsigned:
        raise ValueError("parse error")
    total_ns = sum(float(number) * _UNIT_NS[unit] for number, unit in parts)
    if total_ns >= 1 << 63:  # Go's durations are signed 64-bit numbers
        raise ValueError("parse error")
    return sign * round(total_ns)


def duration_ms(text: str) -> int:
    """Whole milliseconds of a Go duration; a shorter duration becomes 1."""
    return math.ceil(duration_ns(text) / 1e6)


def duration_text(milliseconds: float) -> str:
    """Format milliseconds as Go prints a duration: `1.5ms`, `2m0.25s`."""
    nanoseconds = round(milliseconds * 1e6)
    if nanoseconds == 0:
        return "0s"
    sign, nanoseconds = ("-", -nanoseconds) if nanoseconds < 0 else ("", nanoseconds)
    if nanoseconds < 1_000_000_000:
        unit, size = next(u for u in (("ns", 1), ("µs", 1000), ("ms", 1_000_000)) if nanoseconds < u[1] * 1000)
        return f"{sign}{_decimal(nanoseconds, size)}{unit}"
    minutes, rest = divmod(nanoseconds, 60_000_000_000)
    hours, minutes = divmod(minutes, 60)
    shown = f"{_decimal(rest, 1_000_000_000)}s"
    if hours:
        return f"{sign}{hours}h{minutes}m{shown}"
    return f"{sign}{minutes}m{shown}" if minutes else sign + shown


def _decimal(number: int, size: int) -> str:
    whole, part = divmod(number, size)
    digits = str(part).rjust(len(str(size)) - 1, "0").rstrip("0") if part else ""
    return f"{whole}.{digits}" if digits else str(whole)
