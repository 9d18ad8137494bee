"""The library behind nginx and HAProxy with their defaults, while members are killed and frozen."""

import asyncio
import socket
from contextlib import ExitStack, contextmanager, suppress

import pytest

from harness.deadlines import wait_until
from harness.nodes.processes import running
from quorate.client import AsyncClient, ConnectError, LateError, OutcomeUnknownError
from quorate.testing import Cluster
from quorate.testing.ports import free_port
from tests.cluster.nginx import reverse_proxy

WATCHERS = 150  # nginx allows 128 streams on a connection, HAProxy 100
NGINX = """
daemon off; master_process off; pid {0}/pid; error_log {0}/errors;
events {{}}
http {{
  access_log off; client_body_temp_path {0}/1; proxy_temp_path {0}/2;
  fastcgi_temp_path {0}/3; uwsgi_temp_path {0}/4; scgi_temp_path {0}/5;
  upstream members {{ {2} }}
  server {{ listen 127.0.0.1:{1} http2; location / {{ grpc_pass grpc://members; }} }}
}}
"""
HAPROXY = """
global
  maxconn 400
defaults
  mode http
  timeout connect 5s
  timeout client 50s
  timeout server 50s
listen members
  bind 127.0.0.1:{1} proto h2
{2}
"""
PROXIES = {
    "nginx": (NGINX, "server {1};", "-c"),
    "haproxy": (HAPROXY, "  server m{0} {1} proto h2\n", "-f"),
}


@contextmanager
def proxied(name, directory, members):
    settings, member, flag = PROXIES[name]
    port = free_port()
    (directory / name).write_text(settings.format(directory, port, "".join(map(member.format, range(9), members))))

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with running([reverse_proxy(name), flag, directory / name]):
        wait_until(listens, f"{name} listens", 30)
        yield f"127.0.0.1:{port}"


class User:
    """Watchers, a lease and writes of one client."""

    def __init__(self, client, key):
        self.client, self.key = client, key
        self.seen = [[] for _ in range(WATCHERS)]

    async def start(self):
        self.lease = await self.client.lease(120)
        self.first = (await self.client.put(self.key, "v", lease=self.lease)).header.revision
        self.tasks = [asyncio.create_task(self.watch(seen)) for seen in self.seen]

    async def watch(self, seen):
        async for response in self.client.watch(self.key, start_revision=self.first):
            seen += (event.kv.version for event in response.events)

    async def write(self):
        """Write once more. Every watcher gets each version once."""
        while True:
            with suppress(LateError, OutcomeUnknownError):
                await self.client.renew(self.lease.lease_id, timeout_s=2)
                answer = await self.client.put(self.key, "v", lease=self.lease, prev_kv=True, timeout_s=2)
                break
        versions = list(range(1, answer.prev_kv.version + 2))
        while any(len(seen) < len(versions) for seen in self.seen):
            assert [task.result() for task in self.tasks if task.done()] == []
            await asyncio.sleep(0.05)
        assert all(seen[: len(versions)] == versions for seen in self.seen)
        assert self.lease.is_alive


@pytest.mark.parametrize("size", [1, 3])
def test_watchers_leases_and_writes_outlast_killed_and_frozen_members(size, tmp_path):
    async def use(cluster, endpoints):
        async with asyncio.timeout(280), AsyncClient(endpoints[0]) as one, AsyncClient(endpoints[1]) as other:
            users = [User(one, "one"), User(other, "other")]
            await asyncio.gather(*(user.start() for user in users))
            await asyncio.gather(*(user.write() for user in users))
            for node in cluster.nodes:
                with node.paused():
                    async with asyncio.timeout(10):
                        calls = [user.client.get("k", timeout_s=0.5) for user in users for _ in range(WATCHERS)]
                        failures = await asyncio.gather(*calls, return_exceptions=True)
                assert {type(each) for each in failures if isinstance(each, Exception)} <= {LateError, ConnectError}
                await asyncio.gather(*(user.write() for user in users))
                await asyncio.to_thread(node.restart)
                await asyncio.gather(*(user.write() for user in users))

    with Cluster(size) as cluster, ExitStack() as stack:
        asyncio.run(use(cluster, [stack.enter_context(proxied(name, tmp_path, cluster.endpoints)) for name in PROXIES]))
