"""etcd's API through grpcio, as applications call it."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, Final

import grpc
from google.protobuf.descriptor import Descriptor, MethodDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from quorate.proto import health_pb2, rpc_pb2, v3election_pb2, v3lock_pb2

TIMEOUT_S: Final = 20.0
FILES: Final = (rpc_pb2, v3lock_pb2, v3election_pb2, health_pb2)


@cache
def method_of(name: str) -> MethodDescriptor:
    """Descriptor of a method such as `KV/Put`."""
    service_name, _, method_name = name.partition("/")
    for file in FILES:
        service = file.DESCRIPTOR.services_by_name.get(service_name)
        if service is not None:
            method: MethodDescriptor = service.methods_by_name[method_name]
            return method
    raise KeyError(name)


@cache
def method_for(request: Descriptor) -> MethodDescriptor:
    """Descriptor of the first method that takes such a request."""
    services = [service for file in FILES for service in file.DESCRIPTOR.services_by_name.values()]
    methods: list[MethodDescriptor] = [method for service in services for method in service.methods]
    return next(method for method in methods if method.input_type is request)


def described(method: MethodDescriptor) -> tuple[str, Any, Any]:
    """The path, the serializer and the parser of a method, as a channel takes them."""
    path = f"/{method.containing_service.full_name}/{method.name}"
    return path, lambda message: message.SerializeToString(), GetMessageClass(method.output_type).FromString


class Caller:
    """Calls methods of one endpoint by name, such as `KV/Put`. `grpc.RpcError` carries the server's code and text."""

    def __init__(
        self,
        endpoint: str,
        metadata: tuple[tuple[str, str], ...] = (),
        credentials: grpc.ChannelCredentials | None = None,
    ) -> None:
        options = [("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)]
        if credentials is None:
            self.channel = grpc.insecure_channel(endpoint, options=options)
        else:
            self.channel = grpc.secure_channel(endpoint, credentials, options=options)
        self.endpoint = endpoint
        self.metadata = metadata

    def unary(self, name: str, request: Message, timeout_s: float = TIMEOUT_S) -> Any:
        """The answer to one call."""
        call = self.channel.unary_unary(*described(method_of(name)))
        return call(request, timeout=timeout_s, metadata=self.metadata)

    def raw(self, path: str, request: bytes, timeout_s: float = TIMEOUT_S) -> bytes:
        """Send bytes unparsed and return the answer's bytes."""
        answer: bytes = self.channel.unary_unary(path)(request, timeout=timeout_s, metadata=self.metadata)
        return answer

    def stream(self, name: str, requests: Iterable[Message], timeout_s: float | None = None) -> Any:
        """A bidirectional stream: iterate it for the answers, and end it with `cancel()`."""
        call = self.channel.stream_stream(*described(method_of(name)))
        return call(iter(requests), timeout=timeout_s, metadata=self.metadata)


@contextmanager
def calling(
    endpoint: str,
    metadata: tuple[tuple[str, str], ...] = (),
    credentials: grpc.ChannelCredentials | None = None,
) -> Iterator[Caller]:
    """A caller whose channel is closed after the block."""
    caller = Caller(endpoint, metadata, credentials)
    try:
        yield caller
    finally:
        caller.channel.close()


def refusal(error: grpc.RpcError) -> tuple[str, str]:
    """Name of the code, and the text, of a failed call."""
    assert isinstance(error, grpc.Call | grpc.aio.AioRpcError)
    return error.code().name, error.details() or ""
