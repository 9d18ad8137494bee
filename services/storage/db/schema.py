"""Tables and pragmas of the database, each with its reason. Opens the database and detects damaged files.

| table      | a row is                                                                                        |
|------------|-------------------------------------------------------------------------------------------------|
| history    | one change of one key; the rowid is the record id, so that a put appends and a watcher scans    |
| state      | the only row of marks: applied index and term, revision, compaction                             |
| lease      | a lease and the seconds it has after a restart                                                  |
| renewal    | the leases granted or renewed at some log indexes; later rows override earlier ones             |
|            | (row 0 has no leases and names the cluster: see `lineage`)                                      |
| attachment | a key under a lease, so that a start need not read every KeyValue                               |
| alarm      | an active alarm                                                                                 |
| auth       | a user, role, token or the state of auth                                                        |

Databases of format 6 have more tables (see RAISE), those of the v2 API among them:

| table      | a row is                                                                                        |
|------------|-------------------------------------------------------------------------------------------------|
| moment     | user, time and cause of all changes from a revision up to the next row (`moments`)              |
| v2_state   | the only row: index of the store, of the last event that was cleared, and statistics as JSON    |
| v2_node    | a key, or a directory (without a value), with the number of its parent                          |
| v2_event   | an event of the history                                                                         |

The columns of a table WITHOUT ROWID are in the order of its primary key. Otherwise PRAGMA quick_check of SQLite 3.40
reports NULL values that do not exist.

`history.crc` is the CRC-32C of `kv` combined with `id` and `prev` (`history_crc`). It is checked whenever a `kv` is
read for an answer, because SQLite does not notice a flipped bit inside a value.

The other tables have a `crc` over their other columns (`checksummed`). It is checked when they are read, which is at a
start.

`history.key` repeats the key inside `kv`, so that a start loads the index without reading a value.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import google_crc32c

from quorate.node.disk.directories import sync_directory
from quorate.node.process.lifecycle import OperatorError
from quorate.wire.messages import MAIN_SHIFT, MAINS_MAX

VERSION: Final = 5
APPLICATION_ID: Final = 0x51554F52  # "QUOR": distinguishes our files from other SQLite databases
REVISION_MAX: Final = MAINS_MAX // 2  # of a database that is opened: more will follow
PAGE_BYTES: Final = 4096
WRITER_CACHE_BYTES: Final = 4 * 1024 * 1024  # interior pages of a few million rows, and the pages being appended to
WAL_BYTES_KEPT: Final = 32 * 1024 * 1024  # a larger WAL is cut to this: twice the size that makes a checkpoint due
MAPPED_BYTES_MAX: Final = 1 << 40  # SQLite lowers this to its own limit, usually 2 GiB, and reads the rest as usual
READER_CACHE_BYTES: Final = 2 * 1024 * 1024  # a reader reads most pages once; the others stay in this cache

HISTORY: Final = """
CREATE TABLE history (
    id INTEGER PRIMARY KEY,
    prev INTEGER NOT NULL,
    crc INTEGER NOT NULL,
    key BLOB NOT NULL,
    kv BLOB NOT NULL
) STRICT
"""  # key before kv, so that reading the key of a large value touches only the row's first page
TABLES: Final = (
    HISTORY,
    """
    CREATE TABLE state (
        id INTEGER PRIMARY KEY CHECK (id = 0),
        applied_index INTEGER NOT NULL DEFAULT 0,
        applied_term INTEGER NOT NULL DEFAULT 0,
        revision INTEGER NOT NULL DEFAULT 1,
        scheduled_compact_revision INTEGER NOT NULL DEFAULT -1,
        finished_compact_revision INTEGER NOT NULL DEFAULT -1,
        crc INTEGER NOT NULL
    ) STRICT
    """,
    """
    CREATE TABLE lease (
        id INTEGER PRIMARY KEY,
        granted_ttl INTEGER NOT NULL,
        remaining_ttl INTEGER NOT NULL,
        crc INTEGER NOT NULL
    ) STRICT
    """,
    "CREATE TABLE renewal (id INTEGER PRIMARY KEY, leases BLOB NOT NULL, crc INTEGER NOT NULL) STRICT",
    """
    CREATE TABLE attachment (
        key BLOB PRIMARY KEY,
        lease INTEGER NOT NULL,
        crc INTEGER NOT NULL
    ) STRICT, WITHOUT ROWID
    """,
    """
    CREATE TABLE alarm (
        kind INTEGER,
        member_id INTEGER,
        crc INTEGER NOT NULL,
        PRIMARY KEY (kind, member_id)
    ) STRICT, WITHOUT ROWID
    """,
    """
    CREATE TABLE auth (
        kind TEXT,
        name TEXT,
        value BLOB NOT NULL,
        crc INTEGER NOT NULL,
        PRIMARY KEY (kind, name)
    ) STRICT, WITHOUT ROWID
    """,
)

MOMENT: Final = """
CREATE TABLE moment (
    revision INTEGER PRIMARY KEY,
    unix_s INTEGER NOT NULL,
    user BLOB NOT NULL,
    cause INTEGER NOT NULL,
    crc INTEGER NOT NULL
) STRICT
"""
LATER_TABLES: Final = (
    MOMENT,
    """
    CREATE TABLE v2_state (
        id INTEGER PRIMARY KEY CHECK (id = 0),
        etcd_index INTEGER NOT NULL,
        cleared_index INTEGER NOT NULL,
        statistics TEXT NOT NULL,
        crc INTEGER NOT NULL
    ) STRICT
    """,
    """
    CREATE TABLE v2_node (
        number INTEGER PRIMARY KEY,
        parent INTEGER NOT NULL,
        name BLOB NOT NULL,
        created_index INTEGER NOT NULL,
        modified_index INTEGER NOT NULL,
        expires_ns INTEGER NOT NULL,
        value BLOB,
        crc INTEGER NOT NULL
    ) STRICT
    """,
    """
    CREATE TABLE v2_event (
        etcd_index INTEGER PRIMARY KEY,
        action TEXT NOT NULL,
        path BLOB NOT NULL,
        is_refresh INTEGER NOT NULL,
        removes_dir INTEGER NOT NULL,
        body BLOB NOT NULL,
        crc INTEGER NOT NULL
    ) STRICT
    """,
)

# The format of a database becomes 6 when its cluster begins to use features that version 0.1.0 does not know. That
# version takes a foreign format number alone for damage. With further tables it ends with one sentence instead.
FORMATS: Final = {VERSION: TABLES, 6: (*TABLES, *LATER_TABLES)}
RAISE: Final = (*(each.replace("TABLE", "TABLE IF NOT EXISTS") for each in LATER_TABLES), "PRAGMA user_version = 6")


# UnicodeDecodeError: SQLite's message quotes the invalid text, so Python cannot decode the message itself.
READING_FAILED: Final = (sqlite3.DatabaseError, UnicodeDecodeError)
Version = tuple[int, int, int]

SQLITE_OLDEST: Final[Version] = (3, 37, 0)  # first version with STRICT tables
RESET_BUG_SINCE: Final[Version] = (3, 7, 0)
RESET_BUG_MENDED: Final[Version] = (3, 51, 3)
RESET_BUG_BACKPORTS: Final = ((3, 44, 6), (3, 50, 7))  # the first fixed version of each older line


class DamagedDatabase(Exception):
    """The file is not a database of ours, or it is damaged. The text is one sentence for the operator."""


class WrongFormat(DamagedDatabase):
    """An undamaged database of another version of this program."""


def means_damage(error: sqlite3.DatabaseError | UnicodeDecodeError) -> bool:
    """Whether an error means that the file is damaged. A UnicodeDecodeError has no SQLite code and counts as damage."""
    code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT) & 0xFF
    return code in (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


def open_writer(path: Path) -> sqlite3.Connection:
    """Open the only writing connection and create missing tables. DamagedDatabase if the file is damaged.

    OperatorError if SQLite is too old. sqlite3.OperationalError if the file cannot be used now: a full or failing disk
    does not mean that the content is damaged.
    """
    check_sqlite_version()
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    with _damage_reported(path):
        connection = sqlite3.connect(
            path.absolute(), isolation_level=None, check_same_thread=False, cached_statements=128
        )
        try:
            _set_up(connection, path)
        except BaseException:
            connection.close()  # close now: later, another file may have this name
            raise
    return connection


@contextmanager
def _damage_reported(path: Path) -> Iterator[None]:
    try:
        yield
    except READING_FAILED as error:
        if not means_damage(error):
            raise
        raise DamagedDatabase(f"the database {path} cannot be used: {error}") from error


@contextmanager
def upgraded(path: Path) -> Iterator[sqlite3.Connection]:
    """A transaction on a closed database, which first gets the tables of the newest format."""
    with closing(open_writer(path)) as connection:
        connection.execute("BEGIN IMMEDIATE")
        for statement in RAISE:
            connection.execute(statement)
        yield connection
        connection.execute("COMMIT")


def wal_of(path: Path) -> Path:
    """The path of the WAL, which holds the latest transactions of a database."""
    return path.with_name(f"{path.name}-wal")


def has_wal(path: Path) -> bool:
    """Whether the database has a WAL with transactions, which are part of the database."""
    try:
        return wal_of(path).stat().st_size > 0
    except FileNotFoundError:
        return False


def uri_of(path: Path, options: str) -> str:
    """The URI under which SQLite opens a file, whatever characters its path has (sqlite.org/uri.html).

    Unescaped, `?` and `#` would end the path, `%` would be decoded, and a name after two slashes would be a host.
    """
    absolute = os.fsencode(path.absolute()).lstrip(b"/")
    return f"file:/{quote(absolute)}?{options}"


def open_reader(path: Path, *, is_mapped: bool = False) -> sqlite3.Connection:
    """Open a read-only connection, for one thread at a time. OperatorError if SQLite is too old.

    With `is_mapped`, SQLite reads pages from the system's cache without copying them, which halves the time of a large
    read. A page that the disk cannot read then ends the process by SIGBUS, not by an exception.
    """
    check_sqlite_version()
    options, is_alone = "mode=ro", False
    if not os.access(path.parent, os.W_OK) and not path.with_name(f"{path.name}-shm").exists():
        # SQLite cannot create the -shm file, through which connections coordinate. So nobody else has the file open.
        is_alone = has_wal(path)
        options += "&vfs=unix-none" if is_alone else "&immutable=1"
    connection = sqlite3.connect(
        uri_of(path, options), uri=True, isolation_level=None, check_same_thread=False, cached_statements=16
    )
    if is_alone:
        connection.execute("PRAGMA locking_mode = EXCLUSIVE")  # keeps in memory what the -shm file would hold
    connection.execute(f"PRAGMA cache_size = {-READER_CACHE_BYTES // 1024}")
    if is_mapped:
        connection.execute(f"PRAGMA mmap_size = {MAPPED_BYTES_MAX}")
    return connection


def check(path: Path) -> None:
    """DamagedDatabase unless all pages are consistent. Reads the whole file.

    sqlite3.OperationalError if the file cannot be read now.
    """
    with _damage_reported(path), closing(open_reader(path)) as connection:
        check_pages(connection, path)


def check_ours(path: Path) -> None:
    """DamagedDatabase unless the header names this program and its format version. Reads only the first page."""
    try:
        with closing(open_reader(path)) as connection:
            _check_ours(connection, path)
    except READING_FAILED as error:
        raise DamagedDatabase(f"the database {path} cannot be used: {error}") from error


def check_pages(connection: sqlite3.Connection, path: Path) -> None:
    """`check` for an open connection."""
    _check_ours(connection, path)
    (finding,) = connection.execute("PRAGMA quick_check(1)").fetchone()
    if finding != "ok":
        raise DamagedDatabase(f"the database {path} is damaged: {finding}")


def _set_up(connection: sqlite3.Connection, path: Path) -> None:
    (tables,) = connection.execute("SELECT count(*) FROM sqlite_schema").fetchone()
    is_new = not tables
    if is_new:
        connection.execute(f"PRAGMA page_size = {PAGE_BYTES}")
        # Free space is returned to the file system in slices (Defragment), never by a rewrite that stops the member.
        # This mode can only be chosen before the first table is created.
        connection.execute("PRAGMA auto_vacuum = INCREMENTAL")
    else:
        _check_ours(connection, path)
    # Readers and the writer never wait for each other.
    connection.execute("PRAGMA journal_mode = WAL")
    # The Raft log replays a lost tail. Consensus keeps all entries that are not synced here yet (see `database`).
    connection.execute("PRAGMA synchronous = NORMAL")
    # Checkpoints run on their own thread: an fsync must not stand between a request and its answer.
    connection.execute("PRAGMA wal_autocheckpoint = 0")
    connection.execute(f"PRAGMA cache_size = {-WRITER_CACHE_BYTES // 1024}")
    # A restarted WAL keeps its file size. The limit cuts the file after a long read or a backup made it grow.
    connection.execute(f"PRAGMA journal_size_limit = {WAL_BYTES_KEPT}")
    # A transaction writes to the WAL only when it is committed (see `database`).
    connection.execute("PRAGMA cache_spill = OFF")
    connection.execute("PRAGMA temp_store = MEMORY")
    # Some builds of SQLite overwrite deleted content: compaction would write as many bytes as it deletes.
    connection.execute("PRAGMA secure_delete = OFF")
    if is_new:
        _create(connection)
        sync_directory(path.parent)


def _create(connection: sqlite3.Connection) -> None:
    """Create the tables by SQL of ours. Every release compares this text (`_check_ours`), and takes another wording,
    such as that of sqlite-utils, or a table of migrations for damage.
    """
    connection.execute("BEGIN")
    with connection:
        for statement in TABLES:
            connection.execute(statement)
        connection.execute("INSERT INTO state (id, crc) VALUES (0, 0)")
        seal(connection)
        connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        connection.execute(f"PRAGMA user_version = {VERSION}")


MARKS: Final = ("applied_index", "applied_term", "revision", "scheduled_compact_revision", "finished_compact_revision")
_MARKS: Final = f"SELECT {', '.join(MARKS)}, crc FROM state"  # noqa: S608 - names of ours


def marks(connection: sqlite3.Connection) -> tuple[int, int, int, int, int]:
    """The marks of the database, in the order of MARKS. DamagedDatabase if they are not what was written."""
    for index, term, revision, scheduled, finished in verified(connection.execute(_MARKS)):
        if index < 0 or term < 0 or not 0 < revision <= REVISION_MAX or not -1 <= finished <= scheduled <= revision:
            raise DamagedDatabase("the database is damaged: it stands where none can")
        return index, term, revision, scheduled, finished
    raise DamagedDatabase("the database is damaged: it does not say where it stands")


def check_records(connection: sqlite3.Connection, revision: int) -> None:
    """DamagedDatabase if a record lies outside the range of revisions."""
    ends = "SELECT (SELECT min(id) FROM history), (SELECT max(id) FROM history)"  # one SELECT would scan the table
    oldest, newest = connection.execute(ends).fetchone()
    if newest is not None and not 0 < oldest <= newest < revision + 1 << MAIN_SHIFT:
        raise DamagedDatabase("the database is damaged: a record is of no revision")


def seal(connection: sqlite3.Connection) -> None:
    """Update the checksum of the marks after a statement changed them. Call it before the transaction ends."""
    row = connection.execute(_MARKS).fetchone()
    connection.execute("UPDATE state SET crc = ?", checksummed(row[:-1])[-1:])


def checksummed(row: tuple[Any, ...]) -> tuple[Any, ...]:
    """A row followed by its checksum."""
    return *row, int(google_crc32c.value(repr(row).encode()))


def verified(rows: Iterable[tuple[Any, ...]]) -> Iterator[tuple[Any, ...]]:
    """Rows without their checksums. DamagedDatabase if a checksum does not match."""
    for row in rows:
        if checksummed(row[:-1]) != row:
            raise DamagedDatabase("the database is damaged: a row is not what was written")
        yield row[:-1]


def history_crc(record: int, previous: int, blob: bytes) -> int:
    """The checksum of a row of history. The numbers are folded in by XOR because every change and every read computes
    this.
    """
    numbers = record ^ previous
    crc: int = google_crc32c.value(blob)
    return crc ^ (numbers ^ numbers >> 32) & 0xFFFFFFFF


def _check_ours(connection: sqlite3.Connection, path: Path) -> None:
    (application_id,) = connection.execute("PRAGMA application_id").fetchone()
    (version,) = connection.execute("PRAGMA user_version").fetchone()
    if application_id != APPLICATION_ID:
        raise DamagedDatabase(f"the file {path} is not a database of this program")
    # Compare triggers, views and indexes too: a foreign schema may contain SQL that runs when the file is used.
    described = connection.execute("SELECT sql FROM sqlite_schema").fetchall()
    found = sorted(str(sql).strip() for (sql,) in described)
    made = {number: sorted(map(str.strip, statements)) for number, statements in FORMATS.items()}
    if version not in made:
        text = f"the database {path} has format {version}, this program reads formats {VERSION} to {max(FORMATS)}"
        raise DamagedDatabase(text) if found in made.values() else WrongFormat(text)
    if found != made[version]:
        raise DamagedDatabase(f"the database {path} is damaged: its tables are not described as they were")


def check_sqlite_version(version: Version = sqlite3.sqlite_version_info) -> None:
    """OperatorError if Python is linked with an SQLite that cannot read the database."""
    if version < SQLITE_OLDEST:
        raise OperatorError(
            f"this Python uses SQLite {_dotted(version)}, and Quorate needs {_dotted(SQLITE_OLDEST)} or newer:"
            " install a Python that is linked with one"
        )


def has_reset_bug(version: Version = sqlite3.sqlite_version_info) -> bool:
    """Whether a checkpoint that begins during a commit of another connection can lose pages.

    sqlite.org/wal.html, "The WAL-Reset Bug". Storage never runs both at the same time (`Database.alone_in_wal`). Other
    programs that write to the file of a running member may do so.
    """
    is_backport = any(version[:2] == sound[:2] and version >= sound for sound in RESET_BUG_BACKPORTS)
    return RESET_BUG_SINCE <= version < RESET_BUG_MENDED and not is_backport


def reset_bug_warning(version: Version = sqlite3.sqlite_version_info) -> str:
    """A warning for the operator in one sentence, empty for a version without the bug."""
    if not has_reset_bug(version):
        return ""
    return (
        f"SQLite {_dotted(version)} has the WAL-reset bug, which Quorate works around: never open the database of a"
        f" running member with another program, and update SQLite to {_dotted(RESET_BUG_MENDED)} or newer"
    )


def _dotted(version: Version) -> str:
    return ".".join(map(str, version))
