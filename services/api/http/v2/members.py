"""/v2/members and /v2/machines: the members of the cluster, and changes of the membership."""

from __future__ import annotations

from typing import Any, Final, Protocol

from quorate.api.calls.protocols import NO_METADATA, UnaryCalls, call
from quorate.api.http.v2 import bodies
from quorate.api.http.v2.access import V2Access
from quorate.api.http.v2.answers import INTERNAL, PLAIN, Answer, V2HttpRequest, V2Refused, document, wrong_method
from quorate.node.settings.flags import read_urls
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed

PREFIX: Final = "/v2/members"
METHODS: Final = ("GET", "POST", "DELETE", "PUT")
ID_LARGEST: Final = (1 << 64) - 1
EXAMPLE: Final = 'the body must be like {"peerURLs": ["http://10.0.0.4:2380"]}'
TAKEN: Final = {  # what an addition or a change is refused with, as the v2 API words it
    errors.MEMBER_EXIST.text: "membership: ID exists",
    errors.PEER_URL_EXIST.text: "membership: peerURL exists",
}


class ClusterView(Protocol):
    """What this member knows of its cluster."""

    async def members(self) -> list[rpc.Member]:
        """All members by id, without asking a quorum. Raises CallFailed."""

    def leader_id(self) -> int:
        """0 while there is none."""

    async def was_removed(self, member_id: int) -> bool:
        """Whether the cluster once had this member. Raises CallFailed."""


class MemberPages:
    """Answers both pages. Changes are calls of etcd's v3 API, and need its rights while its authentication is on."""

    def __init__(self, cluster: ClusterView, calls: UnaryCalls, access: V2Access) -> None:
        self._access = access
        self._cluster = cluster
        self._calls = calls

    async def machines(self, request: V2HttpRequest) -> Answer:
        """The client URLs of all members."""
        if request.method not in ("GET", "HEAD"):
            return wrong_method(("GET", "HEAD"))
        urls = sorted(url for member in await self._cluster.members() for url in member.clientURLs)
        return Answer(200, (PLAIN,), ", ".join(urls).encode())

    async def admit(self, request: V2HttpRequest) -> Answer | None:
        """Everybody may read; changes need root once the users are enabled."""
        if request.method not in METHODS:
            return wrong_method(METHODS)
        if request.method != "GET":
            await self._access.check_root(request)
        return None

    async def answer(self, request: V2HttpRequest) -> Answer:
        """Everything below /v2/members."""
        name = request.path.removeprefix(PREFIX).removeprefix("/")
        match request.method:
            case "GET":
                return await self._get(name)
            case "POST":
                return await self._add(request)
            case "DELETE" | "PUT" if not name:
                return wrong_method()
            case "DELETE":
                return await self._remove(_id_of(name))
            case _:
                return await self._update(_id_of(name), request)

    async def _get(self, name: str) -> Answer:
        members = await self._cluster.members()
        if not name:
            return document({"members": [_described(member) for member in members]})
        if name != "leader":
            raise V2Refused(404, "Not found")
        for member in members:
            if self._cluster.leader_id() == member.ID:
                return document(_described(member))
        raise V2Refused(503, "During election")

    async def _add(self, request: V2HttpRequest) -> Answer:
        wanted = rpc.MemberAddRequest(peerURLs=_peer_urls(request))
        try:
            body = await call(self._calls, "/etcdserverpb.Cluster/MemberAdd", wanted.SerializeToString(), NO_METADATA)
        except CallFailed as failed:
            raise V2Refused(*_conflict(failed)) from failed
        return document(_described(rpc.MemberAddResponse.FromString(body).member), 201)

    async def _remove(self, member_id: int) -> Answer:
        wanted = rpc.MemberRemoveRequest(ID=member_id).SerializeToString()
        try:
            await call(self._calls, "/etcdserverpb.Cluster/MemberRemove", wanted, NO_METADATA)
        except CallFailed as failed:
            if failed.error.text != errors.MEMBER_NOT_FOUND.text:
                raise
            if await self._cluster.was_removed(member_id):
                raise V2Refused(410, f"Member permanently removed: {member_id:x}") from failed
            raise V2Refused(404, f"No such member: {member_id:x}") from failed
        return Answer(204)

    async def _update(self, member_id: int, request: V2HttpRequest) -> Answer:
        wanted = rpc.MemberUpdateRequest(ID=member_id, peerURLs=_peer_urls(request)).SerializeToString()
        try:
            await call(self._calls, "/etcdserverpb.Cluster/MemberUpdate", wanted, NO_METADATA)
        except CallFailed as failed:
            if failed.error.text == errors.MEMBER_NOT_FOUND.text and not await self._cluster.was_removed(member_id):
                raise V2Refused(404, f"No such member: {member_id:x}") from failed
            raise V2Refused(*_conflict(failed)) from failed
        return Answer(204)


def _conflict(failed: CallFailed) -> tuple[int, str]:
    taken = TAKEN.get(failed.error.text)
    return (409, taken) if taken else (500, INTERNAL)


def _described(member: rpc.Member) -> dict[str, Any]:
    urls = {"peerURLs": list(member.peerURLs), "clientURLs": list(member.clientURLs)}
    return {"id": f"{member.ID:x}", "name": member.name, **urls}


def _id_of(name: str) -> int:
    """Read the id of a member. Raises V2Refused."""
    digits = set("0123456789abcdefABCDEF")
    if not digits.issuperset(name) or int(name, 16) > ID_LARGEST:
        raise V2Refused(404, f"No such member: {name}")
    return int(name, 16)


def _peer_urls(request: V2HttpRequest) -> list[str]:
    """Read the body of a POST or PUT. Raises V2Refused."""
    kind = request.content_type
    if ";" in kind:
        kind = kind.partition(";")[0].strip().lower()
    if kind != "application/json":
        raise V2Refused(415, f"Bad Content-Type {kind}, accept application/json")
    try:
        urls = bodies.read(request.body).texts("peerURLs")
    except ValueError:
        raise V2Refused(400, EXAMPLE if request.body.strip() else "unexpected end of JSON input") from None
    try:
        return read_urls(",".join(urls or ()), may_be_empty=False)
    except ValueError as error:
        raise V2Refused(400, str(error)) from None
