"""Locks and elections, built from keys, leases and watches."""
