"""`member`: list, add, remove, update and promote."""

from typing import Any, Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.methods import Method, Q
from quorate.ctl import go_text
from quorate.ctl.commands import Group
from quorate.ctl.failures import ERROR, Failure, bad_arguments
from quorate.ctl.flags import Switch, text
from quorate.ctl.output.printers import line
from quorate.ctl.settings import Settings
from quorate.node.settings.flags import read_urls
from quorate.proto import rpc_pb2 as rpc

member: Final = Group("member", help="Membership related commands.")


def parse_member_id(words: tuple[str, ...]) -> int:
    """Parse the words, which must be one member id."""
    if len(words) != 1:
        raise bad_arguments("member ID is not provided")
    try:
        return go_text.parse_int(words[0], 16, signed=False)
    except ValueError as error:
        raise bad_arguments(f"bad member ID arg ({error}), expecting ID in Hex") from None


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
)
def add(settings: Settings, words: tuple[str, ...], peer_urls: str, learner: bool) -> None:
    """Add a member, and say with what settings to start it."""
    if not words:
        raise bad_arguments("member name not provided")
    if len(words) > 1:
        raise bad_arguments("too many arguments")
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


@member.subcommand("<member id>")
def remove(settings: Settings, words: tuple[str, ...]) -> None:
    """Remove a member."""
    member_id = parse_member_id(words)
    _change(settings, methods.MEMBER_REMOVE, rpc.MemberRemoveRequest(ID=member_id), "removed from", member_id)


@member.subcommand("<member id>", text("--peer-urls", help="comma separated peer URLs for the updated member."))
def update(settings: Settings, words: tuple[str, ...], peer_urls: str) -> None:
    """Give a member other peer URLs."""
    member_id = parse_member_id(words)
    request = rpc.MemberUpdateRequest(ID=member_id, peerURLs=_peer_urls(peer_urls))
    _change(settings, methods.MEMBER_UPDATE, request, "updated in", member_id)


@member.subcommand("<member id>")
def promote(settings: Settings, words: tuple[str, ...]) -> None:
    """Let a learner vote."""
    member_id = parse_member_id(words)
    _change(settings, methods.MEMBER_PROMOTE, rpc.MemberPromoteRequest(ID=member_id), "promoted in", member_id)
