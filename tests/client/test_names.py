"""The names that releases 0.1.0 and 0.2.0 documented or exported can still be imported from the same modules."""

import importlib
import subprocess
import sys

import grpc
import pytest

from quorate.client import EtcdError, TlsFiles

NAMES = {
    "": (
        "FROM_KEY AccessError AsyncClient Change ChannelOptions Client ClosedError CompactedError "
        "ConnectError EndpointError EtcdError ForkedError LateError LeaseExpiredError NoEndpointsError "
        "NotLeaderError OutcomeUnknownError TlsFiles Txn prefix_end "
    ),
    "aio": "AsyncClient ChannelOptions TlsFiles Txn",
    "connection": "OutcomeUnknownError",
    "election": "AsyncElection",
    "endpoints": "ChannelOptions TlsFiles",
    "errors": (
        "EtcdError NoEndpointsError EndpointError LateError ConnectError AccessError ClosedError "
        "ForkedError OutcomeUnknownError CompactedError LeaseExpiredError NotLeaderError "
    ),
    "history": "Version",
    "lease": "AsyncLease KeepAlive",
    "lock": "AsyncLock",
    "methods": (
        "Method RANGE PUT DELETE_RANGE TXN COMPACT LEASE_GRANT LEASE_REVOKE LEASE_TIME_TO_LIVE "
        "LEASE_KEEP_ALIVE LEASE_LEASES MEMBER_ADD MEMBER_REMOVE MEMBER_UPDATE MEMBER_LIST MEMBER_PROMOTE "
        "ALARM STATUS DEFRAGMENT HASH HASH_KV MOVE_LEADER DOWNGRADE AUTH_ENABLE AUTH_DISABLE AUTH_STATUS "
        "AUTHENTICATE USER_ADD USER_GET USER_LIST USER_DELETE USER_CHANGE_PASSWORD USER_GRANT_ROLE "
        "USER_REVOKE_ROLE ROLE_ADD ROLE_GET ROLE_LIST ROLE_DELETE ROLE_GRANT_PERMISSION "
        "ROLE_REVOKE_PERMISSION WATCH_PATH LEASE_KEEP_ALIVE_PATH SNAPSHOT_PATH wants_leader "
    ),
    "ranges": "FROM_KEY Key prefix_end prefix_range",
    "sync": "ChannelOptions Client Election Lease Lock TlsFiles Txn View Watch",
    "tls": "EtcdError TlsFiles",
    "txn": "Txn Number Value version create_revision mod_revision lease value put get reading delete nested",
    "view": "AsyncView Change",
    "waiters": "Hold",
    "watching": "AsyncWatch",
}


def test_tls_files_still_make_credentials_for_grpcio():
    files = TlsFiles(server_name="a")
    assert isinstance(files.credentials(), grpc.ChannelCredentials)
    assert files.options() == [("grpc.ssl_target_name_override", "a")]
    with pytest.raises(EtcdError, match="missing port in address"):
        files.trusting("a")


@pytest.mark.parametrize("module", NAMES)
def test_released_names_are_in_their_modules(module):
    imported = importlib.import_module(f"quorate.client.{module}".rstrip("."))
    assert [name for name in NAMES[module].split() if not hasattr(imported, name)] == []


def test_submodules_are_attributes_of_the_package_before_their_import():
    check = "import quorate.client as c; c.txn.put, c.methods.PUT; assert 'Client' in dir(c) and not hasattr(c, 'no')"
    subprocess.run([sys.executable, "-c", check], check=True)
