"""TLS files, without a server."""

from pathlib import Path

import pytest

from harness.tls.authority import Authority
from quorate.client import TlsFiles
from quorate.node.tls.certificates import Purpose, Subject


def test_an_invalid_certificate_file_is_named(tmp_path: Path) -> None:
    wrong = tmp_path / "ca.pem"
    wrong.write_text("hello")
    with pytest.raises(OSError, match="no certificate of an authority") as refused:
        TlsFiles(ca=str(wrong)).check()
    assert refused.value.filename == str(wrong)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_may_have_a_byte_order_mark(tmp_path: Path, encoding: str) -> None:
    authority = Authority(tmp_path, "good")
    cert, key, _ = authority.files("own", Subject("own"), Purpose.CLIENT)
    for path in map(Path, (cert, key, authority.ca_file)):
        path.write_bytes(path.read_text().encode(encoding))
    assert TlsFiles(str(authority.ca_file), cert, key).context().get_ca_certs()


def test_a_certificate_without_its_key_is_named(tmp_path: Path) -> None:
    cert, key, _ = Authority(tmp_path, "good").files("own", Subject("own"), Purpose.CLIENT)
    with pytest.raises(OSError, match="its key is missing; name both"):
        TlsFiles(cert=cert).check()
    with pytest.raises(OSError, match="its certificate is missing; name both"):
        TlsFiles(key=key).check()


def test_a_missing_file_is_named() -> None:
    with pytest.raises(FileNotFoundError, match=r"nowhere\.pem"):
        TlsFiles(ca="nowhere.pem").check()
