"""TLS handshakes in memory."""

import ssl


def shake(
    server: ssl.SSLContext, client: ssl.SSLContext, host: str = "localhost", session: ssl.SSLSession | None = None
) -> tuple[ssl.SSLObject, ssl.SSLObject]:
    """A complete handshake in memory, with one byte in each direction, so that TLS 1.3 verifies the client too."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    served = server.wrap_bio(to_server, to_client, server_side=True)
    dialled = client.wrap_bio(to_client, to_server, server_hostname=host, session=session)
    waiting = [dialled.do_handshake, served.do_handshake]
    for _ in range(10):
        for step in list(waiting):
            try:
                step()
                waiting.remove(step)
            except ssl.SSLWantReadError:
                pass
    assert not waiting, "the handshake did not end"
    served.write(b"s")
    assert dialled.read(1) == b"s"
    return served, dialled
