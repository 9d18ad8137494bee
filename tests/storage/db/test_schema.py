"""The text of the schema as part of the format, and the sizes of the tables."""

import json
import sqlite3
import zlib
from contextlib import closing

import pytest
import sqlite_utils

from quorate.storage.db import schema
from tests.ctl.offline import utl
from tests.storage.backup.files import written


def test_the_text_of_the_schema_is_that_of_the_releases(tmp_path):
    """They take any other text for damage. The checksums are those of databases of 0.1.0 and 0.2.0."""

    def checksum(connection):
        return zlib.crc32(repr(connection.execute("SELECT sql FROM sqlite_schema ORDER BY name").fetchall()).encode())

    with closing(schema.open_writer(tmp_path / "db")) as connection:
        assert checksum(connection) == 2987778580
    with schema.upgraded(tmp_path / "db") as connection:
        assert checksum(connection) == 583014040


def test_the_same_table_in_another_wording_is_refused(tmp_path):
    schema.open_writer(tmp_path / "db").close()
    with closing(sqlite3.connect(tmp_path / "db")) as connection:
        table = sqlite_utils.Database(connection).table("lease")
        columns = table.columns
        table.transform()
        assert table.columns == columns
    with pytest.raises(schema.DamagedDatabase, match="not described as they were"):
        schema.check_ours(tmp_path / "db")


def test_quorateutl_lists_the_tables_of_a_running_member(member):
    for key in (b"a", b"b", b"a"):
        member.put(key, bytes(1000))
    member.state.commit()
    result = utl("tables", member.path, "-w", "json")
    tables = {one["name"]: one for one in map(json.loads, result.stdout.splitlines())}
    assert list(tables) == ["alarm", "attachment", "auth", "history", "lease", "renewal", "state"]
    assert tables["lease"] == {"name": "lease", "rows": 0, "bytes": 0}
    assert tables["history"]["rows"] == 3
    assert 3000 < tables["history"]["bytes"] < 3100


def test_quorateutl_names_the_command_for_a_backup(member, tmp_path):
    result = utl("tables", written(member, tmp_path / "backup"))
    assert result.exit_code == 1
    assert "quorateutl snapshot status" in result.output
