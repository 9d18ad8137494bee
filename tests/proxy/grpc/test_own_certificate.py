"""The proxy's certificate names no user, because all clients without a token would act as that user."""

import asyncio
import shlex
import shutil
import socket
from pathlib import Path

import pytest

from harness.nodes.proxies import failed_start
from harness.tls.authority import Authority
from quorate.client.endpoints import ChannelOptions
from quorate.client.methods import RANGE
from quorate.client.tls import RenewedContext, TlsFiles
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proxy.grpc.upstream import NamelessFiles, Upstream, check_nameless
from quorate.testing.ports import free_port
from quorate.wire.errors import CallFailed
from tests.ctl.offline import utl_ok

NAMELESS = Subject("", names=(("O", "proxy"),))
LAYOUTS = {
    "plain": lambda cert, _key, _ca: cert.encode(),
    "after its key": lambda cert, key, _ca: (key + cert).encode(),
    "before its authority": lambda cert, _key, ca: (cert + ca).encode(),
    "UTF-16": lambda cert, _key, _ca: cert.encode("utf-16"),
    "CRLF and a mark": lambda cert, _key, _ca: cert.replace("\n", "\r\n").encode("utf-8-sig"),
}


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("subject", [Subject("root"), Subject(" ", names=(("O", "proxy"),)), NAMELESS])
def test_a_common_name_is_found_in_every_layout_of_the_file(tmp_path: Path, subject: Subject, layout: str) -> None:
    authority = Authority(tmp_path, "cluster")
    cert, key, _ = authority.files("proxy", subject, Purpose.CLIENT)
    Path(cert).write_bytes(LAYOUTS[layout](*(Path(path).read_text() for path in (cert, key, authority.ca_file))))
    if subject is NAMELESS:
        check_nameless(TlsFiles(None, cert, key))
    else:
        with pytest.raises(ValueError, match="cert has non empty Common Name"):
            check_nameless(TlsFiles(None, cert, key))


def test_the_proxy_refuses_a_named_certificate_and_its_advice_gives_a_good_one(tmp_path: Path) -> None:
    certs = tmp_path / "certs"
    utl_ok("cert", "cluster", certs, "--member=m=127.0.0.1", "--client=root")
    addresses = ("--listen-addr", f"127.0.0.1:{free_port()}", "--endpoints", f"https://127.0.0.1:{free_port()}")
    files = ("--cert", f"{certs}/root.pem", "--key", f"{certs}/root-key.pem")
    printed = failed_start("grpc-proxy", "start", *addresses, *files)
    assert printed.startswith(f"cert has non empty Common Name (root): {certs}/root.pem")
    advice = shlex.split(printed.split("`")[1].replace("DIRECTORY", str(certs)))
    utl_ok(*advice[1:])
    check_nameless(TlsFiles(None, f"{certs}/proxy.pem", f"{certs}/proxy-key.pem"))


def test_a_certificate_that_gets_a_name_after_the_start_is_not_used(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "cluster")
    own = authority.files("proxy", NAMELESS, Purpose.CLIENT)[:2]
    files = NamelessFiles(str(authority.ca_file), *own)
    in_use = RenewedContext(files)
    nameless = in_use.current()

    async def scenario() -> None:
        with socket.create_server(("127.0.0.1", 0)) as member:
            upstream = Upstream([f"https://127.0.0.1:{member.getsockname()[1]}"], files, ChannelOptions())
            for named, path in zip(authority.files("root", Subject("root"), Purpose.CLIENT)[:2], own, strict=True):
                shutil.copy(named, path)
            with pytest.raises(CallFailed, match="no available endpoints"):
                await upstream.forward(RANGE.path, b"", (), None)
            member.setblocking(False)
            with pytest.raises(BlockingIOError):
                member.accept()

    asyncio.run(scenario())
    assert in_use.current() is nameless
