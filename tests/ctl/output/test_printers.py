"""Functions that the output formats share, and keys and values in a terminal."""

import pytest
from hypothesis import given, strategies

from quorate.ctl import go_text
from quorate.ctl.output.printers import name_of
from quorate.ctl.output.visible import cell, sentence
from quorate.proto import rpc_pb2


def test_a_value_without_a_name_is_shown_as_its_number() -> None:
    assert name_of(rpc_pb2.AlarmType, rpc_pb2.NOSPACE) == "NOSPACE"
    assert name_of(rpc_pb2.AlarmType, 125) == "125"


@given(strategies.binary() | strategies.text().map(str.encode) | strategies.text(' "\\na').map(str.encode))
def test_a_cell_is_printable_and_gives_its_bytes_back(raw):
    shown = cell(raw)
    assert shown.isprintable()
    assert shown == shown.strip() != ""
    assert raw == (go_text.unquote(shown) if shown.startswith('"') else shown.encode())


@pytest.mark.parametrize("hidden", "\x1b\r\x9b\xa0\xad\u200b\u202e\u2066\u2028\u3164\ufe0f\ufeff\U000e0041")
def test_invisible_and_reordering_characters_are_spelled_out(hidden):
    assert cell(f"a{hidden}b".encode()).isascii()
    assert hidden not in cell(f"a{hidden}b".encode()) + sentence(f"a{hidden}b")
