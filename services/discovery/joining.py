"""`--join` and `--replace`: a member without a log enters a running cluster through the public member calls.

Each step is derived from the current member list, so a start after a kill continues where the last one ended. The lost
member is removed first: a new member must not raise the majority while another is down. The new member is a learner
until `promotion` gives it a vote. A mark in the member's directory exists from the first change until then. A member
with a log and without the mark contacts nobody.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from quorate.client import methods
from quorate.client.connection import Connection
from quorate.client.errors import EtcdError
from quorate.consensus.log.segments import DIRECTORY_MODE, segment_paths, write_durably
from quorate.consensus.log.wal_format import DamagedLog
from quorate.consensus.members.meta import MetaFiles
from quorate.consensus.start.member_list import FetchMembers, fetch_members
from quorate.discovery import v3
from quorate.discovery.registry import DiscoveryFailed
from quorate.node import logs
from quorate.node.settings import passwords
from quorate.node.settings.config import DEFAULT_PEER_URL, Config
from quorate.node.tls import contexts, policy
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors

log = logs.named("join")

MARK: Final = "joining"  # holds the client URLs of the members, one a line
PATIENCE_S: Final = 120.0  # for a cluster that is not reached, or that cannot accept a member yet
PAUSE_S: Final = 0.5
ANSWER_S: Final = 2.0  # of a peer port
SILENCE_S: Final = 5.0  # before a member counts as lost; a restart of its consensus process is shorter
PASSING_TEXTS: Final = frozenset(  # besides the codes of `v3.PASSING`
    error.text
    for errors_of_a_cause in (
        (errors.TOO_MANY_LEARNERS, errors.MEMBER_NOT_ENOUGH_STARTED, errors.NOT_SUPPORTED_FOR_LEARNER),  # another joins
        (errors.PEER_URL_EXIST, errors.MEMBER_EXIST, errors.MEMBER_NOT_FOUND),  # the list has changed since it was read
        (errors.NOT_LEADER, errors.TIMEOUT_LEADER_TRANSFER, errors.REQUEST_CANCELLED),  # the leader changes
        (errors.AUTH_OLD_REVISION, errors.INVALID_AUTH_TOKEN),  # users change faster than a login
        (errors.TOO_MANY_REQUESTS,),
    )
    for error in errors_of_a_cause
)
CURES: Final = {  # by a word of the error
    "TLS": "; check --discovery-cacert, --discovery-cert and --discovery-key",
    **dict.fromkeys(
        ("user", "permission"),
        "; --discovery-user names a user with the role root, or --root-password-file its password",
    ),
}

Answers = Callable[[rpc.Member], bool]  # whether a process answers on the member's peer port


def mark_of(config: Config) -> Path:
    """The file that exists while the member is on its way to a vote."""
    return config.member_path / MARK


def settings(config: Config) -> dict[str, Any]:
    """Enter the cluster unless the member has a log, and return the settings for the start. Raises DiscoveryFailed."""
    has_log = bool(segment_paths(config.wal_path))
    if has_log and not _has_lost_membership(config):
        log.info("this member has data and keeps its cluster; --join and --replace change no members")
        return {"initial_cluster_state": "existing", "initial_cluster": ""}

    async def entered() -> Sequence[rpc.Member]:
        async with connect(config, config.join) as connection:
            return await (listed(connection) if has_log else enter(config, connection, _prober(config)))

    try:
        members = asyncio.run(entered())
    except EtcdError as error:  # only the list was needed, so that the member can heal
        raise DiscoveryFailed(
            f"this member lost its membership, and {','.join(config.join)} gives none: {error}"
        ) from error
    own = own_entry(config, members)
    pairs = (f"{config.name if one is own else f'{one.ID:x}'}={url}" for one in members for url in one.peerURLs)
    return {"initial_cluster_state": "existing", "initial_cluster": ",".join(pairs)}


def _has_lost_membership(config: Config) -> bool:
    try:
        return MetaFiles(config.wal_path).read() is None
    except DamagedLog:
        return True


def connect(config: Config, endpoints: Sequence[str]) -> Connection:
    """A connection with the --discovery-* settings. For https, the member's own files are the default, and the default
    user is root with --root-password-file. Raises DiscoveryFailed.
    """
    config = replace(config, discovery_endpoints=list(endpoints))
    if config.root_password_file and not config.discovery_user:
        config = replace(config, discovery_user="root", discovery_password=root_password(config))
    if any(url.startswith("https://") for url in (*config.join, *endpoints)):
        pairs = (  # a server's certificate is often not valid for clients; a peer's always is
            (config.discovery_cert, config.discovery_key),
            (config.client_cert_file, config.client_key_file),
            (config.peer_client_cert_file, config.peer_client_key_file),
            (config.peer_cert_file, config.peer_key_file),
        )
        cert, key = next((pair for pair in pairs if pair[0]), ("", ""))
        authority = config.discovery_cacert or config.trusted_ca_file
        config = replace(config, discovery_cacert=authority, discovery_cert=cert, discovery_key=key)
    return v3.client(config).connection


def root_password(config: Config) -> str:
    """The present content of --root-password-file. Raises DiscoveryFailed."""
    try:
        return passwords.of_root(config.root_password_file)
    except ValueError as error:
        raise DiscoveryFailed(str(error)) from None


async def enter(config: Config, connection: Connection, answers: Answers) -> Sequence[rpc.Member]:
    """Change the members until this one is listed, and return the list. Raises DiscoveryFailed."""
    deadline, logged = time.monotonic() + PATIENCE_S, ""
    members: Sequence[rpc.Member] = ()
    while True:
        try:
            members = await listed(connection)
            if not await _step(config, connection, members, answers):
                return members
        except EtcdError as error:
            is_final = not (error.code in v3.PASSING or error.text in PASSING_TEXTS) or time.monotonic() > deadline
            if is_final or error.text != logged:
                logged = error.text
                sentence = f"{error}{_cure(error, members, answers, own_entry(config, members))}"
                if is_final:
                    raise DiscoveryFailed(f"cannot join {','.join(config.join)}: {sentence}") from error
                log.warn("cannot join yet; trying again", error=sentence)
            await asyncio.sleep(PAUSE_S)


def _cure(error: EtcdError, members: Sequence[rpc.Member], answers: Answers, own: rpc.Member | None) -> str:
    """The end of a sentence with the cause of an error and its cure; empty if the error says enough."""
    others = [one for one in members if one is not own]
    if error.code == errors.Code.UNIMPLEMENTED:  # a peer port answers only a few calls
        urls = ",".join(url for one in others for url in one.clientURLs)
        return f"; --join needs the client URL of a member, not a peer URL{urls and f': write --join {urls}'}"
    if error.text == errors.TOO_MANY_LEARNERS.text:
        return "".join(_learner_cure(one, answers(one)) for one in others if one.isLearner)
    if error.text in (errors.UNHEALTHY.text, errors.MEMBER_NOT_ENOUGH_STARTED.text):
        silent = [f"{_name(one)} at {','.join(one.peerURLs)}" for one in others if not answers(one)]
        if silent:
            return f"; no answer from {', '.join(silent)}: start that member, or name it in --replace"
        return "; all members answer, and have to be connected for five seconds"
    if not members and error.code in v3.PASSING and not any(word in str(error) for word in CURES):
        return "; --join needs the client URL of a running member, with its scheme, in a cluster that has a majority"
    return next((cure for word, cure in CURES.items() if word in str(error)), "")


def _learner_cure(learner: rpc.Member, is_running: bool) -> str:
    named = f"the learner {_name(learner)} at {','.join(learner.peerURLs)}"
    if is_running:
        return f"; {named} has to get its vote first: wait, or run `quoratectl member promote {learner.ID:x}`"
    return f"; {named} does not answer: start it, or run `quoratectl member remove {learner.ID:x}`"


async def listed(connection: Connection) -> Sequence[rpc.Member]:
    """The members, confirmed by a majority."""
    return list((await connection.call(methods.MEMBER_LIST, rpc.MemberListRequest(linearizable=True))).members)


def own_entry(config: Config, members: Sequence[rpc.Member]) -> rpc.Member | None:
    """The member with the peer URLs of this node."""
    return next((one for one in members if set(one.peerURLs) == set(config.initial_advertise_peer_urls)), None)


async def _step(config: Config, connection: Connection, members: Sequence[rpc.Member], answers: Answers) -> bool:
    """Make the next change. Returns False if none is left."""
    own = own_entry(config, members)
    if own is not None and own.name == config.name:  # it lost its disk; consensus gets a new id from the leader
        await _require_silence(own, answers)
        if own.isLearner:
            _leave_mark(config, members)
        return False
    lost = _lost(config, members, own)
    _refuse_conflicts(config, [one for one in members if one is not lost], own)
    if not any(answers(one) for one in members if one is not lost and one is not own):
        raise DiscoveryFailed("no member answers on its peer port: check the firewall and the --peer-* certificates")
    if lost is not None:
        await _require_silence(lost, answers)
    _leave_mark(config, members)
    if lost is not None:
        await connection.call(methods.MEMBER_REMOVE, rpc.MemberRemoveRequest(ID=lost.ID))
        log.info("removed the lost member", member_id=f"{lost.ID:x}", name=lost.name)
    elif own is None:
        request = rpc.MemberAddRequest(peerURLs=config.initial_advertise_peer_urls, isLearner=True)
        added = await connection.call(methods.MEMBER_ADD, request)
        log.info("added this member as a learner", member_id=f"{added.member.ID:x}")
    return lost is not None or own is None


def _lost(config: Config, members: Sequence[rpc.Member], own: rpc.Member | None) -> rpc.Member | None:
    """The member to remove; None if there is none, or if an earlier start has removed it."""
    if not config.replace:
        return None
    named = [one for one in members if config.replace in (one.name, f"{one.ID:x}")]
    if len(named) > 1:
        raise DiscoveryFailed(f"several members are named {config.replace}: give --replace the id of the lost one")
    if not named and own is None and not mark_of(config).exists():
        names = ", ".join(sorted(map(_name, members)))
        raise DiscoveryFailed(f"--replace {config.replace} names none of the members ({names}): correct or drop it")
    return named[0] if named else None


def _refuse_conflicts(config: Config, staying: Sequence[rpc.Member], own: rpc.Member | None) -> None:
    urls = set(config.initial_advertise_peer_urls)
    for one in staying:
        cure = f"or add --replace {_name(one)} if that member is lost"
        if one.name == config.name:
            raise DiscoveryFailed(f"the cluster has a member named {one.name}: choose another --name, {cure}")
        if urls & set(one.peerURLs) and (one.name or one is not own):
            raise DiscoveryFailed(f"{_name(one)} has this peer URL: change --initial-advertise-peer-urls, {cure}")
    is_local = any(host in url for one in staying for url in one.peerURLs for host in ("//localhost:", "//127."))
    if urls == {DEFAULT_PEER_URL} and not is_local:
        raise DiscoveryFailed(f"the members cannot reach {DEFAULT_PEER_URL}: set --initial-advertise-peer-urls")


async def _require_silence(member: rpc.Member, answers: Answers) -> None:
    deadline = time.monotonic() + SILENCE_S
    while not answers(member):
        if time.monotonic() >= deadline:
            return
        await asyncio.sleep(PAUSE_S)
    where = ",".join(member.peerURLs)
    raise DiscoveryFailed(f"the member {_name(member)} answers at {where} and is not replaced: stop it first")


def _leave_mark(config: Config, members: Sequence[rpc.Member]) -> None:
    config.member_path.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
    write_durably(mark_of(config), "\n".join(url for one in members for url in one.clientURLs).encode())


def fetcher(config: Config) -> FetchMembers:
    """Asks peer ports with this member's peer certificate."""
    return fetch_members(contexts.DialContexts(policy.peer_side(config)).context)


def _prober(config: Config) -> Answers:
    fetch = fetcher(config)

    def answers(member: rpc.Member) -> bool:
        for url in member.peerURLs:
            try:
                fetch(url, ANSWER_S)
            except ssl.SSLEOFError:  # a forwarded port without a process behind it
                continue
            except ssl.SSLError as error:
                raise DiscoveryFailed(f"{url} answers, but TLS fails ({error}): check the --peer-* files") from error
            except (OSError, ValueError):
                continue
            return True
        return False

    return answers


def _name(member: rpc.Member) -> str:
    return member.name or f"{member.ID:x}"
