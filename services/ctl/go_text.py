"""Parse and format numbers, durations, sizes and quoted strings as Go does, because scripts compare the texts."""

import re
from collections.abc import Callable
from typing import Final

from quorate.node.settings import go_values

_ESCAPES: Final = {7: r"\a", 8: r"\b", 9: r"\t", 10: r"\n", 11: r"\v", 12: r"\f", 13: r"\r", 34: r"\"", 92: r"\\"}
_UNESCAPES: Final = {"a": 7, "b": 8, "t": 9, "n": 10, "v": 11, "f": 12, "r": 13, '"': 34, "\\": 92, "'": 39}
_ESCAPED: Final = re.compile(
    rb"\\(?:([abtnvfr\"'\\])|x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-7]{3}))"
)


def parse_int(text: str, base: int = 10, bits: int = 64, signed: bool = True) -> int:
    """strconv.ParseInt or ParseUint; ValueError with Go's text. Base 0 follows the prefix."""
    name = "ParseInt" if signed else "ParseUint"
    try:
        if not text or text.strip() != text or ("_" in text and base):
            raise ValueError
        number = int(text, base) if base else go_values.read_int(text)
    except ValueError:
        raise ValueError(f'strconv.{name}: parsing "{text}": invalid syntax') from None
    low, high = (-(1 << bits - 1), (1 << bits - 1) - 1) if signed else (0, (1 << bits) - 1)
    if number < 0 and not signed:
        raise ValueError(f'strconv.{name}: parsing "{text}": invalid syntax')
    if not low <= number <= high:
        raise ValueError(f'strconv.{name}: parsing "{text}": value out of range')
    return number


def parse_duration(text: str) -> float:
    """Parse a duration such as `1m30s` or `250ms` into seconds; ValueError with Go's text."""
    try:
        return go_values.duration_ns(text) / 1e9
    except ValueError:
        reason = "missing unit in duration" if re.fullmatch(r"[-+]?[\d.]+", text) else "invalid duration"
        raise ValueError(f'time: {reason} "{text}"') from None


def duration(seconds: float) -> str:
    """Format seconds as Go prints a duration."""
    return go_values.duration_text(seconds * 1000)


def human_bytes(size: int) -> str:
    """Format a size as etcdctl does: `20 kB`, `2.1 GB`."""
    if size < 10:
        return f"{size} B"
    for power, unit in enumerate(("B", "kB", "MB", "GB", "TB", "PB", "EB")):
        if size < 1000 ** (power + 1):
            value = int(size / 1000**power * 10 + 0.5) / 10
            return f"{value:.1f} {unit}" if value < 10 else f"{value:.0f} {unit}"
    raise AssertionError(size)


def quote(raw: bytes) -> str:
    """Format bytes as Go's %q does."""
    shown = []
    for character in raw.decode(errors="surrogateescape"):
        point = ord(character)
        if point in _ESCAPES:
            shown.append(_ESCAPES[point])
        elif 0xDC80 <= point <= 0xDCFF:  # a byte that is not valid UTF-8
            shown.append(f"\\x{point - 0xDC00:02x}")
        elif character.isprintable():
            shown.append(character)
        elif point < 0x80:
            shown.append(f"\\x{point:02x}")
        else:
            shown.append(f"\\u{point:04x}" if point < 0x10000 else f"\\U{point:08x}")
    return '"' + "".join(shown) + '"'


def unquote(text: str) -> bytes:
    """The bytes of a Go string literal in double quotes; ValueError if it is malformed."""
    raw = text.encode(errors="surrogateescape")
    if len(raw) < 2 or not raw.startswith(b'"') or not raw.endswith(b'"') or re.search(rb'(?<!\\)(\\\\)*"', raw[1:-1]):
        raise ValueError("invalid syntax")
    plain = _ESCAPED.sub(_unescaped, raw[1:-1])
    if re.search(rb"\\(?![abtnvfr\"'\\xuU0-7])", raw[1:-1].replace(b"\\\\", b"")):
        raise ValueError("invalid syntax")
    return plain


def _unescaped(found: re.Match[bytes]) -> bytes:
    simple, two, four, eight, octal = found.groups()
    if simple is not None:
        return bytes((_UNESCAPES[simple.decode()],))
    if two is not None:
        return bytes((int(two, 16),))
    if octal is not None:
        return bytes((int(octal, 8) & 0xFF,))
    return chr(int(four or eight, 16)).encode()


def hexadecimal(raw: bytes) -> str:
    """Format bytes as `--hex` requires."""
    return "".join(f"\\x{byte:02x}" for byte in raw)


def shown_as(hex_wanted: bool) -> Callable[[bytes], bytes]:
    """The function that formats keys and values for the simple format."""
    return (lambda raw: hexadecimal(raw).encode()) if hex_wanted else (lambda raw: raw)
