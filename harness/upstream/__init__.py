"""etcd's own test suites, with Quorate in the place of the server."""
