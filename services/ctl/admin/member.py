"""`member`: list, add, remove, update and promote."""

from typing import Any, Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.methods import Method, Q
from quorate.ctl import go_text
from quorate.ctl.commands import CommandGroup, exactly
from quorate.ctl.failures import ERROR, Failure, bad_arguments
from quorate.ctl.flags import Switch, text
from quorate.ctl.output.printers import line
from quorate.ctl.settings import Settings
from quorate.node.settings.flags import read_urls
from quorate.proto import rpc_pb2 as rpc

ID_DIGITS: Final = 14  # so many hexadecimal digits are an id; the host name of a container has 12
ONE_MEMBER: Final = exactly(1, "member ID is not provided")

member: Final = CommandGroup("member", help="Membership related commands.")


def find_member(settings: Settings, word: str, complaint: str = "{}") -> int:
    """The id of the member with this id or name. An id wins over a name that looks like it.

    An unknown id is returned, so that the cluster rejects it. Another unknown word is a Failure with etcdctl's text,
    which is `complaint` around the error of the parser.
    """
    try:
        parsed: int | Failure = go_text.parse_int(word, 16, signed=False)
    except ValueError as error:
        parsed = bad_arguments(complaint.format(error))
    if isinstance(parsed, int) and len(word) >= ID_DIGITS:
        return parsed
    try:
        members = settings.call(methods.MEMBER_LIST, rpc.MemberListRequest()).members if word else ()
    except Failure as failure:
        if isinstance(parsed, int):
            raise
        failure.add_note(f"cannot look up the name: {failure.text}")
        raise parsed from failure
    named = [one.ID for one in members if parsed == one.ID] or [one.ID for one in members if one.name == word]
    if len(named) > 1:
        raise bad_arguments(f"several members have this name; give one of {', '.join(f'{one:x}' for one in named)}")
    if named:
        return named[0]
    if isinstance(parsed, Failure):
        raise parsed
    return parsed


def _member_id(settings: Settings, word: str) -> int:
    return find_member(settings, word, "bad member ID arg ({}), expecting ID in Hex")


@member.subcommand("", text("--consistency", default="l", help="Linearizable(l) or Serializable(s)"), name="list")
def list_(settings: Settings, words: tuple[str, ...], consistency: str) -> None:
    """List all members: ID, status, name, peer addresses, client addresses, is learner."""
    if consistency not in ("l", "s"):
        raise Failure(f"unknown consistency flag {go_text.quote(consistency.encode())}", ERROR)
    request = rpc.MemberListRequest(linearizable=consistency == "l")
    printer = settings.printer()
    printer.members(settings.call(methods.MEMBER_LIST, request))


def _peer_urls(given: str) -> list[str]:
    """Parse the URLs of a comma list. Invalid URLs are rejected here, because they crash members of etcd 3.5."""
    if not given:
        raise bad_arguments("member peer urls not provided")
    try:
        return read_urls(given, may_be_empty=False)
    except ValueError as error:
        raise Failure(str(error)) from None


@member.subcommand(
    "<name>",
    text("--peer-urls", help="comma separated peer URLs for the new member."),
    Switch("--learner", help="indicates if the new member is raft learner"),
    takes=exactly(1, "member name not provided", "too many arguments"),
)
def add(settings: Settings, words: tuple[str, ...], peer_urls: str, learner: bool) -> None:
    """Add a member, and say with what settings to start it."""
    request = rpc.MemberAddRequest(peerURLs=_peer_urls(peer_urls), isLearner=learner)
    printer = settings.printer()

    async def work(connection: Connection) -> rpc.MemberAddResponse:
        answer = await connection.call(methods.MEMBER_ADD, request)
        listed = await connection.call(methods.MEMBER_LIST, rpc.MemberListRequest(linearizable=True))
        del answer.members[:]
        answer.members.extend(listed.members)
        return answer

    answer = settings.run(work)
    printer.member_add(answer)
    if printer.is_simple:
        _advise(words[0], answer)


def _advise(name: str, answer: rpc.MemberAddResponse) -> None:
    cluster = [
        f"{name if one.ID == answer.member.ID else one.name}={url}" for one in answer.members for url in one.peerURLs
    ]
    line("")
    line(f'ETCD_NAME="{name}"')
    line(f'ETCD_INITIAL_CLUSTER="{",".join(cluster)}"')
    line(f'ETCD_INITIAL_ADVERTISE_PEER_URLS="{",".join(answer.member.peerURLs)}"')
    line('ETCD_INITIAL_CLUSTER_STATE="existing"')


def _change(settings: Settings, method: Method[Q, Any], request: Q, done: str, member_id: int) -> None:
    printer = settings.printer()
    printer.member_change(done, member_id, settings.call(method, request))


@member.subcommand("<member id or name>", takes=ONE_MEMBER)
def remove(settings: Settings, words: tuple[str, ...]) -> None:
    """Remove a member."""
    member_id = _member_id(settings, words[0])
    _change(settings, methods.MEMBER_REMOVE, rpc.MemberRemoveRequest(ID=member_id), "removed from", member_id)


@member.subcommand(
    "<member id or name>",
    text("--peer-urls", help="comma separated peer URLs for the updated member."),
    takes=ONE_MEMBER,
)
def update(settings: Settings, words: tuple[str, ...], peer_urls: str) -> None:
    """Give a member other peer URLs."""
    urls = _peer_urls(peer_urls)  # before a name is looked up
    member_id = _member_id(settings, words[0])
    request = rpc.MemberUpdateRequest(ID=member_id, peerURLs=urls)
    _change(settings, methods.MEMBER_UPDATE, request, "updated in", member_id)


@member.subcommand("<member id or name>", takes=ONE_MEMBER)
def promote(settings: Settings, words: tuple[str, ...]) -> None:
    """Let a learner vote."""
    member_id = _member_id(settings, words[0])
    _change(settings, methods.MEMBER_PROMOTE, rpc.MemberPromoteRequest(ID=member_id), "promoted in", member_id)
