"""Files of keys, without a node: exports are read back exactly, and a fault names its line."""

import base64
import io
import json
import random
import string

import pytest
import yaml

from harness import seeds
from quorate.keyfiles import reading
from quorate.keyfiles.documents import BadFile
from quorate.keyfiles.writing import JsonWriter, YamlWriter
from quorate.proto.kv_pb2 import KeyValue

PIECES = [
    *(
        b"a",
        b" ",
        b"\n",
        b"\r",
        b"\t",
        b"\0",
        b"\x1b",
        b"\x7f",
        b"\xff",
        b"\xed\xa0\x80",
        b"#",
        b": ",
        b"- ",
        b'"',
        b"'",
    ),
    *(b"\\", b"null", b"no", b"007", b"---", b"...", b"|", b"*", b"!", b"{", b"x" * 1100),
    *(character.encode() for character in "\u00e4\u0085\u00a0\u2028\ufeff\uffff\u201c\U0001f600"),
]
AB = {b"a": b"1", b"b": b""}
ETCD = '{"header":{"revision":3},"kvs":[{"key":"YQ==","version":1,"value":"MQ=="},{"key":"Yg=="}],"count":2}'


def exported(writer_class, pairs, prefix=b""):
    stream = io.StringIO()
    writer = writer_class(stream)
    for key, value in pairs.items():
        writer.add(KeyValue(key=key, value=value))
    writer.end(prefix, 7)
    return stream.getvalue()


def values(text, suffix=""):
    return {key: entry.value for key, entry in reading.read(text, suffix).entries.items()}


@pytest.mark.parametrize(("writer", "other_reader"), [(JsonWriter, json.loads), (YamlWriter, yaml.safe_load)])
def test_an_export_of_any_bytes_is_read_back_exactly(writer, other_reader):
    dice = random.Random(seeds.fixed(0))

    def some(least):
        return b"".join(dice.choices(PIECES, k=dice.randint(least, 4)))

    for count in (0, *[3] * 40, 200):
        pairs, prefix = {some(1): some(0) for _ in range(count)}, some(0)
        text = exported(writer, pairs, prefix)
        assert pairs == values(text) == values(text.replace("\n", "\r\n"), ".yaml")
        assert prefix == reading.read(text).prefix
        assert pairs == values(json.dumps(other_reader(text), sort_keys=True, indent=1))


@pytest.mark.parametrize("writer", [JsonWriter, YamlWriter])
def test_an_export_that_is_cut_off_is_whole_or_refused(writer):
    pairs = {b"/app/a": b"one\ntwo\n", b"/app/b": b"\xff"}
    text = exported(writer, pairs, b"/app/")
    for length in range(len(text)):
        try:
            file = reading.read(text[:length])
        except BadFile:
            continue
        assert (pairs, b"/app/") == (values(text[:length]), file.prefix), text[:length]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a: 1\nb: ''\n", AB),
        ('# settings\n---\n"a": "1"  # one\nb: ""\n...\n---\n', AB),
        ('{"a": 1, "b": ""}', AB),
        ("keys:\n  - {key: a, value: 1}\n  - key_base64: Yg==\n    value: ''\n", AB),
        (ETCD, AB),
        ('{"header": {"revision": "3"}}', {}),
        ('[{"key": "a", "flags": 0, "value": "MQ=="}, {"key": "b", "flags": 0, "value": ""}]', AB),
        ("[]", {}),
        ("007: 1.10\nno: 0x1F\nday: 2026-03-01\n", {b"007": b"1.10", b"no": b"0x1F", b"day": b"2026-03-01"}),
        ('{"n": 1.10e3, "t": true, "e": "\\ud83d\\ude00"}', {b"n": b"1.10e3", b"t": b"true", b"e": "😀".encode()}),
        ("a: &v !!binary /w==\nb: *v\n", {b"a": b"\xff", b"b": b"\xff"}),
        ("keys: 3\nformat: json\nprefix: x\n", {b"keys": b"3", b"format": b"json", b"prefix": b"x"}),
        ("a: 1\na: 1\n", {b"a": b"1"}),
        ('[{"key": "a", "value": 1}, {"Key": "b", "Value": ""}]', AB),
        ("- key: a\n  value: 8080\n- key: b\n  value: prod\n", {b"a": b"8080", b"b": b"prod"}),
        ('[{"key": "a", "value": "MQ=="}, {"key": "b", "value": "no base64"}]', {b"a": b"MQ==", b"b": b"no base64"}),
        ('[{"key": "YQ==", "mod_revision": 2, "value": "MQ=="}]', {b"a": b"1"}),
        ('[{"Key": "a", "Flags": 0, "Value": "MQ==", "LockIndex": 0}, {"Key": "b", "Flags": 0, "Value": null}]', AB),
        ('[{"key": "a", "flags": 0, "value_base64": "8080"}]', {b"a": b"\xf3\x4f\x34"}),
        ('{"key": "a", "value": "1"}', {b"a": b"1"}),
        ("key: a\nvalue: 1\nother: 2\n", {b"key": b"a", b"value": b"1", b"other": b"2"}),
        ("/app/:\n  /a: 1\n  b:\n    c: 2\n", {b"/app/a": b"1", b"/app/b/c": b"2"}),
        ("header:\n  title: a\nkeys:\n  b: 2\n", {b"header/title": b"a", b"keys/b": b"2"}),
    ],
)
def test_each_form_gives_the_keys_as_they_are_written(text, expected):
    assert expected == values(text)


@pytest.mark.parametrize(
    ("text", "line", "reason"),
    [
        (" \n", 1, "is empty"),
        ("# only this\n", 1, "no content"),
        ("a=1\nb=2\n", 1, "`key: value`"),
        ("a: 1\nb:\n", 2, "value is missing"),
        ("a: 1\nb: #fff\n", 2, "in quotes"),
        ("a: 1\nb:\n  c: [2]\n", 3, "b/c is a list or a map"),
        ('{"a": {\n"b": {}}}', 2, "a/b is a list or a map"),
        ("a/b: 1\na:\n  b: 2\n", 3, "another value in line 1"),
        ("a: &x {b: 1}\nc:\n  <<: *x\n", 3, "merged"),
        ("a: 1\nb: {{ port }}\n", 2, "template"),
        ('{"a":\n' + '{"a":' * 9999, 2, "too deeply"),
        ("a:\n  " + "{a: " * 99 + "}" * 99, 2, "too deeply"),
        ("key: a\nvalue:\n  b: 1\n", 3, "cannot be a map"),
        ("keys: []\nrevision: soon\n", 2, "whole number"),
        ('{"error": "denied", "code": 7, "message": "denied"}', 1, "failed request"),
        ('{"action": "get", "node": {"key": "/a", "value": "1"}}', 1, "v2 API"),
        ('{"keys": [\n{"key": "a", "mod_revision": 2, "encoding": "text"}]}', 2, "keys_only"),
        ('[\n{"key": "YQ==", "mod_revision": 2}]', 2, "--keys-only"),
        ('{"key": "Zm9v", "value": "YmFy"}', 1, "may be base64"),
        ("a: 1\nb: [2]\n", 2, "list has no meaning"),
        ("a: 1\nb: []\n", 2, "list or a map"),
        ("a: 1\n\na: 2\n", 3, "another value in line 1"),
        ("a: 1\n'': 2\n", 2, "key is empty"),
        ("a: 1\n\tb: 2\n", 2, "no tab"),
        ("a: 1\nb:\u00a02\nc: 3\n", 2, "no-break space"),
        ("a: 1\nb: 'x\nc: 3\n", 4, "begins in line 2"),
        ("\n```json\n{}\n```\n", 2, "Markdown"),
        ("a: 1\nb: \x1b\n", 2, "U+001B"),
        ("a: 1\nb: !vault x\n", 2, "tag"),
        ("a: 1\nb: *.example.org\n", 2, "YAML"),
        ("a: 1\nb: *c\n", 2, "anchor"),
        ("a: 1\nb: \u201cx\u201d\n", 2, "typographic"),
        ("a: 1\n\u00a0\u00a0b: 2\n", 2, "invisible space"),
        ("a: 1\n---\nb: 2\n", 3, "second document"),
        ("a: 1\nb: " + "[" * 99 + "]" * 99, 2, "too deeply"),
        ("keys:\n- key: a\n  value: 1\n- key: b\n  vaule: 2\n", 4, "unknown field 'vaule'"),
        ("keys:\n- key: a\n  value: 1\n  key: b\n  value: 2\n", 2, "'key' twice"),
        ("keys:\n- key: a\n", 2, "value is missing"),
        ("keys:\n- a\n", 2, "has to be a map"),
        ("keys:\n- {key: a, value: '', value_base64: ''}\n", 2, "exclude each other"),
        ("keys:\n- {key: a, value_base64: a?}\n", 2, "no base64"),
        ("keys: []\nprefx: a\n", 2, "unknown field 'prefx'"),
        ("keys: []\nkeys: []\n", 2, "line 1 already"),
        ("keys: []\nformat: quorate-keys/2\n", 2, "only the format"),
        ('{\n"a": "1",\n}', 2, "no comma before }"),
        ('{\n"a": "1"\n"b": "2"}', 3, "a comma or }"),
        ('{\n// note\n"a": "1"}', 2, "no comments"),
        ("{\n'a': '1'}", 2, "double quotes"),
        ('{\r\n"a":\u00a0"1"}', 2, "U+00A0"),
        ('{\n"a": "C:\\data"}', 2, "escape"),
        ('{\n"a": "\\ud83d"}', 2, "half a character"),
        ('{\n"a": null}', 2, "value is missing"),
        ('{"a":\n' + "[" * 9999, 2, "too deeply"),
        (f"{ETCD}\n{ETCD}", 2, "more text follows"),
        (ETCD.replace(',"value":"MQ=="', ""), 1, "--keys-only"),
        ('{"header": {},\n"count": 2}', 2, "--count-only"),
        ('[\n{"key": "a", "value": "MQ=="}]', 2, "below the name `keys`"),
        ('[\n{"key": "a", "flags": 0, "value": "plain text"}]', 2, "no base64"),
    ],
    ids=lambda value: ascii(value)[:30],
)
def test_a_fault_is_named_with_its_line(text, line, reason):
    with pytest.raises(BadFile) as fault:
        reading.read(text)
    assert str(fault.value).startswith(f"line {line}: ")
    assert reason in str(fault.value)


def test_a_damaged_file_is_read_or_refused_with_a_line():
    dice = random.Random(seeds.fixed(0))
    texts = [exported(JsonWriter, AB), exported(YamlWriter, AB), ETCD, '[{"key": "a", "flags": 0, "value": "MQ=="}]']
    texts += ["a:\n  b:\n    c: 1\n", '{"key": "a", "value": "1", "encoding": "text", "mod_revision": 2}']
    marks = [
        *"[]{},:\"'\n-?&*!|#~\0\ufeff",
        "[]",
        "{}",
        "null",
        "keys",
        "kvs",
        "? ",
        "!!binary ",
        "\\U99999999",
        "%TAG",
    ]
    refusals = 0
    for _ in range(2000):
        text = dice.choice(texts)
        for _ in range(dice.randint(1, 3)):
            at = dice.randrange(len(text))
            text = text[:at] + dice.choice(marks) + text[at + dice.choice((0, 1, 5)) :]
        try:
            reading.read(text, dice.choice(("", ".yaml")))
        except BadFile:
            refusals += 1
    assert 1000 < refusals < 2000


@pytest.mark.parametrize("dump", [json.dumps, yaml.safe_dump])
def test_nested_maps_of_any_size_give_joined_names(dump):
    dice, expected = random.Random(seeds.fixed(0)), {}

    def tree(path):
        if len(path) > 4 or (len(path) > 1 and dice.random() < 0.2):
            expected["/".join(path).encode()] = (value := "v" * dice.randrange(200)).encode()
            return value
        return {name: tree([*path, name]) for name in ("a", "b c", "key", "value", "keys")}

    assert values(dump({"app": tree(["app"])})) == expected


@pytest.mark.parametrize(
    "typed", ["8080", "prod", "true", "Main", "INFO", "postgres", "/var/lib", "node1234", "a b c d"]
)
def test_plain_text_is_not_decoded_as_base64_silently(typed):
    with pytest.raises(BadFile, match="looks like plain text"):
        reading.read(json.dumps([{"key": "a", "flags": 0, "value": typed}]))
    assert "looks like plain text" in reading.read(ETCD.replace("MQ==", typed)).warnings[0]


def test_each_text_in_a_file_of_consul_is_decoded():
    dice = random.Random(seeds.fixed(0))
    texts = ["".join(dice.choices(string.printable + "äö", k=dice.randrange(10))).encode() for _ in range(5000)]
    items = [{"key": str(at), "flags": 0, "value": base64.b64encode(text).decode()} for at, text in enumerate(texts)]
    assert texts == list(values(json.dumps(items)).values())


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("[]", "has no keys"),
        ("{}", "has no keys"),
        ('{"header": {"revision": 3}}', "has no keys"),
        (ETCD.replace('"count":2', '"count":3'), "only a part"),
        ('{"keys": [{"key": "a", "value": "1"}], "next": "Yg"}', "only a part"),
        (exported(YamlWriter, {b"app/db/a": b"1"}, b"app/db/"), "only those below app/db/"),
    ],
)
def test_a_partial_file_prunes_nothing(text, reason):
    with pytest.raises(reading.CannotPrune, match=reason):
        reading.read(text).scope(b"", True, "%s")


def test_a_map_that_is_read_as_one_entry_has_a_warning():
    assert "read as one entry" in reading.read('{"key": "s3cret", "value": "42"}').warnings[0]
    assert [] == reading.read('{"key": "a", "value": "1", "encoding": "text", "mod_revision": 2}').warnings
