"""The short cuts of a put give the same pairs as counting does."""

import random
from contextlib import closing

import pytest

from harness import seeds
from quorate.storage.db import database, schema
from quorate.storage.db.records import MOD_TAG, varint
from quorate.storage.mvcc import kvstore


@pytest.mark.parametrize("facts_max", [0, 3, 1000])
def test_versions_are_right_however_few_facts_are_remembered(member, monkeypatch, facts_max):
    monkeypatch.setattr(kvstore, "FACTS_MAX", facts_max)
    print(f"seed {facts_max}")
    dice = random.Random(seeds.fixed(facts_max))
    expected = {}
    for number in range(1, 600):
        key = b"k%d" % dice.randrange(20)
        if dice.random() < 0.2:
            member.delete(key)
            expected.pop(key, None)
        else:
            created, version = expected.get(key, (member.put(key, b"v").header.revision, 0))
            expected[key] = created, version + 1
            (pair,) = member.range(key).kvs
            assert expected[key] == (pair.create_revision, pair.version)
        member.state.commit()
        if number % 200 == 0:
            member.restart()


def test_the_second_put_of_a_new_key_reads_no_record(member, monkeypatch):
    member.put(b"k", b"1")
    with monkeypatch.context() as patch:
        patch.delattr(kvstore.Store, "blob")
        member.put(b"k", b"2")
    assert 2 == member.range(b"k").kvs[0].version


def test_the_next_revision_is_encoded_right_across_the_lengths_of_a_varint(member):
    store = member.state.store
    for revision in range(3, 17_000):
        store.put(b"k", b"\x0a\x01k", b"", b"")
        store.finish()
        assert MOD_TAG + varint(revision) == store.mod_field


@pytest.mark.parametrize("rows", [1, database.INSERT_ROWS, 2 * database.INSERT_ROWS + 1])
def test_all_rows_of_a_commit_reach_the_file(member, rows):
    keys = [b"k%02d" % number for number in range(rows)]
    for key in keys:
        member.put(key, key)
    member.state.commit()
    with closing(schema.open_reader(member.path)) as reader:
        assert keys == [row[2] for row in database.checked(reader.execute("SELECT * FROM history"))]


def test_the_check_of_revisions_at_a_start_does_not_read_every_record(member):
    for _ in range(200):
        member.put(b"k", b"v")
    member.state.commit()
    steps = []
    member.state.database.connection.set_progress_handler(lambda: steps.append(1), 1)
    schema.check_records(member.state.database.connection, 201)
    assert len(steps) < 200
