"""Applies a namespace (`client/namespace.py`) to encoded messages, for the methods that name keys. Pure."""

from collections.abc import Callable
from typing import Final, NamedTuple

from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from quorate.client.namespace import Namespace
from quorate.proto.methods import METHODS

WITH_KEYS: Final = frozenset(
    {"Range", "RangeStream", "Put", "DeleteRange", "Txn", "Watch", "LeaseTimeToLive", "Lock", "Unlock"}
    | {"Campaign", "Proclaim", "Leader", "Observe", "Resign"}
)


class Rewriter(NamedTuple):
    """The changes to requests and answers of one method."""

    request: Callable[[bytes], bytes]
    answer: Callable[[bytes], bytes]


def rewriters(prefix: bytes) -> dict[str, Rewriter]:
    """The rewriter of every method with keys, by method path."""
    space = Namespace(prefix)
    return {
        path: Rewriter(_encoded(method.input_type, space.add), _encoded(method.output_type, space.strip))
        for path, method in METHODS.items()
        if method.name in WITH_KEYS and not path.startswith("/grpc.health.")
    }


def _encoded(descriptor: Descriptor, change: Callable[[Message], None]) -> Callable[[bytes], bytes]:
    """Make a function that decodes a message, changes it and encodes it again."""
    decode = GetMessageClass(descriptor).FromString

    def rewrite(octets: bytes) -> bytes:
        message = decode(octets)
        change(message)
        return message.SerializeToString()

    return rewrite
