"""Settings collected by the launcher from all sources: values by attribute, and notes for the log.

Nothing is logged here, because the log's own settings are among them.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass, field
from typing import Any

from quorate.node.settings import old_names
from quorate.node.settings.config import Config
from quorate.node.settings.flags import FLAGS
from quorate.node.settings.validation import Invalid


@dataclass
class LogNote:
    """A line for the log: its level, message and fields."""

    level: str
    message: str
    fields: dict[str, object] = field(default_factory=dict)


@dataclass
class CollectedSettings:
    """The collected values, and the notes to log about them."""

    values: dict[str, Any] = field(default_factory=dict)
    notes: list[LogNote] = field(default_factory=list)

    def note(self, level: str, message: str, **fields: object) -> None:
        self.notes.append(LogNote(level, message, fields))

    def config(self) -> Config:
        """Build the finished settings; Invalid if a value is out of its bounds."""
        if not self.values.get("name", True):
            del self.values["name"]  # an empty name is no name
        for flag in FLAGS.values():
            if flag.kind == "int" and (excess := flag.excess(self.values.get(flag.attribute, flag.default))):
                raise Invalid(f"invalid value {self.values[flag.attribute]} for {flag.name}: {excess}")
        try:
            return Config(**self.values)
        except ValueError as error:  # a NUL in what becomes a path
            raise Invalid(str(error)) from None

    def add_all(self, given: Container[str], readers: Mapping[str, Callable[[str], Any]]) -> list[str]:
        """Read each named setting. Each reader gets the flag whose value it reads. Returns the unknown names.

        `given` holds names that an old spelling must not contradict. Today's names are read first, because old names
        may add to their values.
        """
        for name, read in readers.items():
            if name in FLAGS:
                self.values[FLAGS[name].attribute] = read(name)
        return [name for name, read in readers.items() if name not in FLAGS and not self._add_old(name, read, given)]

    def _add_old(self, name: str, read: Callable[[str], Any], given: Container[str]) -> bool:
        if name in old_names.GATES:
            self._add_gate(name, str(read(name)).lower())
        elif name in old_names.RENAMED:
            self._add_renamed(name, read, given)
        elif name in old_names.WITHOUT_EFFECT:
            no_effect = old_names.WITHOUT_EFFECT[name]
            if read(name) != no_effect.default:
                self.note("warn", f"--{name} has no effect: {no_effect.reason}")
        elif name == old_names.DEBUG:
            if read(name) and "log-level" not in given:
                self.values["log_level"] = "debug"
                self.note("warn", "--debug is deprecated. Use '--log-level=debug' instead.")
        elif name == old_names.PROXY:
            if str(read(name)).lower() not in old_names.PROXY_OFF:
                raise Invalid(f'invalid value "{read(name)}" for {name}: {old_names.PROXY_CURE}')
        else:
            return False
        return True

    def _add_renamed(self, name: str, read: Callable[[str], Any], given: Container[str]) -> None:
        flag = FLAGS[old_names.RENAMED[name]]
        if flag.name in given:
            raise Invalid(f"both --{name} and --{flag.name} flags are set. Use only --{flag.name}")
        self.values[flag.attribute] = read(flag.name)
        self.note(
            "warn",
            f"--{name} is deprecated in 3.6 and will be decommissioned in 3.7. Use '--{flag.name}' instead.",
        )

    def _add_gate(self, name: str, value: str) -> None:
        gate = old_names.GATES[name]
        gates = self.values.get("feature_gates", "")
        if f"{gate}=" in gates:
            raise Invalid(
                f"cannot specify both flags: --{name}=(true|false) and --feature-gates={gate}=(true|false) "
                f"at the same time, please just use --feature-gates={gate}=(true|false)"
            )
        self.values["feature_gates"] = ",".join(filter(None, [gates, f"{gate}={value}"]))
        self.note(
            "warn",
            f"--{name} is deprecated in 3.6 and will be decommissioned in 3.7. "
            f"Use '--feature-gates={gate}={value}' instead.",
        )
