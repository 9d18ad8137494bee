"""The commands of `quoratectl` for keys, leases and locks."""
