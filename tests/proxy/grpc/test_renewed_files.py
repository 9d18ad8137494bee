"""Every client of ours picks up renewed TLS files while it runs, also after a load that failed."""

import shutil
import subprocess
import sys
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from harness.deadlines import wait_until
from harness.nodes.cluster import quorate_cluster
from harness.nodes.proxies import proxy
from harness.nodes.secure import serve_tls
from harness.tls.authority import Authority
from quorate.client import Client, EtcdError, TlsFiles
from quorate.node.tls.certificates import Purpose, Subject

NAMELESS = Subject("", names=(("O", "client"),))


def reads(client):
    with suppress(EtcdError):
        return client.get("k", timeout_s=0.3)
    return None


def has_metrics(endpoint):
    with suppress(OSError):
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{endpoint}/metrics").read()
    return None


@pytest.mark.parametrize("renewed", ["all", "ca"])
def test_renewed_files_are_used_without_a_restart(tmp_path, renewed):
    ours, former = Authority(tmp_path, "ours"), Authority(tmp_path, "former")
    cert, key, _ = ours.files("member", Subject("m", ("127.0.0.1",)), Purpose.SERVER)
    good = (str(ours.ca_file), *ours.files("good", NAMELESS, Purpose.CLIENT)[:2])
    old = (former.ca_file, *(good[1:] if renewed == "ca" else former.files("old", NAMELESS, Purpose.CLIENT)[:2]))
    used = [shutil.copy(path, f"{tmp_path}/used-{number}") for number, path in enumerate(old)]
    flags = [f"--{name}={path}" for name, path in zip(("cacert", "cert", "key"), used, strict=True)]
    with ExitStack() as stack:
        (node,) = stack.enter_context(quorate_cluster(1, ready=False)).nodes
        url = f"https://{node.endpoint}"
        serve_tls(node, f"--cert-file={cert}", f"--key-file={key}", f"--trusted-ca-file={ours.ca_file}")
        node.flags += ("--client-cert-auth",)
        node.start()
        stack.enter_context(Client(url, tls=TlsFiles(*good), timeout_s=60)).put("k", "watched")

        printed = tmp_path / "printed"
        command = [sys.executable, "-m", "quorate.ctl.start", "--endpoints", url, *flags, "watch", "-i"]
        streams = {
            "stdin": subprocess.PIPE,
            "stdout": stack.enter_context(printed.open("w")),
            "stderr": subprocess.STDOUT,
        }
        watch = stack.enter_context(subprocess.Popen(command, bufsize=0, **streams))
        watch.stdin.write(b"watch k --rev 1\nmark\n")
        stack.callback(watch.kill)
        front = stack.enter_context(proxy(tmp_path, "grpc-proxy", "start", "--endpoints", url, *flags)).endpoint
        library, through = (stack.enter_context(each) for each in (Client(url, tls=TlsFiles(*used)), Client(front)))
        places = {
            "the library": lambda: reads(library),
            "a command": lambda: "watched" in printed.read_text(),
            "the proxy's calls": lambda: reads(through),
            "the proxy's pages": lambda: has_metrics(front),
        }
        assert [name for name, works in places.items() if works()] == []
        wait_until(lambda: "Invalid command mark" in printed.read_text(), "the command has loaded the old files", 60)

        Path(used[2]).write_text("half a key")
        assert [name for name, works in places.items() if works()] == []
        for source, target in zip(good, used, strict=True):
            shutil.copy(source, target)
        for name, works in places.items():
            wait_until(works, f"{name} use the renewed files", 60)
