"""Merge patches against RFC 7396's own algorithm, and the checks before a parser."""

import asyncio
import json
from random import Random

import pytest

from harness import seeds
from quorate.api.http.rest import json_text

SCALARS = ("1.10", "1e999", "-0", "12345678901234567.89", "9" * 5000, '"\\u00e9\\/"', '"}\\",\\\\"', "[ 1.0 , {} ]")


def merged(target, patch):
    return asyncio.run(json_text.merged(target, patch, lambda: asyncio.sleep(0)))


def exact(text):
    return json.loads(text, parse_float=lambda digits: ("number", digits), parse_int=lambda digits: ("number", digits))


def twin(target, patch):
    if not isinstance(patch, dict):
        return patch
    found = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            found.pop(name, None)
        else:
            found[name] = twin(found.get(name), value)
    return found


def document(random, depth=3):
    def spaced(text):
        return random.choice(("", " ", "\n\t")) + text + random.choice(("", " ", "\r\n"))

    if not depth or random.random() < 0.3:
        return spaced(random.choice((*SCALARS, "null", "null", "true")))
    names = random.sample(('"a"', '"\\u0062"', '"é"', '""', '"\\":"'), random.randint(0, 4))
    return spaced("{" + (",".join(f"{spaced(name)}:{document(random, depth - 1)}" for name in names) or " ") + "}")


def test_a_patch_has_the_result_of_the_rfc_with_every_digit():
    seed = seeds.fixed(7396)
    random = Random(seed)
    for _ in range(500):
        target, patch = document(random), document(random)
        json_text.check(patch.encode(), 1000)
        assert twin(exact(target), exact(patch)) == exact(merged(target, patch)), (seed, target, patch)
        assert not isinstance(exact(target), dict) or target == merged(target, "{}"), (seed, target)


@pytest.mark.parametrize(
    ("patch", "wanted"),
    [
        ('{"b": 3}', '{\n  "a": 1.10,\n  "b" : 3\n}\n'),
        ('{"b": null}', '{\n  "a": 1.10\n}\n'),
        ('{"a": null}', '{\n  "b" : "\\u00e9"\n}\n'),
        ('{"c": 1E2}', '{\n  "a": 1.10,\n  "b" : "\\u00e9",\n  "c": 1E2\n}\n'),
    ],
)
def test_a_patch_keeps_the_layout(patch, wanted):
    assert wanted == merged('{\n  "a": 1.10,\n  "b" : "\\u00e9"\n}\n', patch)


def test_a_name_that_the_target_has_twice_is_patched_twice():
    assert merged('{"a":1,"a":2}', '{"a":3}') == '{"a":3,"a":3}'


@pytest.mark.parametrize("target", ["", "{", "NaN", '{"a": Infinity}', "{} {}", "[" * 100_000])
def test_a_target_that_is_no_json_is_rejected(target):
    with pytest.raises(ValueError, match=r"."):
        merged(target, "{}")


@pytest.mark.parametrize(
    "body", [b'"\\ud83d\\ude00"', b'"\\\\ud83d"', b'["' + b'[,\\"' * 500 + b'"]', b"[" * 100 + b"]" * 100]
)
def test_the_content_of_strings_does_not_count_towards_the_limits(body):
    json_text.check(body, 100)
