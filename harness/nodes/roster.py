"""Members of one `--roster` on this machine, and a stand-in for the StatefulSet whose size they read."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Iterable
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any, Self

from harness.deadlines import wait_until
from quorate.client import Client, methods
from quorate.client.errors import EtcdError
from quorate.node.places import RUN_LINK, SETTLED_FILE
from quorate.proto import rpc_pb2 as rpc
from quorate.testing import Node
from quorate.testing.members import Member, end
from quorate.testing.ports import HOST

STOP_S = 120.0  # a surplus member delays its stop
ROUND_S = 0.3


class Scale(ThreadingHTTPServer):
    """Answers as the subresource `scale` of Kubernetes does."""

    def __init__(self, size: int) -> None:
        super().__init__((HOST, 0), _ScaleHandler)
        self.size = size
        self.status = HTTPStatus.OK
        self.url = f"http://{HOST}:{self.server_port}/statefulsets/q/scale"
        Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class _ScaleHandler(BaseHTTPRequestHandler):
    server: Scale

    def do_GET(self) -> None:
        self.send_response(self.server.status)
        self.end_headers()
        spec = {"replicas": self.server.size} if self.server.size else {}
        with suppress(OSError):  # the member was killed
            self.wfile.write(json.dumps({"kind": "Scale", "spec": spec}).encode())

    def log_message(self, *_: object) -> None:
        pass


class Pod(Node):
    """A member with the flags of its roster."""

    flags: tuple[str, ...] = ()

    def own_flags(self, cluster: Iterable[Member]) -> tuple[str, ...]:
        return (*super().own_flags(cluster)[:-2], *self.flags)  # without --initial-cluster

    @property
    def is_settled(self) -> bool:
        return (self.data_dir / RUN_LINK / SETTLED_FILE).exists()

    def wait_for_log(self, text: str) -> None:
        """Wait for a text in the log of its last start."""
        wait_until(lambda: text in self.log_path.read_text().rpartition('"starting"')[2], f"{self.name} logs {text}")

    def stop(self) -> None:
        end(self.process, self.mark, STOP_S)
        self.process = None

    def lose_disk(self) -> None:
        self.kill()
        self.remove_sockets()
        shutil.rmtree(self.data_dir)


class Roster:
    """Five positions, none of them started. `login` has the options of its clients."""

    def __init__(self, size: int, *flags: str, **login: Any) -> None:
        self.scale = Scale(size)
        self.pods = [Pod(name=f"q-{position}") for position in range(5)]
        self._login = login
        self.set_flags(*flags)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        for pod in self.pods:
            if kind is not None:
                print(pod.name, pod.log)
            pod.remove()
        self.scale.__exit__()

    def set_flags(self, *flags: str, size: str = "") -> None:
        """For the next starts. `size` replaces the StatefulSet as `--roster-size`."""
        listed = ",".join(pod.peer_url for pod in self.pods)
        for pod in self.pods:
            pod.flags = (f"--roster={listed}", f"--roster-size={size or self.scale.url}", *flags)

    def start(self, *positions: int) -> None:
        for position in positions:
            self.pods[position].start(wait=False)

    def stop(self, *positions: int) -> None:
        """Stop these members at the same moment, as Kubernetes does."""
        for position in positions:
            if (process := self.pods[position].process) is not None:
                process.terminate()
        for position in positions:
            self.pods[position].stop()

    def client(self, position: int = 0) -> Client:
        return self.pods[position].client(timeout_s=30, **self._login)

    def wait_for(self, size: int) -> dict[str, int]:
        """Wait until the first `size` positions are settled and the only members. Returns their ids by name."""
        pods, voters = self.pods[:size], dict[str, int]()

        def is_complete() -> bool:
            time.sleep(ROUND_S)  # each round costs logins
            if not all(pod.is_settled for pod in pods):
                return False
            with suppress(EtcdError):
                for pod in pods:
                    with pod.client(**self._login) as client:
                        members = client.call(methods.MEMBER_LIST, rpc.MemberListRequest(linearizable=True)).members
                voters.clear()
                voters.update({one.name: one.ID for one in members if not one.isLearner})
                return len(members) == size and voters.keys() == {pod.name for pod in pods}
            return False

        wait_until(is_complete, f"{size} members vote", 180)
        return voters
