"""Backups in etcd's format, and databases made from backups."""
