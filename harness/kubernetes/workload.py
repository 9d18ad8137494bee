"""Objects that a client writes through the API server, and the check that none of them is lost."""

from __future__ import annotations

import json
import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from typing import Any, Final

import httpx

from harness.kubernetes.machines import Machine

DEFAULT: Final = "/api/v1/namespaces/default"
OBJECTS: Final = f"{DEFAULT}/configmaps"
DEPLOYMENTS: Final = "/apis/apps/v1/namespaces/default/deployments"
REPLACED: Final = "object-0"
OBJECT_BYTES: Final = 100_000
WRITE_EVERY_S: Final = 0.1
REPLACE_EVERY: Final = 10  # small writes for each replacement of a large object
_ONLY_METADATA: Final = {"Accept": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"}


class Workload:
    """A client of the API server that remembers its acknowledged writes."""

    def __init__(self, machine: Machine) -> None:
        self._api = httpx.Client(
            base_url=f"https://{machine.address}:6443", verify=machine.admin(), timeout=60, trust_env=False
        )
        self._numbers = count()
        self._random = random.Random(0)
        self.acknowledged: set[str] = set()
        self.failed = 0

    def is_served(self) -> bool:
        with suppress(httpx.TransportError):
            return self._api.get("/readyz").is_success and self._api.get(DEFAULT).is_success
        return False

    def add_node(self) -> None:
        """Add a node without a kubelet. The pods tolerate that."""
        room = {"cpu": "1000", "memory": "1Ti", "pods": "1000"}
        node = {"metadata": {"name": "worker"}, "status": {"capacity": room, "allocatable": room}}
        self._api.post("/api/v1/nodes", json=node).raise_for_status()

    def deploy(self, name: str, replicas: int) -> None:
        pod = {"containers": [{"name": "c", "image": "none"}], "tolerations": [{"operator": "Exists"}]}
        template = {"metadata": {"labels": {"app": name}}, "spec": pod}
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
        self._api.post(DEPLOYMENTS, json={"metadata": {"name": name}, "spec": spec}).raise_for_status()

    def scheduled(self, name: str) -> int:
        """The number of a deployment's pods that have a node."""
        query = {"labelSelector": f"app={name}", "fieldSelector": "spec.nodeName=worker"}
        return len(self._api.get(f"{DEFAULT}/pods", params=query).json().get("items", ()))

    def write(self, size_bytes: int = 100) -> str:
        """Create an object and return its name. A failure is only counted."""
        name = f"object-{next(self._numbers)}"
        if self._send("POST", OBJECTS, name, size_bytes):
            self.acknowledged.add(name)
        return name

    def delete(self, name: str) -> str:
        """Delete an object. Returns a resource version after that."""
        self._api.delete(f"{OBJECTS}/{name}").raise_for_status()
        self.acknowledged.remove(name)
        return str(self._list(limit="1")["metadata"]["resourceVersion"])

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Create small objects steadily during the block, and replace a large one, which leaves work for compaction."""
        ended = threading.Event()

        def run() -> None:
            for turn in count():
                if ended.wait(WRITE_EVERY_S):
                    return
                self.write()
                if turn % REPLACE_EVERY == 0:
                    self._send("PUT", f"{OBJECTS}/{REPLACED}", REPLACED, OBJECT_BYTES)

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()

    def lost(self) -> set[str]:
        """The acknowledged objects that a consistent list in pages lacks."""
        missing, token = set(self.acknowledged), ""
        while True:
            page = self._list(**{"limit": "500", "continue": token})
            missing -= {item["metadata"]["name"] for item in page["items"]}
            if not (token := page["metadata"].get("continue", "")):
                return missing

    def cached(self) -> set[str]:
        """The objects in the API server's cache, from which informers fill theirs. Empty while it has none."""
        with suppress(httpx.HTTPError):
            return {item["metadata"]["name"] for item in self._list(resourceVersion="0")["items"]}
        return set()

    def is_expired(self, version: str) -> bool:
        """Whether a watch from this resource version gets `410 Gone`, which makes an informer list again."""
        query = {"watch": "1", "resourceVersion": version, "timeoutSeconds": "5"}
        events = [json.loads(line) for line in self._api.get(OBJECTS, params=query).text.splitlines()]
        return [event.get("object", event).get("code") for event in events] == [httpx.codes.GONE]

    def _list(self, **query: str) -> dict[str, Any]:
        return dict(self._api.get(OBJECTS, params=query, headers=_ONLY_METADATA).raise_for_status().json())

    def _send(self, method: str, path: str, name: str, size_bytes: int) -> bool:
        content = {"metadata": {"name": name}, "data": {"value": self._random.randbytes(size_bytes // 2).hex()}}
        with suppress(httpx.TransportError):
            if self._api.request(method, path, json=content).is_success:
                return True
        self.failed += 1
        return False
