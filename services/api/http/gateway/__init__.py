"""The JSON gateway /v3: etcd's gRPC methods over HTTP and WebSocket."""
