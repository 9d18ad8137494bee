"""Asks all positions of the roster at their peer ports, also the surplus ones: they may hold the only data."""

from __future__ import annotations

from collections.abc import Iterable
from concurrent.futures import Future, wait
from contextlib import suppress
from threading import Thread
from typing import Final

from quorate.consensus.peers.connections import ask_peer
from quorate.consensus.start.member_list import ReportedMembers, fetch_members
from quorate.discovery.roster.rules import Census
from quorate.discovery.waiting import BODY_BYTES_MAX, GREETING
from quorate.node.settings import roster
from quorate.node.settings.config import Config
from quorate.node.tls import contexts, policy
from quorate.node.tls.failures import explain

ANSWER_S: Final = 2.0
ROUND_S_MAX: Final = 5.0  # the lookup of a name has no timeout of its own


class RosterPeers:
    """The roster of one member."""

    def __init__(self, config: Config) -> None:
        self.urls = roster.urls(config)
        self.position = roster.position(config)
        self.failures: dict[int, str] = {}  # why each position was silent in the last census
        self._dialling = contexts.DialContexts(policy.peer_side(config)).context

    def census(self, positions: Iterable[int] | None = None) -> Census:
        """Ask these positions at once; by default all others."""
        if positions is None:
            positions = set(range(len(self.urls))) - {self.position}
        asked = {position: self._ask_in_thread(self.urls[position]) for position in positions}
        done = wait(asked.values(), ROUND_S_MAX).done
        answers = {position: one.result() if one in done else "no answer in time" for position, one in asked.items()}
        self.failures = {position: answer for position, answer in answers.items() if isinstance(answer, str)}
        running = {position: answer for position, answer in answers.items() if isinstance(answer, ReportedMembers)}
        return Census(running, {position for position, answer in answers.items() if answer is None})

    def _ask_in_thread(self, url: str) -> Future[ReportedMembers | str | None]:
        answer: Future[ReportedMembers | str | None] = Future()
        Thread(target=lambda: answer.set_result(self._ask(url)), daemon=True).start()
        return answer

    def _ask(self, url: str) -> ReportedMembers | str | None:
        """The list of a running member, None for a member that waits without data, or else the failure."""
        try:
            known = fetch_members(self._dialling)(url, ANSWER_S)
        except OSError as error:
            return explain(error)
        except ValueError as error:
            return None if self._is_waiting(url) else str(error)
        is_itself = any(url in member.peer_urls for member in known.members)  # a cached address may be another's now
        return known if is_itself else "the member that answers has another peer URL"

    def _is_waiting(self, url: str) -> bool:
        with suppress(OSError, ValueError):
            response = ask_peer(url, ANSWER_S, self._dialling, "GET", "/members", bytes_max=BODY_BYTES_MAX)
            return response.body.startswith(GREETING.encode())
        return False
