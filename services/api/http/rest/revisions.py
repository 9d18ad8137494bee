"""A time wherever a revision goes. A time stands for the last revision that was made in its second or before."""

import re
from collections.abc import Callable
from datetime import UTC, datetime, tzinfo
from typing import Annotated, Any, Final, NamedTuple

from pydantic import Field, PlainValidator, TypeAdapter, WithJsonSchema

from quorate.api.http.rest.names import REVISION_MAX
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.store import RestStore
from quorate.node import times
from quorate.proto import explore_pb2 as explore
from quorate.wire.errors import Code

OR_TIME: Final = "Or a time, such as `10m` or `2026-03-01T14:05:00Z`."
_NUMBER: Final = re.compile(r"\s*[+-]?[\d_.]*\s*")
# A query turns `+01:00` into ` 01:00`. No offset exceeds 14 hours, so a year stays a year.
_LOST_PLUS: Final = re.compile(r"(:\d\d(?:\.\d+)?) ((?:0\d|1[0-4])(?::?\d\d)?)$")


def _validator(least: int) -> Callable[[Any], int | str]:
    number: TypeAdapter[int] = TypeAdapter(Annotated[int, Field(ge=least, le=REVISION_MAX)])

    def validate(value: Any) -> int | str:
        if isinstance(value, bool):  # `"to": true` would restore revision 1, the empty store
            raise ValueError("give a number, not true or false")
        return value if isinstance(value, str) and not _NUMBER.fullmatch(value) else number.validate_python(value)

    return validate


def _schema(least: int, **more: Any) -> WithJsonSchema:
    return WithJsonSchema(
        {"anyOf": [{"type": "integer", "minimum": least, "maximum": REVISION_MAX}, {"type": "string"}], **more}
    )


# A revision, or the text of a time.
Point = Annotated[int | str, PlainValidator(_validator(1)), _schema(1, examples=[2])]
PointOrZero = Annotated[int | str, PlainValidator(_validator(0)), _schema(0)]


class Found(NamedTuple):
    """The revision at a time."""

    revision: int
    instant: datetime


async def resolve(store: RestStore, name: str, point: int | str) -> int:
    """The revision that the parameter `name` stands for. A time without a zone is in UTC. Raises CallFailed."""
    if isinstance(point, int):
        return point
    found = await find(store, name, point, UTC)
    store.understood.append(f"{times.describe(found.instant)} is revision {found.revision}")
    return found.revision


async def resolve_for_write(store: RestStore, name: str, point: int | str) -> int:
    """As `resolve`, but without a default zone: the caller would learn of a wrong one only after the change."""
    if isinstance(point, str) and times.needs_zone(point):
        raise bad_time(name, f"{point!r} needs its time zone here: add UTC, an offset or a name like Europe/Berlin")
    return await resolve(store, name, point)


async def find(store: RestStore, name: str, text: str, zone: tzinfo) -> Found:
    """The revision at a time, by this member's clock. Raises CallFailed unless there is exactly one."""
    try:
        instant = times.parse(_LOST_PLUS.sub(r"\1+\2", text), datetime.now(UTC), zone).replace(microsecond=0)
    except times.BadTime as reason:
        raise bad_time(name, str(reason)) from None
    answer = await store.explore(revision_at=explore.RevisionAt(unix_s=int(instant.timestamp())))
    return Found(only_revision(answer, instant), instant)


def only_revision(answer: explore.Answer, instant: datetime) -> int:
    """The revision between the neighbours of an instant. Raises RestError if they leave more than one, or none."""
    before, after = answer.neighbours.before, answer.neighbours.after
    if before and before + 1 == after:
        return before
    when, oldest = times.describe(instant), max(1, answer.compact_revision)
    if not before and after <= oldest + 1 and answer.neighbours.after_unix_s:
        begin = times.describe(datetime.fromtimestamp(answer.neighbours.after_unix_s, instant.tzinfo))
        detail = f"the history of {when} was compacted: it begins at {begin}, with revision {after}"
        raise RestError(410, "compacted", detail, Code.OUT_OF_RANGE, compact_revision=oldest)
    if before >= after:
        first, last = after - 1, before
        kind, reason = "time-ambiguous", "a member's clock was wrong or was set back"
    else:
        first, last = max(before, oldest), after - 1
        kind, reason = "time-not-recorded", "these changes have no time (see --record-changes)"
    detail = f"{when} could be any revision from {first} to {last}, because {reason}: give a revision"
    raise RestError(409, kind, detail, first_revision=first, last_revision=last)


def bad_time(name: str, reason: str) -> RestError:
    """The error for a parameter that is no time."""
    return RestError(400, "bad-parameter", f"{name}: {reason}", Code.INVALID_ARGUMENT)
