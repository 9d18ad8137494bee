"""The programs of docs/recipes.md work while members are killed, frozen and cut off."""

from __future__ import annotations

import importlib.util
import json
import os
import re
import signal
import sqlite3
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.deadlines import wait_until
from quorate.client import Change, Client, EtcdError, OutcomeUnknownError
from quorate.testing.ports import free_port
from tests.client.trouble import Troubled, trouble

DOCUMENT = Path(__file__).resolve().parents[2] / "docs" / "recipes.md"
PROGRAMS = dict(re.findall(r"```python\n# (\w+\.py)\n(.*?)```", DOCUMENT.read_text(), re.DOTALL))


@pytest.fixture(scope="module")
def members() -> Iterator[Troubled]:
    with trouble() as troubled:
        yield troubled


@pytest.fixture
def programs(tmp_path: Path) -> Path:
    for name, text in PROGRAMS.items():
        (tmp_path / name).write_text(text)
    return tmp_path


def module(path: Path) -> Any:
    spec = importlib.util.spec_from_file_location(path.stem, path)
    assert spec
    assert spec.loader
    loaded = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(loaded)
    return loaded


@contextmanager
def running(members: Troubled, directory: Path, *words: str) -> Iterator[subprocess.Popen[bytes]]:
    paths = os.pathsep.join([str(directory), *sys.path])
    environment = os.environ | {"ENDPOINTS": members.endpoints, "PYTHONPATH": paths}
    with subprocess.Popen([sys.executable, *words], cwd=directory, env=environment, start_new_session=True) as process:
        try:
            yield process
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def ask(method: str, url: str) -> tuple[int, Any]:
    """Status and answer; the status is 0 if there was no answer."""
    try:
        with urllib.request.urlopen(urllib.request.Request(url, method=method), timeout=30) as answer:
            return answer.status, json.load(answer)
    except urllib.error.HTTPError as error:
        return error.code, None
    except OSError:
        return 0, None


@pytest.mark.thorough
def test_a_registry_keeps_only_renewed_entries(members: Troubled, programs: Path) -> None:
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    served = programs / "upstreams.conf"
    workers = ("-m", "uvicorn", "registry:app", "--port", str(port), "--workers", "2", "--log-level", "warning")
    with running(members, programs, *workers), running(members, programs, "upstreams.py", str(served)):
        wait_until(lambda: ask("GET", f"{url}/services/web")[0] == 200, "the registry answers")
        leases: dict[str, str] = {}
        lost: list[str] = []
        with members.troubled():
            number = 0
            while members.goes_on:
                status, answer = ask("PUT", f"{url}/services/web/{number}?address=10.0.0.{number}&ttl_s=30")
                if status == 200:
                    leases[f"10.0.0.{number}"] = answer["lease"]
                number += 1  # with a new name after an unknown outcome
                lost += [lease for lease in leases.values() if ask("POST", f"{url}/leases/{lease}")[0] == 404]
                time.sleep(0.5)
        assert len(leases) > 5
        assert not lost
        for _ in range(4):  # any worker may answer
            wait_until(lambda: set(leases) <= set(ask("GET", f"{url}/services/web")[1]), "every worker knows all")
        wait_until(lambda: all(address in served.read_text() for address in leases), "the file has all")
        with Client(members.endpoints, timeout_s=20) as client:
            gone, lease = leases.popitem()
            client.revoke(int(lease))
        wait_until(lambda: f"{gone};" not in served.read_text(), "the file follows")
        wait_until(lambda: gone not in ask("GET", f"{url}/services/web")[1], "the registry follows")


@pytest.mark.thorough
def test_an_instance_stays_registered_without_the_library(members: Troubled, programs: Path) -> None:
    with Client(members.endpoints, timeout_s=30) as client, client.view("services/plain/") as view:
        gone: list[Change] = []
        with running(members, programs, "instance.py", "plain/7", "10.0.0.7:80"):
            view.wait_until(lambda view: view.get("7") == b"10.0.0.7:80", 60)
            view.on_change(lambda change: gone.append(change) if change.value is None else None)
            with members.troubled():
                pass
            assert not gone
        view.wait_until(lambda view: "7" not in view, 90)


@pytest.mark.thorough
def test_a_scheduler_runs_on_one_replica_at_a_time(members: Troubled, programs: Path) -> None:
    store = programs / "runs.db"

    def runs() -> list[tuple[int, str]]:
        if not store.exists():
            return []
        with sqlite3.connect(store, timeout=30) as opened:
            if not opened.execute("SELECT 1 FROM sqlite_schema WHERE name = 'runs'").fetchall():
                return []
            return opened.execute("SELECT token, replica FROM runs ORDER BY rowid").fetchall()

    with (
        running(members, programs, "scheduler.py", "a", str(store)) as first,
        running(members, programs, "scheduler.py", "b", str(store)),
        running(members, programs, "scheduler.py", "c", str(store)),
    ):
        wait_until(lambda: len(runs()) > 0, "a replica leads")
        with members.troubled():
            pass
        before = len(runs())
        wait_until(lambda: len(runs()) > before, "it still runs")
        os.kill(first.pid, signal.SIGSTOP)  # a replica that hangs loses its leadership
        wait_until(lambda: runs()[-1][1] != "a", "another replica leads")
        os.kill(first.pid, signal.SIGCONT)
        after = len(runs())
        wait_until(lambda: len(runs()) > after + 10, "it runs on")
    tokens = [token for token, _ in runs()]
    assert tokens == sorted(tokens)
    assert len(set(runs())) == len(set(tokens)), "two replicas had one token"


@pytest.mark.thorough
def test_settings_change_together_and_can_be_reverted(members: Troubled, programs: Path) -> None:
    settings = module(programs / "settings.py")
    with (
        Client(members.endpoints, timeout_s=20) as client,
        Client(members.endpoints) as other,
        other.view(settings.PREFIX) as view,
    ):
        good_workers = 7
        good = settings.change(client, workers=good_workers, greeting="hi")
        with members.troubled():
            number = good_workers
            while members.goes_on:
                number += 1
                try:
                    settings.change(client, workers=number, greeting=str(number))
                except OutcomeUnknownError:
                    continue
                view.wait_until(lambda view: settings.current(view).workers >= number, 60)  # noqa: B023 - called at once
                seen = settings.current(view)
                assert seen.greeting == str(seen.workers)
        with pytest.raises(ValueError, match="workers"):
            settings.change(client, workers=-1)
        client.restore(settings.PREFIX, good)
        view.wait_until(
            lambda view: settings.current(view) == settings.Settings(workers=good_workers, greeting="hi"), 60
        )


def test_only_the_holder_of_the_lock_writes_reports(members: Troubled, programs: Path) -> None:
    report = module(programs / "report.py")

    def publish(outcomes: list[str]) -> None:
        with Client(members.endpoints, timeout_s=20) as client:
            while members.goes_on:
                try:
                    report.publish(client, next_number(client))
                    outcomes.append("written")
                except OutcomeUnknownError:
                    outcomes.append("unknown")
                except EtcdError:
                    outcomes.append("refused")

    def next_number(client: Client) -> Callable[[], str]:
        return lambda: str(int(client.value("reports/latest", b"0")) + 1)

    outcomes: list[str] = []
    with ThreadPoolExecutor(3) as threads, members.troubled():
        for each in [threads.submit(publish, outcomes) for _ in range(3)]:
            each.result()
    with Client(members.endpoints, timeout_s=20) as client:
        number = int(client.value("reports/latest", b"0"))
    assert outcomes.count("written") <= number <= outcomes.count("written") + outcomes.count("unknown")
    assert outcomes.count("written") > 10


def test_every_program_of_the_page_is_tried() -> None:
    assert set(PROGRAMS) == {"registry.py", "upstreams.py", "instance.py", "scheduler.py", "settings.py", "report.py"}
