"""Requests beyond etcd's API: trees, searches, histories, differences and usage."""
