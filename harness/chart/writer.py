"""PROGRAM in a pod beside the members. Its arguments are a command and the client URL.

`write` puts one key after the other, and prints the number and the time of each acknowledged one. `read` prints the
numbers that the store has, `members` its members, and `certificate` the one that the URL shows.
"""

import json
import socket
import ssl
import sys
import time
from contextlib import suppress
from itertools import count, islice
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from quorate.client import Client, methods
from quorate.client.errors import EtcdError
from quorate.client.tls import TlsFiles
from quorate.proto import rpc_pb2 as rpc

SECRETS: Final = Path("/secrets")
PREFIX: Final = "proof/"
PAUSE_S: Final = 0.1
WRITES_A_CONNECTION: Final = 100  # new connections show whether the service leads only to members that serve


def connect(url: str, timeout_s: float) -> Client:
    files = TlsFiles(f"{SECRETS}/ca.crt", f"{SECRETS}/tls.crt", f"{SECRETS}/tls.key")
    return Client(url, user="root", password=(SECRETS / "root-password").read_text(), tls=files, timeout_s=timeout_s)


def write(url: str) -> None:
    numbers = count()
    while True:
        with suppress(EtcdError), connect(url, 5.0) as client:
            for number in islice(numbers, WRITES_A_CONNECTION):
                client.put(f"{PREFIX}{number}", "x")
                print(number, time.time(), flush=True)
                time.sleep(PAUSE_S)
        time.sleep(PAUSE_S)


def read(url: str) -> list[int]:
    with connect(url, 30.0) as client:
        return [int(kv.key.decode().removeprefix(PREFIX)) for kv in client.get_prefix(PREFIX).kvs]


def members(url: str) -> dict[str, int]:
    """The id of each voter by its name, and 0 for a learner."""
    request = rpc.MemberListRequest(linearizable=True)
    with connect(url, 10.0) as client:
        return {one.name: 0 if one.isLearner else one.ID for one in client.call(methods.MEMBER_LIST, request).members}


def checks_users(url: str) -> bool:
    with connect(url, 10.0) as client:
        return bool(client.call(methods.AUTH_STATUS, rpc.AuthStatusRequest()).enabled)


def certificate(url: str) -> str:
    context = ssl.create_default_context(cafile=SECRETS / "ca.crt")
    context.verify_flags = ssl.VERIFY_DEFAULT
    context.load_cert_chain(SECRETS / "tls.crt", SECRETS / "tls.key")
    parts = urlsplit(url)
    plain = socket.create_connection((parts.hostname, parts.port or 0), 10)
    with context.wrap_socket(plain, server_hostname=parts.hostname) as connection:
        return ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True) or b"")


if __name__ == "__main__":
    commands = {each.__name__: each for each in (write, read, members, checks_users, certificate)}
    print(json.dumps(commands[sys.argv[1]](sys.argv[2])))
