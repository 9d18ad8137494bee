"""/v1/clients and /v1/limits: the load of each client on all members, and the limits of users."""

from typing import Annotated, Final, Literal, Self

from fastapi import Path, Query, Request
from pydantic import Field, model_validator

from quorate.api.clients.control import ROWS_MAX, ClientControl, ClientFilter, WorkerAnswers
from quorate.api.clients.reports import Row
from quorate.api.http.rest.explorer import Way
from quorate.api.http.rest.models import Body, Model
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, RestStore, Writer
from quorate.keyfiles.writing import field_of
from quorate.proto import explore_pb2 as explore
from quorate.wire import errors, limits
from quorate.wire.errors import CallFailed, Code

TAG: Final = "Clients"
CALLS: Final = "Calls a second that each member accepts; missing or 0: any."
BYTES: Final = "Bytes of requests and answers a second that each member accepts; missing or 0: any."
SILENT: Final = "Members whose clients are missing, wholly or in part."

router = api_router(TAG)

Api = Literal["grpc", "gateway", "v1", "v2", "http"]
User = Annotated[
    str,
    Path(
        max_length=limits.USER_LETTERS_MAX,
        description="Name of a user, or the common name of a certificate.",
        examples=["alice"],
    ),
]


class ClientView(Model):
    """The load of one client on one member. Rates are means of the last 5 to 10 seconds."""

    member: str = Field(description="Name of the member.", examples=["one"])
    address: str = Field(description="IP address without a port; `unix` for a Unix socket.", examples=["10.0.0.7"])
    user: str = Field(description="The signed-in user, else the certificate's common name.", examples=["alice"])
    api: str = Field(description="`grpc`, `gateway`, `v1`, `v2`, or `http` for probes and pages.", examples=["grpc"])
    connections: int = Field(description="Open connections.", examples=[2])
    calls_per_s: float = Field(description="Calls, refused ones and requests on streams included.", examples=[1200.5])
    refused_per_s: float = Field(description="Calls that the user's limit refused.", examples=[0])
    received_bytes_per_s: int = Field(description="Bytes from the client.", examples=[96000])
    sent_bytes_per_s: int = Field(description="Bytes to the client, events included.", examples=[2400000])
    watchers: int = Field(description="Open watchers.", examples=[3])
    prefix: str | None = Field(default=None, description="The prefix with most calls.", examples=["/registry/pods/"])
    prefix_base64: str | None = Field(default=None, description="The prefix in base64, if it is not text.")


class Silent(Model):
    """A member without a complete answer."""

    member: str = Field(description="Name of the member.", examples=["three"])
    reason: str = Field(description="A phrase that follows the name.", examples=["is not connected"])


class ClientList(Model):
    """The clients of all members."""

    clients: list[ClientView] = Field(description="The busiest first; 10 KiB weigh as much as a call.")
    total: int = Field(description=f"Number of clients, at most {ROWS_MAX} of each api worker.", examples=[12])
    silent: list[Silent] = Field(description=SILENT)


class Disconnected(Model):
    """The outcome of a disconnect."""

    connections: int = Field(description="Connections that were closed.", examples=[2])
    silent: list[Silent] = Field(description="Members that may have kept connections.")


class Rates(Body):
    """A limit."""

    calls_per_s: int = Field(default=0, ge=0, le=limits.RATE_MAX, description=CALLS, examples=[100])
    bytes_per_s: int = Field(default=0, ge=0, le=limits.RATE_MAX, description=BYTES, examples=[1048576])

    @model_validator(mode="after")
    def _limits_something(self) -> Self:
        if not self.calls_per_s and not self.bytes_per_s:
            raise ValueError("give calls_per_s or bytes_per_s above 0; DELETE removes a limit")
        return self


class LimitView(Model):
    """The limit of a user."""

    user: str = Field(description="Name of the user, or common name.", examples=["alice"])
    calls_per_s: int = Field(description=CALLS, examples=[100])
    bytes_per_s: int = Field(description=BYTES, examples=[1048576])


class LimitList(Model):
    """All limits."""

    limits: list[LimitView] = Field(description="The limits by user.")


@router.get("/clients", summary="List the clients of all members, the busiest first", response_model_exclude_none=True)
async def list_clients(
    store: Reader, limit: Annotated[int, Query(ge=1, le=ROWS_MAX, description="Maximum number of clients.")] = 100
) -> ClientList:
    """Needs no majority. If auth is enabled, only root may list clients."""
    await _root(store, "local")
    members = await _control(store).survey()
    rows = [(answers.member, row) for answers in members for row in answers.clients]
    rows.sort(key=lambda each: each[1].weight, reverse=True)
    return ClientList(clients=[_view(*each) for each in rows[:limit]], total=len(rows), silent=_silent(members))


@router.delete("/clients/{address}", summary="Close the connections of a client on all members")
async def disconnect_client(
    request: Request,
    store: Writer,
    address: Annotated[str, Path(max_length=64, description="The address, as listed.", examples=["10.0.0.7"])],
    user: Annotated[
        str | None, Query(min_length=1, max_length=256, description="Only this user; `-`: only without a user.")
    ] = None,
    api: Annotated[Api | None, Query(description="Only connections of this API.")] = None,
) -> Disconnected:
    """The client may connect again at once. The connection of this request stays open."""
    name = await _root(store, "local")
    control, connection = _control(store), request.state.connection
    target = ClientFilter(address, "" if user == "-" else user, api)
    connection.is_spared = True
    try:
        members = await control.disconnect(target, f"{name}@{connection.address}".removeprefix("@"))
    finally:
        connection.is_spared = False
    return Disconnected(connections=sum(answers.closed for answers in members), silent=_silent(members))


@router.get("/limits", summary="List the limits of users")
async def list_limits(store: Reader) -> LimitList:
    """The limits that this member enforces. Needs no majority."""
    await _root(store, "local")
    found = sorted(_control(store).limits.items())
    return LimitList(limits=[LimitView(user=user, **limit._asdict()) for user, limit in found])


@router.put("/limits/{user}", summary="Set the limit of a user")
async def set_limit(store: Writer, user: User, wanted: Rates) -> LimitView:
    """Replaces both rates. The first limit needs all members, and versions before 0.3.0 cannot take part after it."""
    await _root(store, "current")
    limit = limits.Limit(wanted.calls_per_s, wanted.bytes_per_s)
    await _control(store).change_limit(user, limit)
    return LimitView(user=user, **limit._asdict())


@router.delete("/limits/{user}", summary="Remove the limit of a user", status_code=204)
async def remove_limit(store: Writer, user: User) -> None:
    await _root(store, "current")
    await _control(store).change_limit(user, limits.NO_LIMIT)


async def _root(store: RestStore, way: Way) -> str:
    """The caller's name, empty without auth. Raises CallFailed unless the caller may do everything."""
    grants = (await store.explore(way, rights=explore.Rights())).grants
    if grants.enabled and not grants.root:
        raise CallFailed(errors.PERMISSION_DENIED if grants.user else errors.USER_EMPTY)
    return grants.user


def _control(store: RestStore) -> ClientControl:
    if store.services.control is None:
        raise CallFailed.of(Code.UNAVAILABLE, "this api process runs without a node")
    return store.services.control


def _silent(members: list[WorkerAnswers]) -> list[Silent]:
    return [Silent(member=answers.member, reason=answers.fault) for answers in members if answers.fault]


def _view(member: str, row: Row) -> ClientView:
    return ClientView(
        member=member,
        **row.client._asdict(),
        connections=row.connections,
        calls_per_s=round(row.calls, 1),
        refused_per_s=round(row.refused, 1),
        received_bytes_per_s=round(row.received_bytes),
        sent_bytes_per_s=round(row.sent_bytes),
        watchers=row.watchers,
        **(field_of("prefix", row.prefix) if row.prefix else {}),
    )
