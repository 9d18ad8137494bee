"""Writes commands that work when they are pasted into the operator's shell.

quoratectl refuses a flag whose `ETCDCTL_` variable is set, so a setting that may be exported is written as a variable
before the command. A value that the doctor cannot know is `"${NAME:?}"`: the shell then runs nothing and names it.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Set
from dataclasses import dataclass, field, replace
from typing import Final

REMARK: Final = "  # "
FILES: Final = ("cacert", "cert", "key")
ROOT: Final = "root"


def quote(word: str) -> str:
    """One word of a command. It never contains REMARK."""
    return shlex.quote(word).replace(" #", " '\\#'")


def unknown(name: str) -> str:
    """A word that the operator has to supply as a variable."""
    return f'"${{{name}:?}}"'


def remarked(command: str, remark: str) -> str:
    """The remark keeps only harmless characters: it may hold names, and an interactive zsh knows no comments."""
    return command + REMARK + re.sub(r"[^\w ,.:/=-]", "_", remark)


def variable_of(flag: str) -> str:
    return "ETCDCTL_" + flag.upper().replace("-", "_")


@dataclass(frozen=True, slots=True)
class Shell:
    """The way in which the operator reaches the cluster. It holds no password and no token."""

    settings: Mapping[str, str] = field(default_factory=dict)  # quoted values by the name of their flag
    exported: Set[str] = frozenset()  # flags whose variable is set, or may be
    inherited: Set[str] = frozenset()  # settings whose variable has the right value already

    @classmethod
    def unseen(cls, *, has_ca: bool, has_certificate: bool, is_self_made: bool, user: str) -> Shell:
        """The shell of a caller of /v1, which may or may not export each setting."""
        files = FILES if has_certificate else FILES[:1] if has_ca and not is_self_made else ()
        settings = {name: unknown(variable_of(name)) for name in files}
        if is_self_made:  # no CA can verify it
            settings["insecure-skip-tls-verify"] = "true"
        if user:
            settings["user"] = f"${{{variable_of('user')}:-{quote(user)}}}"
        return cls(settings, {"endpoints", *settings})

    def as_root(self) -> Shell:
        """The same for a caller who may not manage the cluster."""
        exported = {*self.exported, "user"} if "endpoints" in self.exported else self.exported
        return replace(
            self, settings={**self.settings, "user": ROOT}, exported=exported, inherited=self.inherited - {"user"}
        )

    def ctl(self, endpoint: str, *words: str) -> str:
        """A call of quoratectl at one member."""
        before, flags = [], []
        for name, value in {"endpoints": quote(endpoint), **self.settings}.items():
            if name not in self.exported:
                flags.append(f"--{name}{' ' if name == 'endpoints' else '='}{value}")
            elif name not in self.inherited:
                before.append(f"{variable_of(name)}={value}")
        return " ".join([*before, "quoratectl", *flags, *map(quote, words)])

    def join(self, url: str, flags: list[str], *, checks_users: bool) -> str:
        """The start of a member that joins at this client URL. `flags` are quoted."""
        files = [f"--discovery-{name}={self.settings[name]}" for name in FILES if name in self.settings]
        if "insecure-skip-tls-verify" in self.settings:
            files.append("--discovery-insecure-skip-tls-verify")
        needs_password = checks_users and ("user" in self.settings or "cert" not in self.settings)
        login = [f"ETCD_DISCOVERY_USER={ROOT}:{unknown('ROOT_PASSWORD')}"] if needs_password else []
        return " ".join([*login, "quorate", *flags, quote(f"--join={url}"), *files])
