"""The base of the output formats: one method for each kind of answer, and the error for unsupported kinds."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Any, NamedTuple

from google.protobuf.message import Message

from quorate.ctl.failures import BAD_FEATURE, Failure
from quorate.proto import rpc_pb2 as rpc


class EndpointHealth(NamedTuple):
    """The health of one endpoint. `took` is a duration in Go's format; `error` is empty if the endpoint is healthy."""

    endpoint: str
    health: bool
    took: str
    error: str


class EndpointStatus(NamedTuple):
    """The status of one endpoint."""

    endpoint: str
    status: rpc.StatusResponse


class EndpointHash(NamedTuple):
    """The checksum of one endpoint's keys."""

    endpoint: str
    hash: rpc.HashKVResponse


def name_of(kinds: Any, number: int) -> str:
    """The name of an enum value, or its number if it is unknown, as Go prints it."""
    known = kinds.DESCRIPTOR.values_by_number.get(number)
    return str(number) if known is None else str(known.name)


def emit(text: str | bytes) -> None:
    """Write to standard output, keys and values as the bytes they are."""
    sys.stdout.buffer.write(text.encode(errors="surrogateescape") if isinstance(text, str) else text)
    sys.stdout.buffer.flush()


def line(text: str | bytes) -> None:
    """Write a line to standard output."""
    emit((text.encode(errors="surrogateescape") if isinstance(text, str) else text) + b"\n")


class Printer:
    """An output format. Each kind of answer has its method; by default most of them call `answer`."""

    name = ""
    is_simple = False

    def __init__(self, hex_wanted: bool) -> None:
        self._hex = hex_wanted

    def unsupported(self) -> Failure:
        """The error of a format that does not support an answer."""
        return Failure(f"{self.name} not supported as output format", BAD_FEATURE)

    def answer(self, message: Message) -> None:
        """Print an answer that has no method of its own."""
        raise self.unsupported()

    def put(self, answer: rpc.PutResponse) -> None:
        """Print the answer to a put."""
        self.answer(answer)

    def get(self, answer: rpc.RangeResponse) -> None:
        """Print the answer to a read."""
        self.answer(answer)

    def delete(self, answer: rpc.DeleteRangeResponse) -> None:
        """Print the answer to a delete."""
        self.answer(answer)

    def txn(self, answer: rpc.TxnResponse) -> None:
        """Print the answer to a transaction."""
        self.answer(answer)

    def operation(self, response: rpc.ResponseOp) -> None:
        """Print one operation of a transaction in the form of a single call."""
        match response.WhichOneof("response"):
            case "response_put":
                self.put(response.response_put)
            case "response_range":
                self.get(response.response_range)
            case "response_delete_range":
                self.delete(response.response_delete_range)
            case "response_txn":
                self.txn(response.response_txn)

    def watch(self, response: rpc.WatchResponse) -> None:
        """Print the events of a watcher."""
        self.answer(response)

    def grant(self, answer: rpc.LeaseGrantResponse) -> None:
        """Print a granted lease."""
        self.answer(answer)

    def revoke(self, lease_id: int, answer: rpc.LeaseRevokeResponse) -> None:
        """Print a revoked lease."""
        self.answer(answer)

    def keep_alive(self, answer: rpc.LeaseKeepAliveResponse) -> None:
        """Print the renewal of a lease."""
        self.answer(answer)

    def time_to_live(self, answer: rpc.LeaseTimeToLiveResponse, keys: bool) -> None:
        """Print the remaining time of a lease."""
        self.answer(answer)

    def leases(self, answer: rpc.LeaseLeasesResponse) -> None:
        """Print the list of leases."""
        self.answer(answer)

    def members(self, answer: rpc.MemberListResponse) -> None:
        """Print the list of members."""
        self.answer(answer)

    def member_add(self, answer: rpc.MemberAddResponse) -> None:
        """Print a new member."""
        self.answer(answer)

    def member_change(self, done: str, member_id: int, answer: Message) -> None:
        """Print a change to a member; `done` is a phrase such as "removed from"."""
        self.answer(answer)

    def alarms(self, answer: rpc.AlarmResponse) -> None:
        """Print active alarms, or disarmed ones."""
        self.answer(answer)

    def move_leader(self, leader: int, target: int, answer: rpc.MoveLeaderResponse) -> None:
        """Print a finished leader transfer."""
        self.answer(answer)

    def done(self, text: str, answer: Message) -> None:
        """Print a change without further data; the simple format prints the text."""
        self.answer(answer)

    def auth_status(self, answer: rpc.AuthStatusResponse) -> None:
        """Print whether authentication is enabled."""
        self.answer(answer)

    def user_get(self, name: str, answer: rpc.AuthUserGetResponse) -> None:
        """Print one user."""
        self.answer(answer)

    def names(self, names: Sequence[str], answer: Message) -> None:
        """Print the names of users or roles."""
        self.answer(answer)

    def role_get(self, name: str, answer: rpc.AuthRoleGetResponse) -> None:
        """Print one role."""
        self.answer(answer)

    def health(self, endpoints: Sequence[EndpointHealth]) -> None:
        """Print the health of endpoints."""
        raise self.unsupported()

    def status(self, endpoints: Sequence[EndpointStatus]) -> None:
        """Print the status of endpoints."""
        raise self.unsupported()

    def hashes(self, endpoints: Sequence[EndpointHash]) -> None:
        """Print the checksums of endpoints."""
        raise self.unsupported()


class Protobuf(Printer):
    """Writes the answer's protobuf bytes, without a newline."""

    name = "protobuf"

    def answer(self, message: Message) -> None:
        emit(message.SerializeToString())
