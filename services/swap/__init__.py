"""Converts the files of an etcd member in place, so that it continues as the same member (ADR 17)."""
