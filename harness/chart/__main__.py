"""Install the chart in a new namespace of kubectl's cluster, and change and damage it under a writer.

The namespace enforces the pod security level `restricted`. It is deleted after a success, and kept after a failure. The
backup's volume is ReadWriteOnce, which one node can share; give several nodes another one with --set.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import time
from typing import Final

from harness.chart.release import Release
from harness.chart.steps import Proof

VALUES: Final[dict[str, object]] = {
    "auth.rbac.create": True,
    "auth.client.secureTransport": True,
    "auth.client.enableAuthentication": True,
    "auth.peer.secureTransport": True,
    "backup.enabled": True,
    "backup.volume.accessModes": ["ReadWriteOnce"],
}


def setting(text: str) -> tuple[str, object]:
    name, _, value = text.partition("=")
    return name, json.loads(value)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m harness.chart", description=__doc__)
    parser.add_argument("--image", required=True, help="NAME:TAG of Quorate's image, which the cluster can run")
    parser.add_argument("--set", type=setting, action="append", default=[], metavar="NAME=JSON", help="a further value")
    parser.add_argument("--skip", type=re.compile, metavar="PATTERN", help="leave out the steps with such a name")
    options = parser.parse_args()
    repository, _, tag = options.image.rpartition(":")
    if not repository or "/" in tag:
        parser.error("--image needs a name and a tag, such as quorate:dev")
    if missing := [program for program in ("helm", "kubectl") if shutil.which(program) is None]:
        parser.error(f"install {' and '.join(missing)}")
    values = VALUES | {"image.repository": repository, "image.tag": tag} | dict(options.set)
    prove(Release(f"quorate-proof-{os.getpid()}", options.image, values), options.skip)


def prove(release: Release, skip: re.Pattern[str] | None) -> None:
    print(f"namespace {release.namespace} in {release.kubectl('config', 'current-context').strip()}", flush=True)
    release.kubectl("create", "namespace", release.namespace)
    release.kubectl("label", "namespace", release.namespace, "pod-security.kubernetes.io/enforce=restricted")
    proof = Proof(release)
    for name, step in proof.steps():
        if skip is not None and skip.search(name):
            print(f"{name}: skipped", flush=True)
            continue
        began_at = time.monotonic()
        step()
        print(f"{name}: {time.monotonic() - began_at:.0f} s, {proof.account()}", flush=True)
    release.kubectl("delete", "namespace", release.namespace, "--wait=false")
    print("passed")


if __name__ == "__main__":
    main()
