"""The peer port of a member without data, before its start. Waiting members tell each other what they would restore.

The question is etcd's `GET /members`, which a running member answers with its list. A waiting member answers 503.
Question and answer both carry their sender's offer, so each side learns the other's from one exchange.
"""

from __future__ import annotations

import json
import select
import socket
from contextlib import suppress
from http import HTTPStatus
from typing import Final
from urllib.parse import quote, unquote

from quorate.consensus.members.membership import Member
from quorate.consensus.peers.connections import ask_peer, listen, read_head, shake_hands
from quorate.consensus.peers.handshake import BadRequest, pack_response, parse_request
from quorate.node.settings import flags
from quorate.node.settings.config import Config
from quorate.node.tls import contexts, policy
from quorate.wire import system

SENDER: Final = "x-quorate-waiting"  # a peer URL of the member that asks
OFFER: Final = "x-quorate-offer"
GREETING: Final = "quorate waits without data: "  # the offer follows
ANSWER_S: Final = 2.0
ANSWERS_MAX: Final = 16  # at once
ACCEPT_S: Final = 0.1  # until the accepting thread notices `close`
BODY_BYTES_MAX: Final = 1 << 20


class WaitingPort:
    """Listens at the member's peer URLs until `close`, with the certificates and checks of the running member."""

    def __init__(self, config: Config, own_url: str) -> None:
        self.offer = ""  # empty until this member is ready to start
        self.offers: dict[str, str] = {}  # the last one of each waiting member, by peer URL
        self._own_url = own_url
        self._files = policy.peer_side(config)
        self._dialling = contexts.DialContexts(self._files).context
        self._context = contexts.server_context(self._files, ["http/1.1"]) if self._files.enabled else None
        self._listeners = {
            one: flags.is_encrypted(url)
            for url in config.listen_peer_urls
            for one in listen(url, config.socket_reuse_port)
        }
        self._places = system.threads.BoundedSemaphore(ANSWERS_MAX)
        self._is_open = True
        self._accepting = system.threads.Thread(target=self._accept, daemon=True)
        self._accepting.start()

    def close(self) -> None:
        self._is_open = False
        self._accepting.join()
        for listener in self._listeners:
            listener.close()

    def ask(self, url: str) -> list[Member] | None:
        """The members that a running peer lists; None for a waiting one. OSError or ValueError for anything else."""
        headers = {SENDER: quote(self._own_url), OFFER: quote(self.offer)}
        response = ask_peer(url, ANSWER_S, self._dialling, "GET", "/members", headers, BODY_BYTES_MAX)
        body = response.body.decode()
        if response.status == HTTPStatus.OK and isinstance(listed := json.loads(body), list):
            return [Member.from_json(fields) for fields in listed]
        if not body.startswith(GREETING):
            raise ValueError(f"it answers with status {response.status}")
        self.offers[url] = body.removeprefix(GREETING)
        return None

    def _accept(self) -> None:
        while self._is_open:
            for listener in select.select(list(self._listeners), [], [], ACCEPT_S)[0]:
                with suppress(OSError):
                    connection, address = listener.accept()
                    if self._places.acquire(blocking=False):
                        arguments = connection, str(address[0]) if address else "", self._listeners[listener]
                        system.threads.Thread(target=self._answer, args=arguments, daemon=True).start()
                    else:
                        connection.close()

    def _answer(self, connection: socket.socket, host: str, is_encrypted: bool) -> None:
        try:
            with suppress(OSError, BadRequest, policy.PeerRefused):  # the member that asks reports it
                connection.settimeout(ANSWER_S)
                if is_encrypted and self._context is not None:
                    connection = shake_hands(connection, self._context)
                    policy.check_peer(self._files, connection, host)
                headers = parse_request(read_head(connection, system.clock.monotonic() + ANSWER_S)).headers
                if (sender := unquote(headers.get(SENDER, ""))) in self.offers:
                    self.offers[sender] = unquote(headers.get(OFFER, ""))
                text = f"{GREETING}{self.offer}".encode()
                connection.sendall(pack_response(HTTPStatus.SERVICE_UNAVAILABLE, text, "text/plain", 0))
        finally:
            connection.close()
            self._places.release()
