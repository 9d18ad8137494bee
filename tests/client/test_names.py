"""Names that release 0.1.0 had in submodules of quorate.client can still be imported from there."""

import importlib
import subprocess
import sys

import grpc
import pytest

from quorate.client import EtcdError, TlsFiles

NAMES = (
    "aio.ChannelOptions",
    "aio.TlsFiles",
    "aio.Txn",
    "connection.OutcomeUnknownError",
    "endpoints.ChannelOptions",
    "endpoints.TlsFiles",
    "lease.KeepAlive",
    "methods.LEASE_KEEP_ALIVE_PATH",
    "sync.ChannelOptions",
    "sync.TlsFiles",
    "sync.Txn",
    "tls.EtcdError",
    "tls.TlsFiles",
)


def test_tls_files_still_make_credentials_for_grpcio():
    files = TlsFiles(server_name="a")
    assert isinstance(files.credentials(), grpc.ChannelCredentials)
    assert files.options() == [("grpc.ssl_target_name_override", "a")]
    with pytest.raises(EtcdError, match="missing port in address"):
        files.trusting("a")


@pytest.mark.parametrize("name", NAMES)
def test_name_of_the_first_release_is_in_its_old_module(name):
    module, attribute = name.split(".")
    assert hasattr(importlib.import_module(f"quorate.client.{module}"), attribute)


def test_submodules_are_attributes_of_the_package_before_their_import():
    check = "import quorate.client as c; c.txn.put, c.methods.PUT; assert 'Client' in dir(c) and not hasattr(c, 'no')"
    subprocess.run([sys.executable, "-c", check], check=True)
