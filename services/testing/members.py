"""The processes of one member, for Quorate and for any other server that accepts etcd's flags.

A supervisor puts its children into their own process groups, and they outlive it if it is killed. All of them inherit
the environment, so a mark in it finds them, and no others.
"""

import os
import secrets
import shutil
import signal
import subprocess
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from quorate.testing.ports import HOST

MARK: Final = "QUORATE_STARTED_BY"
POLL_S: Final = 0.02
STOP_S: Final = 15.0
LOG_TAIL_BYTES: Final = 8_000


class NotReadyError(Exception):
    """A node ended or did not serve in time. The text has the end of its log."""


def new_mark() -> str:
    """A value of the mark that no other process carries."""
    return secrets.token_hex(12)


def marked(mark: str) -> list[int]:
    """The pids of all live processes that carry the mark."""
    needle = f"{MARK}={mark}".encode()
    found = []
    for pid in filter(str.isdecimal, os.listdir("/proc")):  # noqa: PTH208 - pathlib takes three times as long
        with suppress(OSError), open(f"/proc/{pid}/environ", "rb", buffering=0) as environment:  # noqa: PTH123 - as above
            if needle in environment.read():
                found.append(int(pid))
    return found


def send_signal(pids: Iterable[int], number: signal.Signals) -> None:
    """Send a signal to those of the processes that still exist."""
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def end(process: subprocess.Popen[bytes] | None, mark: str, kill_after_s: float = STOP_S) -> None:
    """Ask the first process to stop, and wait until all marked ones have ended. Those that take too long are killed."""
    if process is not None and kill_after_s:
        process.terminate()
    deadline = time.monotonic() + kill_after_s
    pids: set[int] = set()
    # A process loses its environment early in its exit, and its ports and locks only at the end.
    while (pids := {*marked(mark), *filter(_is_alive, pids)}) or (process is not None and process.poll() is None):
        if time.monotonic() >= deadline:
            send_signal(marked(mark), signal.SIGKILL)
            if process is not None:
                process.kill()
        time.sleep(POLL_S)


def _is_alive(pid: int) -> bool:
    """Whether any thread of a process is more than a zombie."""
    try:
        threads = Path(f"/proc/{pid}/task").iterdir()
        states = {(thread / "stat").read_text().rpartition(")")[2].split()[0] for thread in threads}
    except OSError:
        return Path(f"/proc/{pid}").exists()  # one of its threads has just ended
    return not states <= {"Z", "X"}


@dataclass(eq=False)
class Member:
    """The addresses and files of a member, and its processes while it runs."""

    name: str
    data_dir: Path
    log_path: Path  # standard output and error of all starts
    client_port: int
    peer_port: int
    mark: str = field(default_factory=new_mark, init=False)
    process: subprocess.Popen[bytes] | None = field(default=None, init=False)

    @property
    def endpoint(self) -> str:
        """The address for clients, host:port."""
        return f"{HOST}:{self.client_port}"

    @property
    def peer_url(self) -> str:
        """The address for other members."""
        return f"http://{HOST}:{self.peer_port}"

    def own_flags(self, cluster: Iterable["Member"]) -> tuple[str, ...]:
        """The flags for its name, data and addresses, and for the members of its cluster."""
        client_url = f"http://{self.endpoint}"
        return (
            *("--name", self.name, "--data-dir", str(self.data_dir)),
            *("--listen-client-urls", client_url, "--advertise-client-urls", client_url),
            *("--listen-peer-urls", self.peer_url, "--initial-advertise-peer-urls", self.peer_url),
            *("--initial-cluster", ",".join(f"{member.name}={member.peer_url}" for member in cluster)),
        )

    def launch(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
        """Start the server. It does not see the variables of `environment` that are meant for etcd."""
        kept = {name: value for name, value in environment.items() if not name.startswith("ETCD")}
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.log_path.parent,
                env=kept | {MARK: self.mark},
                start_new_session=True,
            )

    def log_tail(self) -> str:
        """The end of its log."""
        with suppress(OSError):
            return self.log_path.read_bytes()[-LOG_TAIL_BYTES:].decode(errors="replace")
        return ""

    def stop(self) -> None:
        """Stop the member as a service manager does. Its data is kept."""
        self.resume()
        end(self.process, self.mark)
        self.process = None

    def kill(self) -> None:
        """Kill all its processes at once, like a power cut. Its data is kept."""
        end(self.process, self.mark, kill_after_s=0)
        self.process = None

    def pause(self) -> None:
        """Freeze all its processes, like a machine that hangs: connections stay open, but nothing answers."""
        send_signal(marked(self.mark), signal.SIGSTOP)

    def resume(self) -> None:
        """Continue after `pause`."""
        send_signal(marked(self.mark), signal.SIGCONT)

    def remove_sockets(self) -> None:
        """Remove the directory of Quorate's sockets. It lies outside a data directory whose path is too long."""
        if (link := self.data_dir / "run").is_symlink():
            shutil.rmtree(link.resolve(), ignore_errors=True)
