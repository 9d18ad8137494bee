"""The errors that the library raises."""

from collections.abc import Sequence
from typing import Any, Final

CANCELLED: Final = 1
UNKNOWN: Final = 2
INVALID_ARGUMENT: Final = 3
DEADLINE_EXCEEDED: Final = 4
PERMISSION_DENIED: Final = 7
RESOURCE_EXHAUSTED: Final = 8
FAILED_PRECONDITION: Final = 9
OUT_OF_RANGE: Final = 11
INTERNAL: Final = 13
UNAVAILABLE: Final = 14
UNAUTHENTICATED: Final = 16

COMPACTED_TEXT: Final = "etcdserver: mvcc: required revision has been compacted"
LEASE_NOT_FOUND_TEXT: Final = "etcdserver: requested lease not found"
AUTH_NOT_ENABLED_TEXT: Final = "etcdserver: authentication is not enabled"
AUTH_FAILED_TEXT: Final = "etcdserver: authentication failed, invalid user ID or password"
INVALID_TOKEN_TEXT: Final = "etcdserver: invalid auth token"  # noqa: S105 - an error text
OLD_REVISION_TEXT: Final = "etcdserver: revision of auth store is old"
USER_EMPTY_TEXT: Final = "etcdserver: user name is empty"
ROLE_EXISTS_TEXT: Final = "etcdserver: role name already exists"
NO_LEADER_TEXT: Final = "etcdserver: no leader"
LEARNER_TEXT: Final = "etcdserver: rpc not supported for learner"
LATE_TEXT: Final = "context deadline exceeded"


class EtcdError(Exception):
    """A call that failed: `code` is the gRPC status code, `text` the message of the server or the transport.

    Compare `text` first, as etcd's own clients do: several errors share a code. `tried` has the reason for each
    endpoint that failed before; it is part of the message.
    """

    def __init__(self, code: int, text: str, tried: Sequence[str] = ()) -> None:
        super().__init__(text)
        self.code = code
        self.text = text
        self.tried = tuple(tried)
        for each in self.tried:
            self.add_note(each)

    def __str__(self) -> str:
        return f"{self.text} ({'; '.join(self.tried)})" if self.tried else self.text

    def __reduce__(self) -> tuple[Any, ...]:
        return _revived, (type(self), self.text, self.__dict__)


def _revived(kind: type[EtcdError], text: str, state: dict[str, Any]) -> EtcdError:
    """Restore a pickled error, for example from a worker process."""
    error = kind.__new__(kind)
    error.args = (text,)
    error.__dict__.update(state)
    return error


class NoEndpointsError(EtcdError):
    """There is no endpoint to call."""

    def __init__(self) -> None:
        super().__init__(UNAVAILABLE, "etcdclient: no available endpoints")


class EndpointError(EtcdError, ValueError):
    """An endpoint is malformed."""

    def __init__(self, endpoint: str, what: str) -> None:
        super().__init__(INVALID_ARGUMENT, f'endpoint "{endpoint}": {what}')


class LateError(EtcdError, TimeoutError):
    """There was no answer in time. The call has changed nothing and will change nothing."""

    def __init__(self, tried: Sequence[str] = ()) -> None:
        super().__init__(DEADLINE_EXCEEDED, LATE_TEXT, tried)


class ConnectError(LateError, ConnectionError):
    """No endpoint could be reached in time."""


class AccessError(EtcdError, PermissionError):
    """The user has no permission, or the client has not signed in."""


class ClosedError(EtcdError):
    """The client was closed before this call."""

    def __init__(self, text: str = "the client is closed; make a new one") -> None:
        super().__init__(CANCELLED, text)


class ForkedError(EtcdError):
    """A lease, watch or lock was created before a fork and used in the child. Only the parent can use it."""

    def __init__(self) -> None:
        super().__init__(CANCELLED, "made before fork(); ask the client for a new one in this process")


class OutcomeUnknownError(EtcdError):
    """A write was sent and its answer was lost: it may have happened, may yet happen, or not.

    The library never retries such a call. Read the state, or guard the write with a txn so that a retry is harmless.
    """


class CompactedError(EtcdError):
    """The requested revision was compacted. `compact_revision` is the oldest available one, 0 if the server does not
    name it.
    """

    def __init__(self, compact_revision: int = 0) -> None:
        super().__init__(OUT_OF_RANGE, COMPACTED_TEXT)
        self.compact_revision = compact_revision


class RestoredError(CompactedError):
    """The cluster under a watcher was restored from a backup or replaced, so its history is not the one that the
    watcher has reported. Read everything again, as after a compaction.
    """

    def __init__(self) -> None:
        EtcdError.__init__(self, OUT_OF_RANGE, "the cluster was restored from a backup or replaced by another one")
        self.compact_revision = 0


class LeaseExpiredError(EtcdError):
    """The lease of a session, lock or election has expired, and its keys were deleted."""

    def __init__(self, text: str = LEASE_NOT_FOUND_TEXT) -> None:
        super().__init__(UNKNOWN, text)


class NotLeaderError(EtcdError):
    """This candidate is not the leader, or not any more."""

    def __init__(self) -> None:
        super().__init__(UNKNOWN, "election: not leader")


def named(code: int, text: str) -> EtcdError:
    """Create the error for a server's code and text."""
    if text == COMPACTED_TEXT:
        return CompactedError()
    if code in (PERMISSION_DENIED, UNAUTHENTICATED) or text in (AUTH_FAILED_TEXT, USER_EMPTY_TEXT):
        return AccessError(code, text)
    if code == DEADLINE_EXCEEDED and not text.startswith("etcdserver"):
        return LateError()
    return EtcdError(code, text)
