"""Members with the tables of the v2 API."""

from pathlib import Path

from quorate.storage.db import schema
from tests.storage.member import Member

SECOND_NS = 1_000_000_000
NOON_NS = 1_700_000_000 * SECOND_NS


def member_of(path: Path) -> Member:
    """A member of a cluster that may use the v2 API."""
    member = Member(path)
    for statement in schema.RAISE:
        member.state.database.later(statement)
    member.state.commit()
    return member
