"""The table of the methods of etcd's API."""

from typing import Final

from quorate.proto import health_pb2, rpc_pb2, v3election_pb2, v3lock_pb2

METHODS: Final = {  # gRPC path, such as /etcdserverpb.KV/Put -> descriptor
    f"/{service.full_name}/{method.name}": method
    for file in (rpc_pb2, v3lock_pb2, v3election_pb2, health_pb2)
    for service in file.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
