"""The command line of `quorate`: Go's flag syntax, and one flag per setting of `config.Config`.

Name, kind, default and help of a flag come from that model; nothing is defined twice.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterable, Mapping
from dataclasses import MISSING, Field, dataclass, field, fields, is_dataclass
from typing import Any, Final, get_args, get_type_hints

from quorate.node.settings import config, go_values, old_names
from quorate.node.settings.config import CIPHER_SUITES, FLAG, TEXT, Bounds, Config, parse_members
from quorate.node.settings.spelling import DASHES, meant, without_quotes

CHOICES: Final = {  # flag -> its allowed words, accepted in any letter case
    "auto-compaction-mode": ("periodic", "revision"),
    "backend-bbolt-freelist-type": ("array", "map"),
    "cipher-suites": tuple(CIPHER_SUITES),
    "console": ("on", "read-only", "off"),
    "discovery-fallback": ("exit", "proxy"),
    "initial-cluster-state": ("new", "existing"),
    "log-format": ("json", "console"),
    "log-level": ("debug", "info", "warn", "error", "dpanic", "panic", "fatal"),
    "log-outputs": ("default", "stderr", "stdout", "systemd/journal"),  # or a file
    "logger": ("zap",),
    "metrics": ("basic", "extensive"),
    "tls-max-version": ("TLS1.2", "TLS1.3"),
    "tls-min-version": ("TLS1.2", "TLS1.3"),
}

_TLS_VERSIONS: Final = {
    spelling: version
    for version in ("TLS1.2", "TLS1.3")
    for spelling in (version[3:], f"tlsv{version[3:]}", f"tls{version[3:].replace('.', '')}")
}
ALIASES: Final = {  # flag -> other spellings of its words, in small letters
    "cipher-suites": {openssl.lower(): name for name, openssl in CIPHER_SUITES.items() if openssl},
    "console": {"true": "on", "yes": "on", "false": "off", "no": "off", "readonly": "read-only"},
    "log-level": {"warning": "warn"},
    "tls-max-version": _TLS_VERSIONS,
    "tls-min-version": _TLS_VERSIONS,
}

WANTED: Final = {  # kind of a flag, or the flag itself -> what its value has to be
    "bool": "true or false",
    "int": "a whole number",
    config.MILLISECONDS: "a number of milliseconds, or a duration such as 100ms",
    config.DURATION: "a duration such as 40s",
    "backup-retention": "a duration such as 12h or 30d",
    "auth-token-ttl": "a number of seconds",
    "max-request-bytes": "a number of bytes",
    "quota-backend-bytes": "a number of bytes",
    "self-signed-cert-validity": "a number of years",
}

HIDDEN: Final = "***"  # shown in place of a password

OWN_FLAGS: Final = {  # flags without a setting: name -> kind and help
    "config-file": (
        "str",
        "YAML or JSON file with the settings; etcd's other flags and variables are then ignored.",
    ),
    "version": ("bool", "Print the version and exit."),
}


class UsageError(Exception):
    """The command line cannot be parsed. The process prints the usage and exits with 2."""


class HelpRequested(Exception):
    """-h or --help was given."""


@dataclass(frozen=True)
class Flag:
    """One flag: its name, its attribute, and how its text is converted."""

    name: str
    attribute: str
    kind: str  # str, int, bool, or one of config's DURATION, MILLISECONDS, URLS, WORDS
    default: Any
    text: str
    heading: str
    bounds: Bounds | None

    def excess(self, value: int) -> str:
        """Go's message for a number out of bounds; empty if it is within."""
        if self.bounds is None:
            return ""
        if value < self.bounds.lowest:
            return f"{'parse error' if value < 0 else 'value out of range'}; the least is {self.bounds.lowest}"
        if value > (self.bounds.highest or value):
            return f"value out of range; the greatest is {self.bounds.highest}"
        return ""


def _default(setting: Field[Any]) -> Any:
    return setting.default if setting.default_factory is MISSING else setting.default_factory()


def _flags() -> dict[str, Flag]:
    headings = {
        attribute: group.__name__
        for group in reversed(Config.__mro__)
        if is_dataclass(group) and group is not Config
        for attribute in inspect.get_annotations(group)
    }
    types = get_type_hints(Config, include_extras=True)
    flags = {}
    for one in fields(Config):
        base, *notes = get_args(types[one.name]) or (types[one.name],)
        kind = next((note for note in notes if isinstance(note, str)), base.__name__)
        bounds = next((note for note in notes if isinstance(note, Bounds)), None)
        name = one.metadata[FLAG] or one.name.replace("_", "-")
        flags[name] = Flag(name, one.name, kind, _default(one), one.metadata[TEXT], headings[one.name], bounds)
    return flags


FLAGS: Final = _flags()
NAMES: Final = {flag.attribute: flag.name for flag in FLAGS.values()}  # the flag that sets an attribute


@dataclass
class CommandLine:
    """A parsed command line: the text of each flag (the last one wins), and the first positional word with the form
    that it should have.
    """

    values: dict[str, str] = field(default_factory=dict)
    positional: str | None = None
    correction: str = ""


def known(name: str) -> bool:
    return name in FLAGS or name in OWN_FLAGS or name in old_names.ALL


def shown(name: str, text: str) -> str:
    """The text of a flag for the log, without passwords."""
    if name == "discovery-user":
        user, colon, password = text.partition(":")
        return user + colon + HIDDEN * bool(password)
    if name == "backup-to" and re.match(r"(?!/[^:]*$).*[@?]", text):  # refused, and may hold keys
        return HIDDEN
    return HIDDEN if name == "discovery-password" and text else text


def shown_arguments(arguments: list[str]) -> list[str]:
    """A command line for the log, without passwords."""
    found, before = [], ""
    for argument in arguments:
        name, equals, text = argument.lstrip("-").partition("=")
        is_flag = argument.startswith("-") and bool(equals)
        found.append(argument.removesuffix(text) + shown(name, text) if is_flag else shown(before, argument))
        before = "" if equals or not argument.startswith("-") else name
    return found


def in_force(settings: Config) -> dict[str, object]:
    """All settings for the log, by the names of their flags, without passwords."""
    found: dict[str, object] = {}
    for name, flag in FLAGS.items():
        value = getattr(settings, flag.attribute)
        if flag.kind == config.DURATION:
            value = go_values.duration_text(value)
        found[name] = shown(name, value) if flag.kind == "str" else value
    return found | {"v2-deprecation": FLAGS["v2-deprecation"].default}  # enforced, as in etcd


def kind_of(name: str) -> str:
    """The kind of the value of the flag `name`."""
    name = old_names.RENAMED.get(name, name)
    if name in FLAGS:
        return FLAGS[name].kind
    if name in OWN_FLAGS:
        return OWN_FLAGS[name][0]
    if name in old_names.GATES or name == old_names.DEBUG:
        return "bool"
    return old_names.WITHOUT_EFFECT[name].kind if name in old_names.WITHOUT_EFFECT else "str"


def parse_arguments(arguments: list[str]) -> CommandLine:
    """Parse like Go's flag package: -x or --x, then =value or the next word; booleans stand alone. Stops at the first
    word without a dash.
    """
    line = CommandLine()
    rest = iter(arguments)
    last = ""  # the flag before this word
    for word in rest:
        if len(word) < 2 or not word.startswith("-"):
            line.positional, line.correction = word, _correction(word, last, line.values)
            break
        if word == "--":
            line.positional = next(rest, None)
            break
        name, separator, value = word.lstrip("-").partition("=") if word[:3] != "---" else ("", "", "")
        if not name or name.startswith("-") or word.startswith(("-=", "--=")):
            raise UsageError(f"bad flag syntax: {word}")
        if name in ("h", "help"):
            raise HelpRequested
        if not known(name):
            similar = meant(name, (*FLAGS, *OWN_FLAGS))
            raise UsageError(f"flag provided but not defined: -{name}{similar and f'; did you mean --{similar}?'}")
        last = name
        if not separator and kind_of(name) == "bool":
            value = "true"
        elif not separator:
            following = next(rest, None)
            if following is None:
                raise UsageError(f"flag needs an argument: -{name}")
            value = following
        value = without_quotes(value)
        check_text(name, value)
        line.values[name] = value
    return line


def _correction(word: str, last: str, values: Mapping[str, str]) -> str:
    """The flag that a positional word probably belongs to; empty if there is none."""
    name, equals, _ = word.lstrip(DASHES).partition("=")
    if last and kind_of(last) == "bool" and word.lower() in go_values.TRUE | go_values.FALSE:
        return f"--{last}={word}"
    if last and "://" in word:
        return f"--{last}={values[last]},{word}"
    if re.search(r"\.(ya?ml|json|conf)$", word):
        return f"--config-file={word}"
    return f"--{word.lstrip(DASHES)}" if known(name) and (equals or word[0] in DASHES) else ""


def check_text(name: str, value: str) -> None:
    """UsageError if `value` is invalid for the flag `name`."""
    kind = kind_of(name)
    try:
        if name == old_names.PROXY and value.lower() not in old_names.PROXY_OFF:
            raise ValueError(old_names.PROXY_CURE)
        read = read_text(name, value)
        if name in ("listen-peer-urls", "listen-client-urls") and not read:
            raise ValueError("no valid URLs given")
        if name == "initial-cluster-state" and read not in CHOICES[name]:
            raise ValueError(f"invalid value{instead(name)}")
        if name in FLAGS and kind == "int" and (excess := FLAGS[name].excess(read)):
            raise ValueError(excess)
    except ValueError as error:
        if kind == "bool":
            raise UsageError(f'invalid boolean value "{value}" for -{name}: {error}') from None
        raise UsageError(f'invalid value "{value}" for flag -{name}: {error}') from None


def read_text(name: str, text: str) -> Any:
    """Convert the text of the flag `name`; ValueError with Go's words and what the value has to be."""
    kind = kind_of(name)
    if kind == "str":
        return chosen(name, text)
    try:
        read = read_value(kind, text.strip())
    except ValueError as error:
        wanted = WANTED.get(name, WANTED.get(kind, ""))
        raise ValueError(f"{error}{wanted and f'; it has to be {wanted}'}") from None
    return [chosen(name, word) for word in read] if kind == config.WORDS else read


def chosen(name: str, text: str) -> str:
    """The allowed word that `text` spells in any letter case, else `text` itself."""
    word = text.strip().lower()
    word = ALIASES.get(name, {}).get(word, word).lower()
    return next((one for one in CHOICES.get(name, ()) if one.lower() == word), text)


def instead(name: str) -> str:
    """The end of an error message that lists the allowed words of a flag."""
    return f"; --{name} is {one_of(CHOICES[name])}"


def one_of(words: Iterable[str]) -> str:
    """Format words as `a, b or c`."""
    *others, last = words
    return f"{', '.join(others)} or {last}" if others else last


def read_value(kind: str, text: str) -> Any:
    """Convert the text of a flag of this kind; ValueError with Go's words."""
    match kind:
        case "bool":
            return go_values.read_bool(text)
        case "int":
            return go_values.read_whole(text)
        case config.MILLISECONDS:
            return go_values.read_ms(text)
        case config.DURATION:
            return go_values.duration_ms(text)
        case config.URLS:
            return read_urls(text)
        case config.WORDS:
            return [word.strip() for word in text.split(",") if word.strip()]
    return text


PORT_MAX: Final = 65535
_URL: Final = re.compile(r"(?P<scheme>[a-z][a-z0-9+.-]*)://(?P<host>[^/?#]*)(?P<path>[^?#]*)", re.IGNORECASE)
_HOST_PORT: Final = re.compile(r"(\[[0-9a-fA-F:.%\w]+\]|[^:\[\]]*):(\d*)")


def read_urls(text: str, *, may_be_empty: bool = True) -> list[str]:
    """The URLs of a comma list, sorted and without duplicates as in etcd; ValueError with etcd's words."""
    urls = [_read_url(url.strip()) for url in text.split(",") if url.strip()]
    if not urls and not may_be_empty:
        raise ValueError("no valid URLs given")
    return sorted(set(urls))


def _read_url(url: str) -> str:
    """Normalize a URL. Member and cluster ids are computed from this form."""
    if url.count("://") > 1:
        raise ValueError(f"URLs have to be separated by commas: {url}")
    match = _URL.fullmatch(url)
    scheme = match["scheme"].lower() if match else ""
    if match is None or scheme not in ("http", "https", "unix", "unixs"):
        raise ValueError(f"URL scheme must be http, https, unix, or unixs: {url}")
    if scheme in ("unix", "unixs"):
        return scheme + url[len(scheme) :]
    if not _HOST_PORT.fullmatch(match["host"]):
        cure = "; an IPv6 address needs brackets" if match["host"].count(":") > 1 and "[" not in url else ""
        raise ValueError(f'URL address does not have the form "host:port": {url}{cure}')
    if match["path"].strip("/"):
        raise ValueError(f"URL must not contain a path: {url}")
    plain = f"{scheme}://{match['host']}"
    if port_of(plain) > PORT_MAX:
        raise ValueError(f"port of a URL must be at most {PORT_MAX}: {url}")
    return plain


def read_members(text: str) -> dict[str, list[str]]:
    """Peer URLs by name from `name=url,name=url`, each URL normalized; ValueError with etcd's words."""
    return {name: [_read_url(url) for url in urls] for name, urls in parse_members(text).items()}


def members_text(members: Mapping[str, list[str]]) -> str:
    """Format members as the value of `--initial-cluster`."""
    return ",".join(f"{name}={url}" for name, urls in members.items() for url in urls)


def is_encrypted(url: str) -> bool:
    """Whether the URL uses TLS."""
    return url.startswith(("https://", "unixs://"))


def are_twins(url: str, other: str) -> bool:
    """Whether the URLs name one address, with and without TLS. One client listener serves both."""
    address = url.partition("://")[2]
    is_same = address == other.partition("://")[2] and url.startswith("unix") == other.startswith("unix")
    return is_same and is_encrypted(url) != is_encrypted(other) and not address.endswith(":0")


def host_of(url: str) -> str:
    """The host of a URL that `read_urls` accepted, without the brackets of an IPv6 address."""
    host = url.partition("://")[2].rpartition(":")[0]
    return host.removeprefix("[").removesuffix("]")


def port_of(url: str) -> int:
    """The port of a URL that `read_urls` accepted; 0 when it is empty."""
    return int(url.rpartition(":")[2] or "0")
