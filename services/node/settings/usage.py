"""Texts of `quorate --help` and `quorate --version`."""

from __future__ import annotations

import platform
from typing import Final

from quorate.node.settings.config import DURATION
from quorate.node.settings.flags import FLAGS, OWN_FLAGS, Flag
from quorate.node.settings.go_values import duration_text
from quorate.node.settings.validation import WITHOUT_EFFECT
from quorate.wire.versions import ETCD_VERSION

USAGE: Final = """Usage:

  quorate [flags]
    Start a node.

  quorate supervisorctl [--name NAME | --data-dir DIRECTORY] status | restart SERVICE | tail -f SERVICE
    Control the processes of a running node.

  quorate --version
    Show the version.

  quorate -h | --help
    Show all flags.

  quorate --config-file FILE
    Take the settings from a YAML or JSON file; etcd's other flags and variables are then ignored.

  quorate gateway start [flags]
    Pass TCP connections on to members that answer.

  quorate grpc-proxy start [flags]
    Pass gRPC calls on to members that answer, below a prefix of keys if wanted.
"""


def help_text() -> str:
    """Usage and every flag, sorted under its heading, with its default."""
    lines = [USAGE, "Every flag is also an environment variable: --max-txn-ops is ETCD_MAX_TXN_OPS.", ""]
    headings = dict.fromkeys(flag.heading for flag in FLAGS.values())
    for heading in headings:
        lines.append(f"{heading}:")
        for flag in sorted((flag for flag in FLAGS.values() if flag.heading == heading), key=lambda flag: flag.name):
            lines += _help_lines(flag.name, f"'{default_text(flag)}'", meaning(flag))
        lines.append("")
    lines.append("Other:")
    for name, (_kind_name, text) in sorted(OWN_FLAGS.items()):
        lines += _help_lines(name, "", text)
    return "\n".join(lines)


def _help_lines(name: str, default: str, text: str) -> list[str]:
    return [f"  --{name} {default}".rstrip(), f"    {text}"]


def default_text(flag: Flag) -> str:
    """The default as it would be typed."""
    value = flag.default
    if flag.kind == DURATION:
        return duration_text(value)
    if isinstance(value, bool):
        return str(value).lower()
    return ",".join(value) if isinstance(value, list) else str(value)


def meaning(flag: Flag) -> str:
    """The help of a flag. For a flag without effect, it has the reason that the log gives."""
    reason = WITHOUT_EFFECT.get(flag.attribute)
    return f"{flag.text} No effect: {reason}." if reason else flag.text


def version_text(release: str) -> str:
    """The four lines of --version, in etcd's form."""
    system, machine = platform.system().lower(), platform.machine()
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    return "\n".join(
        [
            f"etcd Version: {ETCD_VERSION}",
            f"Git SHA: quorate-{release}",
            f"Go Version: none, Python {platform.python_version()}",
            f"Go OS/Arch: {system}/{architecture}",
        ]
    )
