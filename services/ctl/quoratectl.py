"""`quoratectl`: the commands for a running cluster, with etcdctl's names, flags, outputs and exit statuses."""

from __future__ import annotations

import os
import sys
from typing import Final

import click

from quorate.ctl import failures, go_text
from quorate.ctl.commands import PROGRAM, LazyGroup
from quorate.ctl.failures import Failure
from quorate.node.process.default_signals import end_on_signals
from quorate.node.settings.cobra import BadWord
from quorate.node.settings.spelling import meant

SECTIONS: Final = {  # heading of the help -> command -> (module:attribute, one line of help)
    "Key-value commands": {
        "compaction": ("quorate.ctl.admin.maintenance:compaction", "Forgets the history before a revision"),
        "del": ("quorate.ctl.keys.kv:delete", "Removes a key or a range of keys"),
        "get": ("quorate.ctl.keys.kv:get", "Reads a key or a range of keys"),
        "lease": ("quorate.ctl.keys.lease:lease", "Lease related commands"),
        "put": ("quorate.ctl.keys.kv:put", "Stores a key"),
        "txn": ("quorate.ctl.keys.txn:txn", "Does several requests in one transaction"),
        "watch": ("quorate.ctl.keys.watch:watch", "Tells what happens to keys"),
    },
    "Exploring commands": {
        "diff": ("quorate.ctl.keys.explore:diff", "Compares the keys at two revisions"),
        "find": ("quorate.ctl.keys.explore:find", "Finds keys by words in their names or values"),
        "history": ("quorate.ctl.keys.explore:history", "Lists the versions of a key"),
        "profile": ("quorate.ctl.admin.profile:profile", "Shows where a process of a member spends its time"),
        "top": ("quorate.ctl.keys.explore:top", "Lists the keys that are written most"),
        "tree": ("quorate.ctl.keys.explore:tree", "Lists folders and keys with exact counts"),
        "undo": ("quorate.ctl.keys.explore:undo", "Undoes a change, or restores a key or prefix"),
        "usage": ("quorate.ctl.keys.explore:usage", "Sums up what fills the store by folder"),
    },
    "Commands for files of keys": {
        "export": ("quorate.ctl.keyfiles.exporting:export", "Writes the keys below a prefix as JSON or YAML"),
        "import": ("quorate.ctl.keyfiles.importing:import_", "Writes the keys of a file to the cluster"),
    },
    "Cluster maintenance commands": {
        "alarm": ("quorate.ctl.admin.alarm:alarm", "Alarm related commands"),
        "backup": ("quorate.ctl.admin.backup:backup", "Lists, makes and verifies continuous backups"),
        "defrag": ("quorate.ctl.admin.maintenance:defrag", "Gives free space of the members' databases back"),
        "doctor": ("quorate.ctl.admin.doctor:doctor", "Finds the faults of a cluster and names the next command"),
        "downgrade": ("quorate.ctl.admin.maintenance:downgrade", "Prepares the cluster for an older version"),
        "endpoint": ("quorate.ctl.admin.endpoint:endpoint", "Endpoint related commands"),
        "member": ("quorate.ctl.admin.member:member", "Membership related commands"),
        "move-leader": ("quorate.ctl.admin.maintenance:move_leader", "Hands leadership to another member"),
        "snapshot": ("quorate.ctl.admin.snapshot:snapshot", "Saves a backup of a member's database"),
    },
    "Commands about clients": {
        "clients": ("quorate.ctl.admin.clients:clients", "Lists the clients of all members, the busiest first"),
        "disconnect": ("quorate.ctl.admin.clients:disconnect", "Closes the connections of a client"),
        "limit": ("quorate.ctl.admin.clients:limit", "Limits the calls and bytes a second of a user"),
    },
    "Concurrency commands": {
        "elect": ("quorate.ctl.keys.lock:elect", "Takes part in a leader election or observes it"),
        "lock": ("quorate.ctl.keys.lock:lock", "Takes a named lock"),
    },
    "Authentication commands": {
        "auth": ("quorate.ctl.admin.auth:auth", "Enable or disable authentication"),
        "role": ("quorate.ctl.admin.role:role", "Role related commands"),
        "user": ("quorate.ctl.admin.user:user", "User related commands"),
    },
    "Utility commands": {
        "check": ("quorate.ctl.admin.check:check", "Checking the performance and memory usage of a cluster"),
        "completion": ("quorate.ctl.completion:completion", "Writes a script that completes commands in a shell"),
        "help": ("quorate.ctl.admin.about:help_", "Explains a command"),
        "make-mirror": ("quorate.ctl.keys.mirror:make_mirror", "Copies keys to another cluster and keeps up with them"),
        "options": ("quorate.ctl.admin.about:options", "Lists the global flags"),
        "version": ("quorate.ctl.admin.about:version", "Prints the version of quoratectl"),
    },
}
COMMANDS: Final = {name: path for section in SECTIONS.values() for name, path in section.items()}

cli = LazyGroup(PROGRAM, sections=SECTIONS, help="A command line client for Quorate and etcd.")
cli.own = frozenset(
    SECTIONS["Exploring commands"] | SECTIONS["Commands for files of keys"] | SECTIONS["Commands about clients"]
)


def main() -> None:
    """Run the command of the arguments and exit with its status."""
    end_on_signals()
    sys.exit(run(sys.argv[1:]))


def run(arguments: list[str]) -> int:
    """Run a command and return its exit status. Errors are printed on standard error."""
    try:
        status = cli.main(arguments, prog_name=PROGRAM, standalone_mode=False)
    except (Failure, BrokenPipeError) as failure:
        return report(failure)
    except UnicodeEncodeError as wrong:  # raised by protobuf for a field of text
        return report(failures.bad_arguments(f"{go_text.quote(os.fsencode(wrong.object))} is not valid UTF-8"))
    except click.ClickException as wrong:
        print(f"Error: {_pflag_words(wrong)}", file=sys.stderr)
        if isinstance(wrong, click.UsageError) and not isinstance(wrong, BadWord) and wrong.ctx is not None:
            print(f"Run '{wrong.ctx.command_path} --help' for usage.", file=sys.stderr)
        return failures.ERROR
    return status if isinstance(status, int) else 0


def report(failure: Failure | BrokenPipeError) -> int:
    """Print why a command failed, and return its exit status."""
    if isinstance(failure, BrokenPipeError):  # the reader has closed our output
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return failures.ERROR
    for note in getattr(failure.__cause__, "__notes__", ()):  # why the connection failed
        print(note, file=sys.stderr)
    if failure.text:
        print(f"Error: {failure.text}", file=sys.stderr)
    return failure.status


def _pflag_words(wrong: click.ClickException) -> str:
    if isinstance(wrong, click.NoSuchOption):
        name = wrong.option_name
        if not name.startswith("--"):
            return f"unknown shorthand flag: '{name[1:]}'"
        known = [] if wrong.ctx is None else [one for option in wrong.ctx.command.params for one in option.opts]
        similar = meant(name, (one for one in known if one.startswith("--")))
        return f"unknown flag: {name}{similar and f'; did you mean {similar}?'}"
    if isinstance(wrong, click.BadOptionUsage):
        return f"flag needs an argument: {wrong.option_name}"
    return wrong.format_message()


if __name__ == "__main__":
    main()
