"""A member is named by its id or by its name."""

import pytest

from quorate.ctl import quoratectl
from quorate.ctl.admin.member import find_member
from quorate.ctl.failures import Failure
from quorate.ctl.settings import Settings
from quorate.proto import rpc_pb2 as rpc

NAMES = {0xA1: "m1", 0xA2: "db1", 0xA3: "a1", 0xA4: "twin", 0xA5: "twin", 0xA6: "", 0xA7: "0123456789ab"}
NO_HEX = 'strconv.ParseUint: parsing "zz": invalid syntax'


@pytest.fixture(autouse=True)
def _cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    listed = rpc.MemberListResponse(members=[rpc.Member(ID=number, name=name) for number, name in NAMES.items()])
    monkeypatch.setattr(Settings, "call", lambda *_: listed)


@pytest.mark.parametrize(
    ("word", "member_id"), [("m1", 0xA1), ("db1", 0xA2), ("a1", 0xA1), ("0123456789ab", 0xA7), ("ff", 0xFF)]
)
def test_an_id_wins_over_a_name(word: str, member_id: int) -> None:
    assert member_id == find_member(Settings(), word)


@pytest.mark.parametrize(("word", "text"), [("twin", "give one of a4, a5"), ("", "invalid syntax")])
def test_an_ambiguous_or_empty_name_is_refused(word: str, text: str) -> None:
    with pytest.raises(Failure, match=text):
        find_member(Settings(), word)


@pytest.mark.parametrize("is_reached", [True, False])
@pytest.mark.parametrize("command", ["move-leader", "member remove", "member promote", "member update"])
def test_an_unknown_word_gets_the_error_of_etcdctl(capsys, monkeypatch, command, is_reached):
    def late(*_: object) -> None:
        raise Failure("context deadline exceeded")

    if not is_reached:
        monkeypatch.setattr(Settings, "call", late)
    flags = ["--peer-urls=http://a:1"] if command == "member update" else []
    text = NO_HEX if command == "move-leader" else f"bad member ID arg ({NO_HEX}), expecting ID in Hex"
    assert 128 == quoratectl.run([*command.split(), "zz", *flags])
    notes = [] if is_reached else ["cannot look up the name: context deadline exceeded"]
    assert [*notes, f"Error: {text}"] == capsys.readouterr().err.splitlines()
