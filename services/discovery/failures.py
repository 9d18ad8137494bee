"""Errors of the discovery, in etcd's words."""

from __future__ import annotations

from typing import Final

SIZE_NOT_FOUND: Final = "discovery: size key not found"
SIZE_BAD: Final = "discovery: size key is bad"
FULL: Final = "discovery: cluster is full"
DUPLICATE: Final = "discovery: found duplicate id"
INVALID_URL: Final = "discovery: invalid peer URL"


class DiscoveryFailed(Exception):
    """The discovery failed for good: no cluster will be formed. The message is one sentence."""


class ServiceLost(Exception):
    """The discovery service gave no valid answer; a later attempt may succeed."""
