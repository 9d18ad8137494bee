"""TLS on the client port: encrypts and decrypts with OpenSSL in memory, and decides which clients are admitted.

uvloop's own TLS closes the connection of a refused client without a reason. Here the client gets the alert
("certificate required"), the reason is logged, and calls know the common name of a verified certificate.

One object has two roles: it is the protocol of the TCP transport below and the transport of the application's protocol
above. Data received together is delivered in one call, and data written together is sent together.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Callable
from typing import Any, Final, cast

from quorate.node import logs
from quorate.node.tls import contexts, policy
from quorate.node.tls.failures import CLOSED, HANDSHAKE_TIMEOUT, NOT_TLS, Refusals, explain
from quorate.node.tls.policy import PeerRefused, TlsSettings

log = logs.named()

ALPN: Final = ["h2", "http/1.1"]  # etcd's order: proxies that forward gRPC offer both and follow the answer
HANDSHAKE_TIMEOUT_S: Final = 10.0  # etcd 3.6.14
LINGER_S: Final = 1.0
HANDSHAKES_MAX: Final = 2_048  # of one worker at a time; a further one ends the oldest, which has probably stalled
RECORD_BYTES_MAX: Final = 16_384  # RFC 8446, 5.1
HANDSHAKE_RECORD: Final = 0x16
HTTP_METHODS: Final = (b"GET ", b"POST", b"PUT ", b"HEAD", b"OPTI", b"DELE")
WRONG_PORT: Final = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"

# Makes the protocol for a client whose certificate has this common name; "" if calls must not run under that name.
MakeProtocol = Callable[[str], asyncio.Protocol]


class TlsPort:
    """State shared by the TLS connections of a worker: certificates, refused clients, handshakes in progress."""

    def __init__(self, files: TlsSettings, alpn: list[str] = ALPN) -> None:
        """Raises OSError, ssl.SSLError or ValueError if the files are not usable."""
        self.context = contexts.server_context(files, alpn)
        self.refusals = Refusals(log, "rejected connection on client endpoint")
        self.handshakes: dict[Encrypted, None] = {}  # oldest first
        self._files = files

    def begin(self, connection: Encrypted) -> None:
        if len(self.handshakes) >= HANDSHAKES_MAX:
            next(iter(self.handshakes)).refuse("too many handshakes at once")
        self.handshakes[connection] = None

    def admit(self, connection: ssl.SSLObject, address: str) -> str:
        """Return the name under which the client's calls run. It is empty without --client-cert-auth. Raises
        PeerRefused.
        """
        name = policy.check_peer(self._files, connection, address)
        return name if self._files.client_cert_auth else ""

    def abort(self) -> None:
        """Abort the handshakes in progress."""
        for connection in list(self.handshakes):
            connection.abort()


class Encrypted(asyncio.Transport, asyncio.Protocol):
    """One TLS connection, from its first byte to its last."""

    __slots__ = (
        "_app",
        "_closing",
        "_incoming",
        "_is_optional",
        "_make",
        "_outgoing",
        "_port",
        "_ready",
        "_silent",
        "_timer",
        "_tls",
        "_transport",
    )

    def __init__(self, port: TlsPort, make: MakeProtocol, is_optional: bool = False) -> None:
        """With `is_optional`, a client that does not begin a handshake is served without TLS and without a name."""
        super().__init__()
        self._is_optional = is_optional
        self._port = port
        self._make = make
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = port.context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._transport: asyncio.Transport | None = None
        self._app: asyncio.BaseProtocol | None = None  # set after the handshake
        self._silent = True  # nothing has been received
        self._ready = False  # the handshake is done
        self._closing = False
        self._timer: asyncio.TimerHandle | None = None

    # --- the protocol of the TCP transport ---------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)  # uvloop's lacks only the type
        self._port.begin(self)
        self._timer = asyncio.get_running_loop().call_later(HANDSHAKE_TIMEOUT_S, self.refuse, HANDSHAKE_TIMEOUT)

    def data_received(self, data: bytes) -> None:
        if self._closing:
            return
        self._incoming.write(data)
        if self._ready or self._handshake(data):
            self._read()

    def eof_received(self) -> None:
        """Keep the transport open only if TLS still has data to send."""
        if not self._ready and not self._closing:
            # Probes that connect and send nothing are common, so they are not logged.
            if self._silent:
                log.debug("a connection ended before it said anything")
            else:
                self._log_rejection(CLOSED)
        self.close()

    def connection_lost(self, exc: Exception | None) -> None:
        self._closing = True
        self._end_handshake()
        app, self._app = self._app, None
        self._transport = None
        if app is not None:
            app.connection_lost(exc)

    def pause_writing(self) -> None:
        if self._app is not None:
            self._app.pause_writing()

    def resume_writing(self) -> None:
        if self._app is not None:
            self._app.resume_writing()

    # --- the handshake -----------------------------------------------------------------------------------------------

    def refuse(self, cause: str, linger: bool = False) -> None:
        """End a handshake and log the reason. `linger` leaves the client time to read the alert before the connection
        closes.
        """
        self._log_rejection(cause)
        self._closing = True
        self._end_handshake()
        if self._transport is None or self._transport.is_closing():
            return
        self._flush()  # the alert, if OpenSSL made one
        if linger:  # an immediate close would make the kernel discard the alert
            self._transport.write_eof()
            self._timer = asyncio.get_running_loop().call_later(LINGER_S, self._transport.close)
        else:
            self._transport.close()

    def _handshake(self, data: bytes) -> bool:
        """Continue the handshake. Returns true once it is complete and the client is admitted."""
        transport = self._transport
        assert transport is not None, "octets came before the connection"
        if self._silent:
            self._silent = False
            if data[0] != HANDSHAKE_RECORD and self._is_optional:
                self._end_handshake()
                plain = self._make("")
                transport.set_protocol(plain)
                plain.connection_made(transport)
                plain.data_received(data)
                return False
            if data[0] != HANDSHAKE_RECORD:
                if data.startswith(HTTP_METHODS):
                    transport.write(WRONG_PORT)
                self.refuse(NOT_TLS, linger=True)
                return False
        try:
            self._tls.do_handshake()
            self._flush()
            name = self._port.admit(self._tls, self._address)
        except ssl.SSLWantReadError:
            self._flush()
            return False
        except ssl.SSLError as error:
            self.refuse(explain(error), linger=True)
            return False
        except PeerRefused as refused:
            self.refuse(str(refused))
            return False
        self._end_handshake()
        self._ready = True
        self._app = self._make(name)
        self._app.connection_made(self)
        return not self._closing

    def _end_handshake(self) -> None:
        self._port.handshakes.pop(self, None)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _log_rejection(self, cause: str) -> None:
        self._port.refusals.report(self._address, cause)

    @property
    def _address(self) -> str:
        peer = self._transport.get_extra_info("peername") if self._transport is not None else None
        if isinstance(peer, tuple):
            return f"[{peer[0]}]:{peer[1]}" if ":" in peer[0] else f"{peer[0]}:{peer[1]}"
        return "@"

    # --- bytes -------------------------------------------------------------------------------------------------------

    def _read(self) -> None:
        """Deliver all data that can be decrypted, in one call."""
        connection, incoming = self._tls, self._incoming
        chunks: list[bytes] = []
        ended = False
        try:
            while chunk := connection.read(RECORD_BYTES_MAX):
                chunks.append(chunk)
                if not incoming.pending and not connection.pending():  # avoids an OpenSSL error and an exception
                    break
            else:
                ended = True  # the client's close_notify
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            log.debug("a TLS connection failed", error=explain(error))
            ended = True
        if self._outgoing.pending:  # an alert, or the response to a key update
            self._flush()
        if chunks and self._app is not None:
            received = chunks[0] if len(chunks) == 1 else b"".join(chunks)
            cast(asyncio.Protocol, self._app).data_received(received)
        if ended:
            self.close()

    def _flush(self) -> None:
        if self._outgoing.pending and self._transport is not None and not self._transport.is_closing():
            self._transport.write(self._outgoing.read())

    # --- the transport of the application ----------------------------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview[Any]) -> None:
        transport = self._transport
        if transport is None or self._closing or not data:
            return
        connection = self._tls
        written = connection.write(data)
        if written < len(data):  # OpenSSL accepts one record at a time
            rest = memoryview(data)
            while written < len(data):
                written += connection.write(rest[written:])
        transport.write(self._outgoing.read())

    def close(self) -> None:
        if self._closing:
            return
        self._closing = True
        if self._transport is not None:
            if self._ready:
                with contextlib.suppress(ssl.SSLError):  # no need to wait for the client's close_notify
                    self._tls.unwrap()
                self._flush()
            self._transport.close()

    def abort(self) -> None:
        self._closing = True
        if self._transport is not None:
            self._transport.abort()

    def is_closing(self) -> bool:
        return self._closing

    def pause_reading(self) -> None:
        if self._transport is not None:
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        if self._transport is not None:
            self._transport.resume_reading()

    def is_reading(self) -> bool:
        return self._transport is not None and self._transport.is_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        if self._transport is not None:
            self._transport.set_write_buffer_limits(high, low)

    def get_write_buffer_size(self) -> int:
        return self._transport.get_write_buffer_size() if self._transport is not None else 0

    def can_write_eof(self) -> bool:
        return False

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._app = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        assert self._app is not None, "there is no protocol before the handshake is done"
        return self._app

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        match name:
            case "ssl_object":
                return self._tls
            case "sslcontext":
                return self._port.context
        return self._transport.get_extra_info(name, default) if self._transport is not None else default
