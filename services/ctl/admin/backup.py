"""`backup`: the continuous backup of a running cluster."""

from __future__ import annotations

import sys
from typing import Final

from quorate.ctl.commands import CommandGroup, exactly
from quorate.ctl.failures import Failure
from quorate.ctl.keys.explore import show, size
from quorate.ctl.output.visible import sentence
from quorate.ctl.rest_calls import Answer, RestClient
from quorate.ctl.settings import Settings

LIST_S: Final = 120.0
WORK_S: Final = 6 * 3600.0
NO_WORDS: Final = exactly(0, "backup commands take no arguments: the member's --backup-to names the place")

backup = CommandGroup(
    "backup", help="The continuous backup of members with --backup-to. For one file, use `snapshot save`."
)


@backup.subcommand("", name="list", takes=NO_WORDS)
def list_(settings: Settings, words: tuple[str, ...]) -> None:
    """Lists the periods that `quorateutl restore` can bring back."""
    answer = RestClient(settings, LIST_S).request("GET", "/backups")
    rows = [
        [
            history["id"],
            *(str(span[end][fact]) for fact in ("time", "revision") for end in ("first", "last")),
            "this cluster" if history["id"] == answer.get("history") else "",
        ]
        for history in answer["histories"]
        for span in history["spans"]
    ]
    show(settings, answer, ["history", "from", "to", "from revision", "to revision", "of"], rows)
    if settings.write_out != "json":
        for note in _notes(answer):
            print(sentence(note), file=sys.stderr)


@backup.subcommand("", takes=NO_WORDS)
def now(settings: Settings, words: tuple[str, ...]) -> None:
    """Makes a full backup, and waits until it is stored."""
    answer = RestClient(settings, WORK_S).request("POST", "/backups")
    show(settings, answer, ["result"], [[f"stored revision {answer['revision']} as {answer['file']}"]])


@backup.subcommand("", takes=NO_WORDS)
def verify(settings: Settings, words: tuple[str, ...]) -> None:
    """Restores the backup on trial, compares it with the member, and checks every file."""
    answer = RestClient(settings, WORK_S).request("POST", "/backups/verify")
    rows = [[sentence(problem)] for problem in answer["problems"]]
    if not rows:
        compared = f"with the member's hash {answer['hash']}" if "hash" in answer else "with the recorded digest"
        rows = [[f"restored revision {answer['revision']} {compared}; {answer['files']} files are intact"]]
    show(settings, answer, ["result"], rows)
    if answer["problems"]:
        raise Failure("the backup failed its verification; `backup list` shows what can be restored")


def _notes(answer: Answer) -> list[str]:
    notes = [f"Warning: {fault}" for history in answer["histories"] for fault in history["faults"]]
    if "verification_problem" in answer:
        notes.append(f"Warning: the last verification failed: {answer['verification_problem']}")
    own = [each for each in answer["histories"] if each["id"] == answer.get("history") and each["full_backups"]]
    if not own:
        return [*notes, f"this cluster has no backup in {answer['target']} yet"]
    full = own[0]["full_backups"]
    return [
        *notes,
        f"{answer.get('shipper', 'nobody')} ships to {answer['target']}, at most {answer['age_s']:.0f} s behind",
        f"full backups: {len(full)}, the newest of {full[-1]['time']} with {size(full[-1]['size_bytes'])}",
        f"last verified: {answer.get('verified', 'never')}",
    ]
