"""etcd's public API on the wire: protobuf definitions, the code generated from them, and HTTP/2's frames."""
