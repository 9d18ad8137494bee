"""The steps of the proof. Each changes the release, waits for its members, and asserts what must have stayed."""

from __future__ import annotations

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from functools import partial
from itertools import pairwise
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from harness.chart.release import MEMBERS, NAME, Release, eventually

LOSS_S_MAX: Final = 10.0  # the backup's promise
PEM: Final = serialization.Encoding.PEM


class Proof:
    """A release, and the account of its writer."""

    def __init__(self, release: Release) -> None:
        self._release = release
        self._size = 1
        self._members: dict[str, int] = {}
        self._excused: set[int] = set()  # writes that a restore was allowed to lose
        self._counted = -1  # the last write of the last account

    def steps(self) -> Iterator[tuple[str, Callable[[], None]]]:
        yield "install with TLS, users and a backup", self.install
        for size in (3, 5, 3, 1, 3):
            yield f"replicaCount={size}", partial(self.resize, size)
        yield "upgrade", self.upgrade
        yield "kubectl scale to 1 and back", self.scale_by_hand
        yield "a deleted claim", self.delete_first_claim
        yield "a further DNS name", self.add_name
        yield "renewed certificates", self.renew
        yield "uninstall, and install on the old claims", self.reinstall
        yield "all claims deleted", self.delete_all_claims
        yield "a chosen time", self.restore_time

    def account(self) -> str:
        """Assert that the writer goes on and that the store has all acknowledged writes. Returns the step's figures."""
        written = self._fresh_writes()
        lost = self._missing(written) - self._excused
        assert not lost, f"acknowledged writes are lost: {sorted(lost)}"
        numbers = [number for number in written if number >= self._counted]
        pause_s = max((written[later] - written[earlier] for earlier, later in pairwise(numbers)), default=0.0)
        failed, self._counted = numbers[-1] - numbers[0] + 1 - len(numbers), numbers[-1]
        return f"{len(numbers)} writes, {failed} failed, longest pause {pause_s:.1f} s"

    def install(self) -> None:
        release = self._release
        release.apply({"replicaCount": 1})
        release.start_writer()
        self._members = release.wait_for(1)
        release.run("helm", "test", "q")
        assert release.answer("checks_users"), "authentication is off"

    def resize(self, size: int) -> None:
        self._change_size(size, lambda: self._release.apply({"replicaCount": size}))

    def scale_by_hand(self) -> None:
        for size in (1, 3):
            self._change_size(
                size, partial(self._release.kubectl, "scale", f"statefulset/{NAME}", f"--replicas={size}")
            )

    def upgrade(self) -> None:
        release = self._release
        secrets, pods = release.secrets(), release.pods()
        release.apply({"extraArgs": ["--auto-compaction-retention=1h"]})
        eventually(lambda: set(pods.values()).isdisjoint(release.pods().values()), "all pods are replaced")
        assert self._members == release.wait_for(self._size), "a member has left at a restart"
        assert secrets == release.secrets(), "a generated secret has changed"

    def delete_first_claim(self) -> None:
        """Position 0 is the one that could found a second cluster."""
        release, first = self._release, f"{NAME}-0"
        release.kubectl("delete", f"pvc/data-{first}", f"pod/{first}")
        before, self._members = self._members, release.wait_for(self._size)
        assert {first} == {name for name in before if before[name] != self._members[name]}

    def renew(self) -> None:
        release, pods = self._release, self._release.pods()
        expected = {port: self._renew_secret(f"{NAME}-{port}-tls") for port in ("client", "peer")}
        for pod in pods:
            url = f"https://{pod}.{NAME}-headless.{release.namespace}.svc.cluster.local:2379"
            eventually(partial(self._shows, url, expected["client"]), f"{pod} shows the new certificate")
        assert pods == release.pods(), "a pod was restarted"

    def add_name(self) -> None:
        release, name = self._release, f"{NAME}-client-tls"
        before, pods = release.secrets(), release.pods()
        release.apply({"auth.client.extraDnsNames": ["store.example"]})
        after = release.secrets()
        changed = {(one, key) for one, data in before.items() for key in data if data[key] != after[one][key]}
        assert {(name, "tls.crt"), (name, "tls.key")} == changed
        eventually(partial(self._shows, release.url, b64decode(after[name]["tls.crt"])), "the new name is shown")
        assert pods == release.pods(), "a pod was restarted"

    def reinstall(self) -> None:
        release, secrets = self._release, self._release.secrets()
        release.run("helm", "uninstall", "q")
        eventually(lambda: not release.pods(), "all pods are gone")
        release.apply({})
        assert self._members == release.wait_for(self._size), "the members are others"
        assert secrets == release.secrets(), "a generated secret has changed"
        release.run("helm", "test", "q")

    def delete_all_claims(self) -> None:
        self._release.kubectl("delete", "pvc,pod", "--selector", MEMBERS)
        written, lost = self._restored()
        first_s = min((written[number] for number in lost), default=0.0)
        assert all(written[number] - first_s <= LOSS_S_MAX for number in lost), f"too much is lost: {sorted(lost)}"

    def restore_time(self) -> None:
        chosen = int(max(self._fresh_writes().values()))
        self._release.apply({"backup.restoreAt": datetime.fromtimestamp(chosen, UTC).isoformat()})
        eventually(lambda: max(self._release.acknowledged().values()) > chosen + 2 * LOSS_S_MAX, "later writes")
        self._release.wait_for(self._size)
        later = {number for number, at in self._release.acknowledged().items() if at > chosen + 7}
        self._release.kubectl("delete", "pvc,pod", "--selector", MEMBERS)
        self._confirm_time()
        written, lost = self._restored()
        assert later <= lost, "writes after the chosen time are there"
        assert all(written[number] > chosen - 3 for number in lost), "writes before the chosen time are lost"

    def _change_size(self, size: int, change: Callable[[], object]) -> None:
        staying = [f"{NAME}-{position}" for position in range(min(size, self._size))]
        members, pods = self._members, self._release.pods()
        change()
        self._size, self._members = size, self._release.wait_for(size)
        now = self._release.pods()
        assert all((members[name], pods[name]) == (self._members[name], now[name]) for name in staying)

    def _confirm_time(self) -> None:
        """Follow the advice of position 0."""
        release, advised = self._release, list[str]()

        def is_advised() -> bool:
            advised.extend(re.findall(r"or write (\S+@\w+)", release.kubectl("logs", f"{NAME}-0")))
            return bool(advised)

        eventually(is_advised, "position 0 asks for a confirmation")
        release.apply({"backup.restoreAt": advised[-1]})
        release.kubectl("delete", "pod", "--selector", MEMBERS)

    def _restored(self) -> tuple[dict[int, float], set[int]]:
        """Wait for the restore. Returns the acknowledged writes, and those that it has lost."""
        before, self._members = self._members, self._release.wait_for(self._size)
        assert set(before.values()).isdisjoint(self._members.values()), "a member has kept its data"
        written = self._fresh_writes()
        lost = self._missing(written) - self._excused
        self._excused |= lost
        print(f"    the restore lacks {len(lost)} acknowledged writes", flush=True)
        return written, lost

    def _fresh_writes(self) -> dict[int, float]:
        """All acknowledged writes, once there is a further one."""
        known = len(self._release.acknowledged())
        eventually(lambda: len(self._release.acknowledged()) > known, "the writer goes on")
        return self._release.acknowledged()

    def _missing(self, written: dict[int, float]) -> set[int]:
        return written.keys() - set(self._release.answer("read"))

    def _shows(self, url: str, certificate: bytes) -> bool:
        return bool(self._release.ask("certificate", url) == certificate.decode())

    def _renew_secret(self, name: str) -> bytes:
        data = {key: b64decode(text) for key, text in self._release.secrets()[name].items()}
        certificate, key = _reissued(data["tls.crt"], data["ca.key"])
        patch = {"data": {"tls.crt": b64encode(certificate).decode(), "tls.key": b64encode(key).decode()}}
        self._release.kubectl("patch", "secret", name, "--patch-file=/dev/stdin", given=json.dumps(patch))
        return certificate


def _reissued(old_pem: bytes, authority_pem: bytes) -> tuple[bytes, bytes]:
    """A certificate like the old one, and its new key."""
    old, key = x509.load_pem_x509_certificate(old_pem), ec.generate_private_key(ec.SECP256R1())
    authority = serialization.load_pem_private_key(authority_pem, None)
    assert isinstance(authority, rsa.RSAPrivateKey)
    times = old.not_valid_before_utc, old.not_valid_after_utc
    builder = x509.CertificateBuilder(old.issuer, old.subject, key.public_key(), x509.random_serial_number(), *times)
    for extension in old.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    private = key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return builder.sign(authority, hashes.SHA256()).public_bytes(PEM), private
