"""Sources of settings: the command line wins over ETCD_* variables and defaults; a configuration file replaces all
three.

The rules and texts are etcd's. Quorate's own settings are the exception: their flags and variables also take effect
beside a file.
"""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Container, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from quorate.node.places import RUN_DIR_VARIABLE
from quorate.node.settings import flags, old_names
from quorate.node.settings.collected import CollectedSettings
from quorate.node.settings.config import DEFAULT_CLIENT_URL, DEFAULT_PEER_URL, Quorate
from quorate.node.settings.flags import FLAGS, CommandLine
from quorate.node.settings.spelling import without_quotes
from quorate.node.settings.validation import Invalid, covers

ENVIRONMENT_PREFIX: Final = "ETCD_"

CONFLICT: Final = (
    "conflicting environment variable is shadowed by corresponding command-line flag "
    "(either unset environment variable or disable flag))"
)

SECRET: Final = re.compile(r"PASS|SECRET|TOKEN|KEY|CREDENTIAL")  # occurs in variable names of etcd's images

PEER_TIMEOUT_MS_MIN: Final = 5_000

OWN: Final = frozenset(name for name, flag in FLAGS.items() if flag.heading == Quorate.__name__)
OF_JOINING: Final = frozenset(  # etcd's flags for its discovery client, with which --join connects
    f"discovery-{name}"
    for names in (
        ("user", "password", "cacert", "cert", "key", "insecure-transport", "insecure-skip-tls-verify"),
        ("dial-timeout", "request-timeout", "keepalive-time", "keepalive-timeout"),
    )
    for name in names
)


class Conflict(Exception):
    """A setting is given both as a variable and as a flag."""

    def __init__(self, variable: str) -> None:
        super().__init__(CONFLICT)
        self.variable = variable


def gather(line: CommandLine, environment: Mapping[str, str]) -> CollectedSettings:
    """Collect the settings of a node from its command line and environment.

    Raises Invalid or Conflict with etcd's texts.
    """
    path = line.values.get("config-file") or without_quotes(environment.get("ETCD_CONFIG_FILE", ""))
    if path:
        from quorate.node.settings import config_file  # late: YAML is a tenth of the launcher's time

        settings = config_file.read(Path(path))
        settings.note(
            "info",
            "loaded server configuration, other configuration command line flags and environment variables "
            "will be ignored if provided",
            path=path,
        )
        _add_beside_file(settings, path, line, environment)
    else:
        settings = _from_flags(line, environment)
    _raise_peer_timeouts(settings)
    _write_members_alike(settings)
    _drop_covered(settings)
    _advertise_default_host(settings)
    return settings


def without_passwords(environment: Mapping[str, str]) -> dict[str, str]:
    """The environment without the variables that hold a password. The services read it from the rendered settings."""
    return {variable: text for variable, text in environment.items() if flags.shown(_flag_of(variable), text) == text}


def _add_beside_file(settings: CollectedSettings, path: str, line: CommandLine, environment: Mapping[str, str]) -> None:
    """Add Quorate's own flags and variables to the settings of a file, and name all others in a warning.

    Raises Invalid if the file has another value for one of them.
    """
    own = _only(OWN, line, environment).values
    is_joining = any(settings.values.get(name) or own.get(name) for name in ("join", "roster", "root_password_file"))
    wanted = OWN | OF_JOINING if is_joining else OWN
    beside = _only(wanted, line, environment)
    for attribute, value in beside.values.items():
        if settings.values.get(attribute) in (None, "", []):
            settings.values[attribute] = value
        elif settings.values[attribute] != value:
            name = flags.NAMES[attribute]
            source = f"--{name}" if name in line.values else _variable_of(name)
            raise Invalid(f"{source} and the key {name} in {path} have different values: drop one of them")
    settings.notes += beside.notes
    if beside.values:
        used = sorted(flags.NAMES[attribute] for attribute in beside.values)
        settings.note("info", "Quorate's own settings take effect beside the configuration file", settings=used)
    others = (FLAGS.keys() | old_names.ALL) - wanted
    ignored = [f"--{name}" for name in line.values if name in others]
    ignored += [variable for variable in map(_variable_of, sorted(others)) if environment.get(variable)]
    if ignored:
        settings.note("warn", "ignored beside the configuration file; write them into it", settings=ignored, path=path)


def _only(names: Container[str], line: CommandLine, environment: Mapping[str, str]) -> CollectedSettings:
    """The settings that these flags and their variables give."""
    return _from_flags(
        CommandLine({name: text for name, text in line.values.items() if name in names}),
        {variable: text for variable, text in environment.items() if _flag_of(variable) in names},
    )


def _variable_of(name: str) -> str:
    return ENVIRONMENT_PREFIX + name.upper().replace("-", "_")


def _flag_of(variable: str) -> str:
    """The flag that a variable stands for, also if its prefix is misspelt; empty for all others."""
    right = _right_name(variable) or variable
    is_ours = right.startswith(ENVIRONMENT_PREFIX)
    return right.removeprefix(ENVIRONMENT_PREFIX).lower().replace("_", "-") if is_ours else ""


def _from_flags(line: CommandLine, environment: Mapping[str, str]) -> CollectedSettings:
    settings = CollectedSettings()
    texts = dict(line.values)
    _add_environment(texts, environment, settings)
    settings.add_all(texts, {name: partial(flags.read_text, text=text) for name, text in texts.items()})
    if "listen_client_urls" in settings.values and "advertise_client_urls" not in settings.values:
        settings.values["advertise_client_urls"] = []
    return settings


def _add_environment(texts: dict[str, str], environment: Mapping[str, str], settings: CollectedSettings) -> None:
    """Add the variables to the texts of the flags; Conflict if the command line sets the same one."""
    names = {_variable_of(name): name for name in (*FLAGS, *flags.OWN_FLAGS, *old_names.ALL)}
    used = set()
    given = {name for name in texts if name not in flags.OWN_FLAGS or name == "config-file"}
    for variable, name in names.items():
        value = environment.get(variable, "")
        if not value or name in given:
            continue
        if name == "version":
            settings.note("warn", "cannot set special environment variable", key=variable, value=value)
            used.add(variable)
            continue
        value = _as_meant(variable, value, settings)
        if not value:
            used.add(variable)
            continue
        try:
            flags.check_text(name, value)
        except flags.UsageError as error:
            reason = str(error).partition(f"-{name}: ")[2]
            raise Invalid(f'invalid value "{value}" for {variable}: {reason}') from None
        texts[name] = value
        used.add(variable)
        settings.note(
            "info",
            "recognized and used environment variable",
            **{"variable-name": variable, "variable-value": flags.shown(name, value)},
        )
    for variable, value in environment.items():
        if right := _right_name(variable):
            settings.note("warn", f"a variable without effect; did you mean {right}?", **{"variable-name": variable})
        if variable in used or not variable.startswith(ENVIRONMENT_PREFIX) or (not value and variable in names):
            continue
        if names.get(variable) in given:
            raise Conflict(variable)
        if variable not in ("ETCD_UNSUPPORTED_ARCH", "ETCD_VERSION"):
            settings.note(
                "warn",
                "unrecognized environment variable",
                **{"environment-variable": f"{variable}={flags.HIDDEN if SECRET.search(variable) else value}"},
            )


def _right_name(variable: str) -> str:
    """The variable that one in small letters or with Quorate's name stands for; empty for all others."""
    prefix, _, name = variable.upper().partition("_")
    is_setting = name.lower().replace("_", "-") in FLAGS and prefix in ("ETCD", "QUORATE")
    right = ENVIRONMENT_PREFIX + name
    return right if is_setting and variable not in (right, RUN_DIR_VARIABLE) else ""


def _as_meant(variable: str, value: str, settings: CollectedSettings) -> str:
    """Strip quotes (from `docker --env-file`) and Windows line ends, which files of variables leave in values."""
    meant = without_quotes(value.removesuffix("\r"))
    if meant != value:
        settings.note(
            "warn", "ignoring the quotes or the carriage return around a value", **{"variable-name": variable}
        )
    return meant


def _write_members_alike(settings: CollectedSettings) -> None:
    """Normalize each URL of initial-cluster: the ids of the cluster and its members are computed from them."""
    with contextlib.suppress(ValueError):  # reported by the validation
        if text := settings.values.get("initial_cluster"):
            settings.values["initial_cluster"] = flags.members_text(flags.read_members(text))


def _drop_covered(settings: CollectedSettings) -> None:
    """Drop a listen URL if another one listens on the same port of all addresses."""
    for attribute in ("listen_client_urls", "listen_peer_urls", "listen_client_http_urls", "listen_metrics_urls"):
        urls = settings.values.get(attribute, [])
        for url in reversed(list(urls)):
            wide = next((one for one in urls if one != url and _scheme(one) == _scheme(url) and covers(one, url)), None)
            if wide is not None:
                urls.remove(url)
                settings.note("info", "listening once for two URLs of one port", url=wide, covers=url)


def _scheme(url: str) -> str:
    return url.partition(":")[0]


def _raise_peer_timeouts(settings: CollectedSettings) -> None:
    for attribute in ("raft_read_timeout", "raft_write_timeout"):
        if settings.values.get(attribute, PEER_TIMEOUT_MS_MIN) < PEER_TIMEOUT_MS_MIN:
            settings.values[attribute] = PEER_TIMEOUT_MS_MIN
            settings.note("info", f"{attribute.replace('_', '-')} increased to minimum value: 5s")


def _advertise_default_host(settings: CollectedSettings) -> None:
    """Advertise the default route's address if the member listens on all addresses and sets no URL to advertise."""
    pairs = [
        ("listen_peer_urls", "initial_advertise_peer_urls", DEFAULT_PEER_URL),
        ("listen_client_urls", "advertise_client_urls", DEFAULT_CLIENT_URL),
    ]
    for listen, advertise, default in pairs:
        listening = settings.values.get(listen, [])
        unspecified = [url for url in listening if flags.host_of(url) == "0.0.0.0"]  # noqa: S104 - nothing is bound here
        if not unspecified or settings.values.get(advertise, [default]) != [default]:
            continue
        host = default_route_address()
        if host:
            settings.values[advertise] = [f"http://{host}:{flags.port_of(unspecified[0])}"]
            settings.note("info", "advertising the address of the default route", host=host)


def default_route_address() -> str | None:
    """This machine's address on its default route; None if it has none. Sends nothing."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", 9))  # an address reserved for documentation: only the route is looked up
        except OSError:
            return None
        address: str = probe.getsockname()[0]
        return address
