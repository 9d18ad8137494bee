"""Runs verifications, one at a time and each in a process of its own, which returns its memory when it ends."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from contextlib import suppress
from math import inf
from typing import Any, Final

from quorate.backup.archive import Archive, Verdict
from quorate.backup.jobs import in_background
from quorate.backup.shipping.shipper import BackupRefused, Shipper
from quorate.node import logs
from quorate.node.launcher.exec_chain import python
from quorate.node.settings.config import Config
from quorate.wire import system

PROGRAM: Final = "quorate.backup.restore.verification"
SCRATCH: Final = "verifying"  # in the member's directory
RETRY_S: Final = 3600.0  # after a failure
HINDERED_S: Final = 300.0  # after a verification that could not run
TIME_S_MAX: Final = 6 * 3600.0

log = logs.named("backup")


class Verifier:
    """Verifies on request, and on schedule while this member ships."""

    def __init__(self, config: Config, archive: Archive, shipper: Shipper) -> None:
        self._config = config
        self._archive = archive
        self._shipper = shipper
        self._scratch = config.member_path / SCRATCH
        self._hindered_at = -inf
        self._alone = system.threads.Lock()
        self._scheduled = in_background(lambda: shutil.rmtree(self._scratch, ignore_errors=True))
        self._scheduled.result()

    def maybe_start(self) -> None:
        """Start a verification in the background if one is due."""
        survey, interval_ms = self._shipper.survey, self._config.backup_verify_interval
        head, verdict = survey.head, survey.verdict
        if not (self._scheduled.done() and interval_ms and self._shipper.state.is_shipping and survey.base and head):
            return
        self._scheduled.result()
        due_ms = min(interval_ms, 1000 * RETRY_S) if verdict.problem else interval_ms
        is_due = not verdict.time_ms or abs(head.elapsed_ms - verdict.elapsed_ms) >= due_ms
        if is_due and system.clock.monotonic() - self._hindered_at >= min(interval_ms / 1000, HINDERED_S):
            self._scheduled = in_background(self._verify_quietly)

    def verify(self) -> dict[str, Any]:
        """Verify now and return the report of `PROGRAM`. BackupRefused if it cannot run, which is no verdict."""
        state, survey = self._shipper.state, self._shipper.survey
        with self._alone:
            if not (history := state.history):
                raise BackupRefused(state.problem or "this cluster has no backup yet")
            if (head := survey.head) is None or not (survey.base or head.had_base):
                raise BackupRefused(state.problem or "the first full backup is not finished yet")
            report = self._run(history)
            problems = report["problems"]
            more = f" (and {len(problems) - 1} more)" if len(problems) > 1 else ""
            verdict = Verdict(int(system.clock.time() * 1000), problems[0] + more if problems else "", head.elapsed_ms)
            survey.note_verdict(verdict)
            with suppress(OSError):  # the shipper reports a failing target
                self._archive.note_verdict(history, verdict)
        if problems:
            log.error("the verification of the backup failed", problems=problems[:10])
        else:
            log.info("verified the backup", revision=report["revision"], files=report["files"])
        if report.pop("needs_full_backup", False):
            self._shipper.request_full()
        return report

    def _verify_quietly(self) -> None:
        with suppress(BackupRefused):
            self.verify()

    def _run(self, history: str) -> dict[str, Any]:
        command = python(PROGRAM, history, str(self._scratch), str(os.getpid()))
        try:
            ended = subprocess.run(command, capture_output=True, check=False, timeout=TIME_S_MAX)
            if ended.returncode == 0:
                self._shipper.state.verification_obstacle = ""
                return dict(json.loads(ended.stdout))
            reason = (ended.stderr.decode(errors="replace").splitlines() or [f"status {ended.returncode}"])[-1]
        except (OSError, subprocess.TimeoutExpired) as error:
            reason = str(error)
        finally:
            shutil.rmtree(self._scratch, ignore_errors=True)
        self._hindered_at, self._shipper.state.verification_obstacle = system.clock.monotonic(), reason
        log.warn("the verification of the backup ended early", error=reason)
        raise BackupRefused(f"the verification ended early: {reason}")
