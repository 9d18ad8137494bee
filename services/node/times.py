"""Past times as people type or paste them: `14:05`, `yesterday 14:05`, `10m`, `Sun Mar  1 14:05:00 UTC 2026`.

A time selects the state that a restore brings back, so nothing is guessed: a text with two readings is refused.
The caller supplies the clock. A zone of None is the zone of this machine, as for `datetime.astimezone`.
"""

from __future__ import annotations

import os
import re
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from pathlib import Path
from typing import Final
from zoneinfo import TZPATH, ZoneInfo

TEXT_CHARACTERS_MAX: Final = 100  # the longest form, with nanoseconds and a zone's name, has about 80
YEARLESS_DAYS_MAX: Final = 183  # a day without a year is last year's only if it is nearer than this year's
NIGHT_MINUTES_MAX: Final = 12 * 60  # of a range across midnight; a longer one is read as a time with an offset
EXAMPLES: Final = "10m, 14:05, yesterday 14:05 or 2026-03-01T14:05:00+01:00"
UNIT_S: Final = {
    name: seconds
    for names, seconds in (
        ("s sec secs second seconds", 1),
        ("m min mins minute minutes", 60),
        ("h hr hrs hour hours", 3600),
        ("d day days", 24 * 3600),
        ("w week weeks", 7 * 24 * 3600),
    )
    for name in names.split()
}

_FLAGS: Final = re.ASCII | re.IGNORECASE
_AMOUNT: Final = r"(\d+(?:\.\d+)?) ?([a-z]+)"
_DURATION: Final = re.compile(rf"(?:(?:now ?)?- ?)?(?P<amounts>(?:{_AMOUNT},? ?)+)", _FLAGS)
_MONTHS: Final = "january february march april may june july august september october november december".split()  # noqa: SIM905
_WEEKDAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_MONTH: Final = "(?:sept|" + "|".join(f"{name}|{name[:3]}" for name in _MONTHS) + ")"
_WEEKDAY: Final = "(?:" + "|".join(f"{name}|{name[:3]}" for name in _WEEKDAYS) + ")"
_DAY: Final = (
    r"today|yesterday|\d{4}[-/.]\d\d?[-/.]\d\d?"
    rf"|(?:{_MONTH}\.? \d\d?|\d\d?\.?[ /-]{_MONTH})(?:(?:,? |[/-])\d{{4}})?"
)
_OFFSET: Final = r"(?:utc|gmt)?([+-])(\d\d?)(?::?([0-5]\d))?"
_NO_ZONE: Final = rf"(?!(?:today|yesterday|on|{_MONTH}|{_WEEKDAY})\b)"
_ABBREVIATION: Final = rf"{_NO_ZONE}(?!(?:[ap]m|ago|last|next|past)\b)(?:(?-i:[A-Z]{{3,5}})|[a-z]{{2,3}}t|utc)"
_CLOCK: Final = re.compile(
    rf"(?:(?:(?P<weekday>{_WEEKDAY}),? )?(?P<day>{_DAY})(?:t|_|(?<=/\d{{4}}):|,? (?:at |- |@ )?))?"
    r"(?P<hour>\d\d?)(?::(?P<minute>\d\d)(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?|(?= ?[ap]m\b))"
    r"(?: ?(?P<half>[ap]m)\b)?(?: (?P<year>\d{4}))?"
    # A name behind an offset only repeats it, as in the times that Go, JavaScript and `describe` print.
    rf"(?: ?(?P<offset>{_OFFSET})"
    rf"(?: (?P<echo>{_ABBREVIATION}|[+-]\d{{2,4}})| \((?:{_ABBREVIATION}|\w+/[\w/+-]+|[a-z ]+ time)\))?"
    rf"| ?(?P<zone>{_NO_ZONE}[a-z][\w/+-]*))?"
    rf"(?(year)|(?: (?P<late_year>\d{{4}}))?)(?(day)|(?:,? (?:on )?(?P<late_day>{_DAY}))?)",
    _FLAGS,
)
_REWRITES: Final = (  # pasted text -> a form of `_CLOCK`
    (r"""^[\["'\u201c](.+)[\]"'\u201d]$""", r"\1"),
    (r" m=[+-][\d.]+$", ""),  # Go's reading of the monotonic clock
    (r"^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)", r"\1-\2-\3T\4:\5:\6"),  # the basic format of ISO 8601
    (r"^([IWEF]\d{4} [\d:]{8}\.\d+) \d+(?: \S+:\d+\])?$", r"\1"),  # klog's thread id and source line
    (r"^[IWEF](0[1-9]|1[0-2])(\d\d) ", lambda found: f"{_MONTHS[int(found[1]) - 1][:3]} {found[2]} "),  # Kubernetes
)
_POSIX_ZONE: Final = re.compile(r"(?:[a-z]{3,}|<[\w+-]{3,}>)[+-]?\d.*|utc|gmt|", _FLAGS)
_REFUSALS: Final = (  # texts that look like a time -> the reason
    (r"[+-]?\d+", "could be a revision or a time: add a unit, as in 10m, or put @ before seconds since 1970"),
    (_DAY, "is a whole day: add a time of day, such as 00:00"),
    (r"(tomorrow|in |\+|now ?\+).*", "is in the future"),
    (
        r"(?:[a-z]+,? )?\d\d?[/.-]\d\d?[/.-]\d\d.*",
        "leaves the order of day and month open: write the date as YYYY-MM-DD",
    ),
)


class BadTime(ValueError):
    """The text names no single past instant. The message is one sentence that quotes the text."""


def parse(text: str, now: datetime, zone: tzinfo | None = None) -> datetime:
    """The instant that the text names, in the text's own zone or else in `zone`; BadTime if it is after `now`.

    `now` must be aware. A time of day without a date is today's.
    """
    words = _normalized(text)
    try:
        instant = _instant(words, now, zone)
    except BadTime as reason:
        raise BadTime(f"{words!r} {reason}") from None
    except (OverflowError, OSError, ValueError):
        raise BadTime(f"{words!r} is not in the calendar: check the range of each number") from None
    if instant.timestamp() > now.timestamp():
        clock = _CLOCK.fullmatch(words)
        hint = f"; for the day before, write 'yesterday {words}'" if clock and not _day_word(clock) else ""
        raise BadTime(f"{words!r} is in the future: it is now {describe(now.astimezone(instant.tzinfo))}{hint}")
    return instant


def last_ms(text: str, now: datetime, zone: tzinfo | None = None) -> int:
    """The last millisecond since 1970 that a text includes; BadTime as for `parse`.

    The store records whole seconds, so a time includes all of its second: `14:05` ends at 14:05:00.999, and `now` up to
    a second after `now`. A text with a fraction of a second means exactly that instant.
    """
    instant, words = parse(text, now, zone), _normalized(text)
    clock = _CLOCK.fullmatch(words)
    is_exact = bool(clock["fraction"]) if clock else words.startswith("@") and "." in words
    seconds = int(instant.replace(microsecond=0).timestamp())
    return seconds * 1000 + (instant.microsecond // 1000 if is_exact else 999)


def is_relative(text: str) -> bool:
    """Whether a text that `parse` accepts counts back from now, so that its instant depends on no zone."""
    words = _normalized(text)
    return not words.startswith("@") and not _CLOCK.fullmatch(words)


def needs_zone(text: str) -> bool:
    """Whether the text is a time of day that names no zone, or only an abbreviation."""
    clock = _CLOCK.fullmatch(_normalized(text))
    return clock is not None and not _zone(clock["offset"] or clock["zone"] or "")


def describe(instant: datetime) -> str:
    """An aware time with its zone, such as `2026-03-01 14:05:00 +01:00 (Europe/Berlin)`. `parse` reads it again."""
    clock, offset = f"{instant:%Y-%m-%d %H:%M:%S}", instant.isoformat(timespec="seconds")[19:]
    name = getattr(instant.tzinfo, "key", None) or instant.tzname() or ""
    if name == "UTC":
        return f"{clock} UTC"
    return f"{clock} {offset} ({name})" if name[:1].isalpha() and not name.startswith("UTC") else f"{clock} {offset}"


def zone_named(name: str) -> tzinfo:
    """The zone of a name such as `Europe/Berlin`, `UTC` or `+01:00`; BadTime if there is none."""
    if zone := _zone(name):
        return zone
    shown = name[:TEXT_CHARACTERS_MAX]
    raise BadTime(f"{shown!r} is no known time zone: write UTC, an offset such as +01:00, or a name like Europe/Berlin")


def _normalized(text: str) -> str:
    words = " ".join(text.replace("\u2212", "-").split())
    if len(words) > TEXT_CHARACTERS_MAX:
        return f"{words[:TEXT_CHARACTERS_MAX]}..."
    for pattern, replacement in _REWRITES:
        words = re.sub(pattern, replacement, words, flags=re.ASCII)
    return words


def _instant(words: str, now: datetime, zone: tzinfo | None) -> datetime:
    if words.lower() == "now":
        return now.astimezone(zone)
    if re.fullmatch(r"@\d+(\.\d+)?", words, _FLAGS):
        return datetime.fromtimestamp(float(words[1:]), UTC).astimezone(zone)
    if clock := _CLOCK.fullmatch(words):
        return _on_the_clock(clock, now, zone)
    if duration := _DURATION.fullmatch(re.sub(r" ago$", "", words, flags=_FLAGS)):
        return (now.astimezone(UTC) - _length(duration["amounts"])).astimezone(zone)
    for pattern, reason in _REFUSALS:
        if re.fullmatch(pattern, words, _FLAGS):
            raise BadTime(reason)
    raise BadTime(f"is not a time: write it like {EXAMPLES}")


def _length(amounts: str) -> timedelta:
    """Elapsed time: a day has 24 hours, also when the clocks were changed in it."""
    seconds = 0.0
    for amount, unit in re.findall(_AMOUNT, amounts, _FLAGS):
        if unit == "M":
            raise BadTime("could mean minutes or months: write m for minutes, or d for days")
        if unit.lower() not in UNIT_S:
            raise BadTime(f"has the unknown unit {unit!r}: use s, m, h, d or w")
        seconds += float(amount) * UNIT_S[unit.lower()]
    return timedelta(seconds=seconds)


def _on_the_clock(clock: re.Match[str], now: datetime, zone: tzinfo | None) -> datetime:
    if _may_be_range(clock):
        raise BadTime("could be a range: give one time, and put a space before an offset")
    name = clock["offset"] or clock["zone"] or ""
    named = _zone(name) if name else None
    if named and (echo := _zone(clock["echo"] or "")) and echo.utcoffset(None) != named.utcoffset(None):
        raise BadTime("has two time zones: keep one")
    zone = named or zone
    if zone is None:
        _check_machine_zone()
    wall = datetime.combine(_day(clock, now.astimezone(zone).date()), _time_of_day(clock))
    weekday = _WEEKDAYS[wall.weekday()]
    if not weekday.startswith((clock["weekday"] or "").lower()):
        raise BadTime(f"has the wrong weekday: {wall:%Y-%m-%d} is a {weekday.title()}")
    readings = _readings(wall, zone)
    if not readings:
        raise BadTime("did not occur, because the clocks were put forward over it: add an offset or use another time")
    if name and not named:  # an abbreviation has a meaning only within one zone: CST is in Chicago and in China
        readings = [each for each in readings if each.tzname() == name.upper()]
        if not readings:
            raise BadTime("has an unclear time zone: write UTC, an offset such as +01:00, or a name like Europe/Berlin")
    if len(readings) > 1:
        first, second = (each.isoformat() for each in readings)
        raise BadTime(f"occurs twice, because the clocks are put back: write {first} or {second}")
    return readings[0]


def _may_be_range(clock: re.Match[str]) -> bool:
    """Whether a negative offset also reads as the end of a range, as in `9:00-10:00`. Programs print no ranges."""
    end = re.fullmatch(r"-(\d\d?)(?::(\d\d))?", clock["offset"] or "")
    start_text = clock.string[: clock.start("offset")]
    if not end or start_text.endswith(" ") or re.match(r"\d{4}-\d\d-\d\d(t|.\d\d:\d\d:\d\d)", start_text, _FLAGS):
        return False
    start = _time_of_day(clock)
    minutes = 60 * (int(end[1]) - start.hour) + int(end[2] or 0) - start.minute
    return len(end[1]) == 1 or minutes > 0 or minutes + 24 * 60 <= NIGHT_MINUTES_MAX


def _check_machine_zone() -> None:
    """The C library takes a TZ that it does not know as UTC."""
    name = os.environ.get("TZ", "").removeprefix(":")
    folders = [os.environ["TZDIR"]] if os.environ.get("TZDIR") else TZPATH
    if not _POSIX_ZONE.fullmatch(name) and not any(Path(folder, name).is_file() for folder in folders):
        raise BadTime(f"needs a time zone, but TZ={name[:40]!r} is unknown here: correct TZ, or add UTC or an offset")


def _day_word(clock: re.Match[str]) -> str:
    return (clock["day"] or clock["late_day"] or "").lower()


def _day(clock: re.Match[str], today: date) -> date:
    word, year = _day_word(clock), clock["year"] or clock["late_year"]
    numbers, name = re.findall(r"\d+", word), re.search(_MONTH, word)
    if year and not (name and len(numbers) == 1):
        raise BadTime(f"has the stray number {year}: write an offset with its sign, and a date as YYYY-MM-DD")
    if not numbers:
        return today - timedelta(days=word == "yesterday")
    if not name:
        return date(*map(int, numbers))
    month, day = [each[:3] for each in _MONTHS].index(name[0][:3]) + 1, int(numbers[0])
    if year := year or "".join(numbers[1:]):
        return date(int(year), month, day)
    found = date(today.year, month, day)
    return found.replace(year=today.year - 1) if (found - today).days > YEARLESS_DAYS_MAX else found


def _time_of_day(clock: re.Match[str]) -> time:
    hour = int(clock["hour"])
    if clock["half"]:
        if not 1 <= hour <= 12:
            raise BadTime("mixes two clocks: with am or pm, the hour is 1 to 12")
        hour = hour % 12 + (12 if clock["half"].lower() == "pm" else 0)
    microsecond = int((clock["fraction"] or "").ljust(6, "0")[:6])
    return time(hour, int(clock["minute"] or 0), int(clock["second"] or 0), microsecond)


def _readings(wall: datetime, zone: tzinfo | None) -> list[datetime]:
    """The instants at which the clocks of the zone show this time, in order: none, one or two."""
    whole = wall.replace(microsecond=0, tzinfo=zone)
    candidates = sorted({whole.replace(fold=fold).timestamp() for fold in (0, 1)})
    instants = (datetime.fromtimestamp(each, UTC).astimezone(zone) for each in candidates)
    exact = (each.replace(microsecond=wall.microsecond) for each in instants)
    return [each for each in exact if each.replace(tzinfo=None) == wall]


def _zone(name: str) -> tzinfo | None:
    if name.upper() in ("Z", "UTC", "GMT"):
        return UTC
    if offset := re.fullmatch(_OFFSET, name, _FLAGS):
        sign, hours, minutes = offset.groups()
        length = timedelta(hours=int(hours), minutes=int(minutes or 0))
        return timezone(-length if sign == "-" else length) if int(hours) < 24 else None
    if not re.fullmatch(r"[a-z]+(/[\w+-]{1,30}){1,2}", name, _FLAGS):
        return None
    try:
        return ZoneInfo(name)
    except (KeyError, OSError, ValueError):
        return None
