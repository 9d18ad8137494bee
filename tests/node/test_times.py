"""Times as people type them."""

import random
import time
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from harness import seeds
from quorate.node import times

BERLIN = ZoneInfo("Europe/Berlin")
NOW = datetime(2026, 10, 25, 15, 30, tzinfo=UTC)  # 16:30 in Berlin, where the clocks went back at 03:00
UNDERSTOOD = {
    "2026-10-25T16:30:00+01:00": ["now", " NOW ", "0s", "16:30"],
    "2026-10-25T16:20:00+01:00": ["10m", "10 min", "10 Minutes ago", "-10m", "now-10m", "now - 600s", "@1792941600"],
    "2026-10-25T15:00:00+01:00": ["1h30m ago", "1.5h", "1 hour, 30 minutes ago", "1h 30m", "3pm", "3:00\u202fPM"],
    "2026-10-24T17:30:00+02:00": ["1d", "24h", "1 day ago"],
    "2026-10-25T14:05:00+01:00": [
        *("14:05", "14:05:00", "today 14:05", "2:05 pm", "14:05 CET", "2026-10-25 14:05", "2026-10-25T14:05"),
        *("2026-10-25t14:05:00+01:00", "2026-10-25 14:05 +0100", "14:05+01", "14:05 UTC+1", "2026-10-25_14:05"),
        "2026-10-25 14:05:00 +0100 CET",
    ],
    "2026-10-25T14:05:00+04:00": ["2026-10-25 14:05:00 +0400 +04", "Sun Oct 25 14:05:00 +04 2026"],
    "2026-10-24T14:05:00+01:00": ["14:05 +01:00 yesterday", "14:05 +0100 CET yesterday", "14:05+01 on Oct 24"],
    "2026-10-24T14:05:00+02:00": [
        "14:05 yesterday",
        "2:05pm, 24 Oct",
        "14:05 2026-10-24",
        "yesterday 14:05",
        "Yesterday at 14:05",
        "yesterday, 2:05pm",
    ],
    "2026-10-25T00:05:00+02:00": ["0:05", "12:05am"],
    "2026-10-25T12:05:00+01:00": ["12:05pm"],
    "2026-10-25T02:30:00+02:00": ["02:30 CEST", "02:30+02:00"],
    "2026-10-25T02:30:00+01:00": ["02:30 cet", "02:30+01:00"],
    "2026-10-25T14:05:00+00:00": ["14:05Z", "14:05 utc", "2026-10-25T14:05:00Z", "14:05 GMT"],
    "2026-10-25T14:05:00.123456+00:00": ["2026-10-25T14:05:00.123456789Z", "14:05:00,123456 UTC"],
    "2026-10-25T08:00:00-05:30": ["08:00-05:30", "8am -0530"],
    "2026-10-24T09:00:00-10:00": ["yesterday 9:00 -10:00", "2026-10-24T09:00-10:00", "2026-10-24 09:00:00-10:00"],
    "2026-10-24T14:05:00.123456+02:00": ["E1024 14:05:00.123456    1234", "I1024 14:05:00.123456 7 main.go:12]"],
    "2026-10-26T00:10:00+09:00": ["00:10 Asia/Tokyo", "00:10+09:00"],  # it is Monday there already
}
REFUSED = {
    "could be a revision": ["812", "1792941600", "-5", "0"],
    "could be a range": [
        *("yesterday 9:00-10:00", "14:05-14:10", "2026-10-24 09:00-10:00", "9:00-10:00 yesterday", "9am-10"),
        *("yesterday 23:00-01:00", "11:00-1:00", "yesterday 9:00:00-10:00"),
    ],
    "whole day": ["yesterday", "today", "2026-10-01"],
    "in the future": [
        "16:31",
        "Oct 26 14:05",
        "2027-01-01 00:00",
        "tomorrow 14:05",
        "in 10m",
        "+10m",
        "now+1h",
        "@1792942201",
    ],
    "write 'yesterday 23:00'": ["23:00"],
    "order of day and month": ["01/02/2026 14:05", "1.2.26", "01-02-2026"],
    "write 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00": ["02:30", "02:30 Europe/Berlin"],
    "did not occur": ["2026-03-29 02:30", "2026-03-08 02:00 America/New_York"],
    "unclear time zone": ["14:05 CST", "14:05 CEST", "14:05 Europe/Nowhere", "14:05 +25:00", "14:05 ago"],
    "wrong weekday": ["Sat Oct 25 14:05:00 UTC 2026", "Mon 2026-10-25 14:05:00 UTC"],
    "two time zones": ["14:05 +0100 UTC", "14:05 +0400 +05"],
    "stray number": ["14:05 2025", "2026-10-24 14:05 0100", "yesterday 14:05 2025", "Oct 24 2026 14:05 2025"],
    "minutes or months": ["10M"],
    "unknown unit": ["10y", "2 months ago", "10ms"],
    "two clocks": ["14:05pm", "0:30am"],
    "not in the calendar": ["25:00", "14:60", "2026-02-30 10:00", "0000-01-01 00:00", "9" * 30 + "w", "@" + "9" * 30],
    "is not a time": ["", "soon", "1h30", "14.05", "14:5", "\u0661\u0660m", "10m\0", "1m" * 500, "\udcff"],
}


def cases(table):
    return [pytest.param(text, result, id=ascii(text[:40])) for result, texts in table.items() for text in texts]


@pytest.fixture
def machine_in_berlin(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("machine_in_berlin")
@pytest.mark.parametrize(("text", "expected"), cases(UNDERSTOOD))
def test_a_time_is_understood_in_a_given_zone_and_in_that_of_the_machine(text, expected):
    assert [expected] * 2 == [times.parse(text, NOW, zone).isoformat() for zone in (BERLIN, None)]


@pytest.mark.usefixtures("machine_in_berlin")
@pytest.mark.parametrize(("text", "reason"), cases(REFUSED))
def test_a_refusal_gives_the_reason_in_one_printable_line(text, reason):
    for zone in (BERLIN, None):
        with pytest.raises(times.BadTime) as refusal:
            times.parse(text, NOW, zone)
        assert reason in str(refusal.value)
        assert str(refusal.value).isprintable()
        assert len(str(refusal.value)) < 250


def test_the_second_reading_of_a_repeated_hour_is_in_the_future_during_the_first():
    during = datetime(2026, 10, 25, 2, 45, tzinfo=BERLIN)
    with pytest.raises(times.BadTime, match="in the future"):
        times.parse("02:30 CET", during, BERLIN)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("14:05", "2026-10-25 14:05:00 +01:00 (Europe/Berlin)"),
        ("14:05Z", "2026-10-25 14:05:00 UTC"),
        ("8:00-05:30", "2026-10-25 08:00:00 -05:30"),
    ],
)
def test_a_description_names_the_zone(text, expected):
    assert expected == times.describe(times.parse(text, NOW, BERLIN))


@pytest.mark.parametrize("name", ["Europe/Berlin", "Australia/Lord_Howe", "America/St_Johns", "Etc/GMT+3", "-03:00"])
def test_each_description_is_read_back_as_the_same_instant(name):
    for hours in range(0, 366 * 24, 7):
        instant = (NOW - timedelta(hours=hours)).astimezone(times.zone_named(name))
        assert instant.timestamp() == times.parse(times.describe(instant), NOW, BERLIN).timestamp()


def test_a_text_is_relative_if_its_instant_moves_with_the_clock():
    later = NOW + timedelta(seconds=1)
    for text in (text for texts in UNDERSTOOD.values() for text in texts):
        assert (times.parse(text, NOW, BERLIN) != times.parse(text, later, BERLIN)) == times.is_relative(text), text


def test_a_text_needs_a_zone_if_its_meaning_changes_with_the_default_one():
    for text in (text for texts in UNDERSTOOD.values() for text in texts):
        try:
            is_same = times.parse(text, NOW, BERLIN).timestamp() == times.parse(text, NOW, UTC).timestamp()
        except times.BadTime:
            is_same = False
        assert is_same != times.needs_zone(text), text


@pytest.mark.parametrize("name", ["", "CST", "Europe", "Europe/", "America/Argentina", "../zone.tab", "+24:00"])
def test_an_unknown_zone_is_refused(name):
    with pytest.raises(times.BadTime, match="no known time zone"):
        times.zone_named(name)


def test_mixed_up_texts_give_a_past_instant_or_a_refusal():
    chance = random.Random(seeds.fixed(0))
    texts = [text[:50] for table in (UNDERSTOOD, REFUSED) for texts in table.values() for text in texts]
    for _ in range(3000):
        first, second = chance.sample(texts, 2)
        text = first[: chance.randint(0, len(first))] + second[chance.randint(0, len(second)) :]
        try:
            instant = times.parse(text, NOW, BERLIN)
        except times.BadTime:
            continue
        assert instant.timestamp() <= NOW.timestamp(), text


PASTED = {
    "date": "%a %b %e %H:%M:%S %Z %Y",
    "date in the USA": "%a %b %e %I:%M:%S %p %Z %Y",
    "date in Britain": "%a %e %b %H:%M:%S %Z %Y",
    "date of glibc 2.29": "%a %d %b %Y %I:%M:%S %p %Z",
    "date -R": "%a, %d %b %Y %H:%M:%S %z",
    "ctime": "%a %b %e %H:%M:%S %Y",
    "git": "%a %b %e %H:%M:%S %Y %z",
    "systemd": "%a %Y-%m-%d %H:%M:%S %Z",
    "journal": "%b %d %H:%M:%S",
    "journal, precise": "%b %d %H:%M:%S.%f",
    "Go's log": "%Y/%m/%d %H:%M:%S",
    "Go's time": "%Y-%m-%d %H:%M:%S.%f %z %Z m=+12.000000001",
    "Kubernetes": "E%m%d %H:%M:%S.%f",
    "access log": "[%d/%b/%Y:%H:%M:%S %z]",
    "Python's log": "%Y-%m-%d %H:%M:%S,000",
    "Redis": "%d %b %Y %H:%M:%S.000",
    "JSON": '"%Y-%m-%dT%H:%M:%S.000%z"',
    "JavaScript": "%a %b %d %Y %H:%M:%S GMT%z (Central European Time)",
    "Kibana": "%b %e, %Y @ %H:%M:%S.000",
    "ISO, basic": "%Y%m%dT%H%M%S%z",
    "words": "%A, %B %e, %Y at %I:%M:%S %p",
    "day last": "%H:%M:%S %z %Y-%m-%d",
}


@pytest.mark.parametrize("program", PASTED)
def test_a_pasted_time_is_the_instant_that_was_printed(program):
    now = datetime(2027, 3, 20, 12, tzinfo=UTC)  # half a year covers two years and both offsets
    for zone in (BERLIN, UTC, ZoneInfo("Asia/Kathmandu"), ZoneInfo("America/St_Johns")):
        for hours in range(0, 180 * 24, 101):
            instant = (now - timedelta(hours=hours, seconds=hours)).astimezone(zone)
            text = instant.strftime(PASTED[program])
            assert instant.timestamp() == times.parse(text, now, zone).timestamp(), text
            assert not times.is_relative(text)


@pytest.mark.parametrize("word", ["tomorrow", "pm", "PM", "AGO", "Sat", "MON", "Oct", "(yesterday)", "night", "last"])
@pytest.mark.parametrize("start", ["2:05 +01:00", "2:05 UTC", "today 2:05 +0100 CET"])
def test_no_word_behind_a_zone_is_dropped(start, word):
    with pytest.raises(times.BadTime):
        times.parse(f"{start} {word}", NOW, BERLIN)


@pytest.mark.parametrize("name", ["Europe/Berln", "Berlin", "CEST", "+01:00", "Europe", ":/absent"])
def test_an_unknown_zone_of_the_machine_refuses_the_times_that_need_it(monkeypatch, name):
    monkeypatch.setenv("TZ", name)
    with pytest.raises(times.BadTime, match="correct TZ"):
        times.parse("yesterday 14:05", NOW)
    assert times.parse("15:20Z", NOW) == times.parse("10m", NOW)


@pytest.mark.parametrize("name", ["", "UTC", "UTC0", "Europe/Berlin", ":Europe/Berlin", "<+04>-4", "EST5EDT"])
def test_each_spelling_of_a_known_zone_of_the_machine_is_accepted(monkeypatch, name):
    monkeypatch.setenv("TZ", name)
    times.parse("yesterday 14:05", NOW)


@pytest.mark.parametrize(
    ("text", "last"),
    [
        *[(text, "15:20:00.999") for text in ("16:20", "16:20:00", "2026-10-25 15:20Z", "10m", "@1792941600")],
        *[(text, "15:20:00.250") for text in ("16:20:00.25", "15:20:00,2509Z", "@1792941600.25")],
        ("16:20:00.000", "15:20:00.000"),
        ("0.5h", "15:00:00.999"),
        ("now", "15:30:00.999"),
    ],
)
def test_a_time_includes_its_whole_second_unless_it_has_a_fraction(text, last):
    expected = round(datetime.fromisoformat(f"2026-10-25T{last}Z").timestamp() * 1000)
    assert expected == times.last_ms(text, NOW + timedelta(milliseconds=400), BERLIN)
