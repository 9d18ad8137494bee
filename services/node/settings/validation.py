"""Check that settings make sense together, in etcd's order and with etcd's words."""

from __future__ import annotations

import ipaddress
import json
import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Final

from quorate.node.listen_sockets import EVERYWHERE
from quorate.node.logs import LEVELS, STREAMS
from quorate.node.settings import features, flags, roster
from quorate.node.settings.config import CIPHER_SUITES, Config
from quorate.node.settings.features import FEATURE_GATES, feature_states
from quorate.node.settings.go_values import duration_ns, duration_text

ELECTION_TIMEOUT_MS_MAX: Final = 50_000
WATCH_PROGRESS_MS_MIN: Final = 100
FULL_INTERVAL_MS_MIN: Final = 1000
REQUEST_BYTES_RECOMMENDED: Final = 10 * 1024 * 1024
QUOTA_BYTES_RECOMMENDED: Final = 8 * 1024**3
WITHOUT_EFFECT: Final = {  # attribute -> why changing it has no effect
    "snapshot_count": "the log is cut by what storage has made durable",
    "max_snapshots": "there is one database file and no snapshot files beside it",
    "max_wals": "log files are dropped as soon as nobody needs them",
    "backend_batch_interval": "rows are written as soon as there is time, within 50 ms",
    "backend_batch_limit": "rows are written in slices that delay nobody",
    "compaction_batch_limit": "rows are dropped in slices that delay nobody",
    "compaction_sleep_interval": "rows are dropped whenever there is nothing else to do",
    "backend_bbolt_freelist_type": "the database is SQLite",
    "socket_reuse_address": "it is always set",
    "downgrade_check_time": "a cluster cannot be downgraded",
    "discovery_fallback": "there is no v2 proxy to fall back to; a member that finds no cluster ends, as with exit",
    "v2_deprecation": "only --enable-v2 decides about the v2 API",
    "logger": "zap's JSON lines are the only ones",
}
DEPRECATED: Final = {  # attribute -> etcd's warning, which tools look for
    "max_snapshots": "is deprecated in 3.6 and will be decommissioned in 3.8.",
    "v2_deprecation": "is deprecated and scheduled for removal in v3.8. "
    "The default value is enforced, ignoring user input.",
}


class Invalid(Exception):
    """A setting that cannot be used, in etcd's words."""


def check(config: Config) -> None:
    """Raise Invalid for the first mistake in `config`."""
    for part in CHECKS:
        part(config)


def warnings(config: Config) -> list[str]:
    """Sentences about settings that work but are probably not intended."""
    found = []
    if config.max_request_bytes > REQUEST_BYTES_RECOMMENDED:
        found.append("exceeded recommended request limit")
    if config.quota_backend_bytes > QUOTA_BYTES_RECOMMENDED:
        found.append("quota exceeds the recommended maximum of 8 GiB")
    if config.hash_cost != config.bcrypt_cost:
        found.append("use default bcrypt cost instead of the invalid given cost")
    if config.name == "default":
        found.append("it is recommended to set the member name with --name")
    if config.backup_to and not config.backup_to.lower().startswith(("/", "s3://", "file://")):
        place = Path(config.backup_to).absolute()
        found.append(f"--backup-to is relative, so the backup is in {place} on this machine: write the whole path")
    return [*found, *_odd_texts(config), *_unreachable(config)]


_UNREPLACED: Final = re.compile(r"\$[({]\w+[)}]|\$[A-Za-z_]\w*|(?<![^/])~(?![^/])")
_MAY_HOLD_ANYTHING: Final = re.compile(r"password|user|token|json")


def _odd_texts(config: Config) -> list[str]:
    """Sentences about texts that are used unchanged, though another program should have replaced a part of them."""
    found = []
    for flag in flags.FLAGS.values():
        text = getattr(config, flag.attribute)
        if flag.kind != "str" or text == flag.default or _MAY_HOLD_ANYTHING.search(flag.name):
            continue
        if unreplaced := _UNREPLACED.search(text):
            found.append(f"--{flag.name} contains {unreplaced[0]}, which only a shell replaces: {text}")
        if text != text.strip():
            found.append(f'--{flag.name} begins or ends with a space: "{text}"')
        if " # " in text:
            found.append(f"--{flag.name} contains a comment, which belongs on a line of its own: {text}")
    return found


def _unreachable(config: Config) -> list[str]:
    """Sentences about advertised URLs that lead every reader to its own machine."""
    advertised = {
        "initial-advertise-peer-urls": config.initial_advertise_peer_urls,
        "advertise-client-urls": config.advertise_client_urls,
    }
    return [
        f"--{name} names {url}, which others cannot reach; write an address of this machine"
        for name, urls in advertised.items()
        for url in urls
        if not url.startswith("unix") and flags.host_of(url) in EVERYWHERE
    ]


def ignored_certificates(config: Config) -> list[tuple[str, str, str]]:
    """TLS settings that have no effect because the URL is plain: the log's sentence, the field's name, and the URL."""
    found = []
    for kind, urls, prefix in (
        ("peer", config.listen_peer_urls, "peer_"),
        ("client", [*config.listen_client_urls, *config.listen_client_http_urls], ""),
    ):
        named = [f"{prefix}{name}" for name in ("cert_file", "key_file", "trusted_ca_file", "client_cert_file")]
        flag = f"--{prefix.replace('_', '-')}client-cert-auth"
        for url in urls:
            if url.startswith(("https:", "unixs:")):
                continue
            if any(getattr(config, name) for name in named):
                sentence = "scheme is HTTP while key and cert files are present; ignoring key and cert files"
                found.append((sentence, f"{kind}-url", url))
            if getattr(config, f"{prefix}client_cert_auth"):
                sentence = f"scheme is HTTP while {flag} is enabled; ignoring client cert auth for this URL"
                found.append((sentence, f"{kind}-url", url))
    return found


def _logging(config: Config) -> None:
    if config.logger not in ("zap", "capnslog"):
        raise Invalid(f'unknown logger option "{config.logger}"{flags.instead("logger")}')
    if config.log_format not in ("json", "console"):
        raise Invalid(f"unknown log format: {config.log_format}{flags.instead('log-format')}")
    if config.log_level not in LEVELS:
        raise Invalid(f'unrecognized level: "{config.log_level}"{flags.instead("log-level")}')
    if config.enable_log_rotation:
        if sum(output not in STREAMS for output in config.log_outputs) != 1:
            raise Invalid("--log-outputs requires a single file path when --log-rotate-config-json is defined")
        _rotation(config.log_rotation_config_json)


def _rotation(text: str) -> None:
    try:
        settings = json.loads(text)
    except ValueError as error:
        raise Invalid(f"improperly formatted log rotation config: {error}") from None
    if not isinstance(settings, dict):
        raise Invalid("improperly formatted log rotation config: it has to be an object with maxsize and so on")
    for names, kind, wanted in (
        (("maxsize", "maxage", "maxbackups"), int, "a whole number"),
        (("localtime", "compress"), bool, "true or false"),
    ):
        for name in names:
            value = settings.get(name, kind())
            if type(value) is not kind or value < 0:
                raise Invalid(f"improperly formatted log rotation config: {name} has to be {wanted}")


def _binding(config: Config) -> None:
    for url in [*config.listen_peer_urls, *config.listen_client_urls, *config.listen_metrics_urls]:
        host = flags.host_of(url)
        if url.startswith("unix") or host.lower() == "localhost":
            continue
        try:
            ipaddress.ip_address(host.partition("%")[0] or "0.0.0.0")  # noqa: S104 - an empty host binds everywhere
        except ValueError:
            cure = "write an address of this machine, or 0.0.0.0 for all of them"
            raise Invalid(f"expected IP in URL for binding ({url}); {cure}") from None
    for url in set(config.listen_client_urls) & set(config.listen_client_http_urls):
        raise Invalid(f"cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {url}")


def _one_listener_a_port(config: Config) -> None:
    """Check that no two flags listen on one port. The second would report it as used by another program."""
    taken: list[tuple[str, str]] = []
    for name, url in config.listen_urls:
        for other, flag in taken:
            is_shared = flag == name and "client" in name and flags.are_twins(url, other)
            if not is_shared and (covers(other, url) or covers(url, other)):
                raise Invalid(f"cannot listen on {url} ({name}): {other} ({flag}) has the same port")
        taken.append((url, name))


def covers(wide: str, url: str) -> bool:
    """Whether a listener on `wide` also covers the port of `url`."""
    if wide.startswith("unix") or url.startswith("unix") or not flags.port_of(url):
        return False
    if flags.port_of(wide) != flags.port_of(url):
        return False
    return flags.host_of(wide) in (*EVERYWHERE, flags.host_of(url))


def _advertising(config: Config) -> None:
    advertised = {
        "--initial-advertise-peer-urls": config.initial_advertise_peer_urls,
        "--advertise-client-urls": config.advertise_client_urls,
    }
    for name, urls in advertised.items():
        for url in urls:
            if not url.startswith("unix") and not flags.host_of(url):
                text = ",".join(urls)
                raise Invalid(f'{name} "{text}" must be "host:port" (unexpected empty host ({url}))')


def _bootstrap(config: Config) -> None:
    ways = [config.initial_cluster, config.discovery, config.discovery_endpoints, config.discovery_srv]
    if sum(bool(way) for way in ways) > 1:
        names = '"initial-cluster", "discovery", "discovery-endpoints" or "discovery-srv"'
        raise Invalid(f"multiple discovery or bootstrap flags are set. Choose one of {names}")
    if config.join and (any(ways[1:]) or config.force_new_cluster):
        raise Invalid("--join cannot be combined with discovery or --force-new-cluster: drop one of them")
    if config.replace and not config.join:
        raise Invalid("--replace needs --join with the client URL of a running member")
    if config.discovery_fallback not in ("exit", "proxy"):
        raise Invalid(f'invalid value "{config.discovery_fallback}" for discovery-fallback: it has to be exit')
    if config.initial_cluster_state not in ("new", "existing"):
        raise Invalid(
            f'unexpected clusterState "{config.initial_cluster_state}"{flags.instead("initial-cluster-state")}'
        )
    if bool(config.discovery_token) != bool(config.discovery_endpoints):
        raise Invalid("both --discovery-endpoints and --discovery-token must be set")
    try:
        flags.read_members(config.initial_cluster)
    except ValueError as error:
        raise Invalid(f"error setting up initial cluster: {error}") from None


def _one_member_a_name(config: Config) -> None:
    """Check that this member's name stands for no other member, or a joining member would find nobody to contact."""
    listed = config.initial_members.get(config.name, [])
    if config.initial_cluster_state == "existing" and len(listed) > max(1, len(config.initial_advertise_peer_urls)):
        raise Invalid(
            f'--initial-cluster gives the name "{config.name}" to {" and ".join(listed)}: '
            "each member needs a name of its own"
        )


def _timing(config: Config) -> None:
    heartbeat, election = config.heartbeat_interval, config.election_timeout
    if heartbeat <= 0:
        raise Invalid(f"--heartbeat-interval must be >0 (set to {heartbeat}ms)")
    if election <= 0:
        raise Invalid(f"--election-timeout must be >0 (set to {election}ms)")
    if 5 * heartbeat > election:
        raise Invalid(
            f"--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
        )
    if election > ELECTION_TIMEOUT_MS_MAX:
        limit = ELECTION_TIMEOUT_MS_MAX
        raise Invalid(f"--election-timeout[{election}ms] is too long, and should be set less than {limit}ms")


def _advertised_clients(config: Config) -> None:
    if config.listen_client_urls and not config.advertise_client_urls:
        raise Invalid("--advertise-client-urls is required when --listen-client-urls is set explicitly")


def _compaction(config: Config) -> None:
    mode, retention = config.auto_compaction_mode, config.auto_compaction_retention
    if not mode:
        raise Invalid("undefined auto-compaction-mode")
    if mode not in ("periodic", "revision"):
        raise Invalid(f'unknown auto-compaction-mode "{mode}"{flags.instead("auto-compaction-mode")}')
    try:
        is_number = re.fullmatch(r"[+-]?\d+", retention) or mode == "revision"
        if (int(retention) if is_number else duration_ns(retention)) < 0:
            raise ValueError
    except ValueError:
        wanted = "revisions" if mode == "revision" else "hours, or a duration such as 30m"
        cure = f"--auto-compaction-retention is a number of {wanted}"
        raise Invalid(f"error parsing CompactionRetention: {retention}; {cure}") from None
    if config.feature_enabled("CompactHashCheck") and config.compact_hash_check_time <= 0:
        raise Invalid("--compact-hash-check-time must be >0 (set to 0s)")


def _tls(config: Config) -> None:
    order = ["", "TLS1.2", "TLS1.3"]
    lowest, highest = config.tls_min_version, config.tls_max_version
    for version in (lowest, highest):
        if version not in order:
            raise Invalid(f'unexpected TLS version "{version}", must be one of: TLS1.2, TLS1.3')
    if highest and order.index(lowest) > order.index(highest):
        raise Invalid(f"min version ({lowest}) is greater than max version ({highest})")
    if config.cipher_suites and lowest == "TLS1.3":
        raise Invalid("cipher suites cannot be configured when only TLS1.3 is enabled")
    unknown = [suite for suite in config.cipher_suites if suite not in CIPHER_SUITES]
    if unknown:
        raise Invalid(f'unexpected TLS cipher suite "{unknown[0]}"')
    if config.peer_cert_allowed_cn and config.peer_cert_allowed_hostname:
        raise Invalid("AllowedCNs and AllowedHostnames are mutually exclusive")
    if config.auto_tls or (config.cert_file and config.key_file):
        return
    for url in [*config.listen_client_urls, *config.listen_client_http_urls]:
        if flags.is_encrypted(url):
            needed = "TLS key/cert (--cert-file, --key-file) must be provided"
            raise Invalid(f"{needed} for client url {url} with HTTPS scheme")
    if any(flags.is_encrypted(url) for url in config.listen_metrics_urls):
        raise Invalid("client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url")


def _features(config: Config) -> None:
    try:
        feature_states(config.feature_gates)
    except ValueError as error:
        raise Invalid(str(error)) from None


def _watching(config: Config) -> None:
    if config.watch_progress_notify_interval < WATCH_PROGRESS_MS_MIN:
        limit = duration_text(WATCH_PROGRESS_MS_MIN)
        raise Invalid(f"--watch-progress-notify-interval must be at least {limit}")


def _words(config: Config) -> None:
    if config.metrics not in ("basic", "extensive"):
        raise Invalid(f'unknown metrics level "{config.metrics}"{flags.instead("metrics")}')
    if config.backend_bbolt_freelist_type not in ("map", "array"):
        cure = flags.instead("backend-bbolt-freelist-type")
        raise Invalid(f'unknown freelist type "{config.backend_bbolt_freelist_type}"{cure}')


def _browsers(config: Config) -> None:
    if config.console not in ("on", "read-only", "off"):
        raise Invalid(f'--console has to be "on", "read-only" or "off", not "{config.console}"')


def _backup(config: Config) -> None:
    if not config.backup_to:
        for name in ("backup_key_file", "restore_from_backup"):
            if getattr(config, name):
                raise Invalid(f"--{flags.NAMES[name]} needs --backup-to")
        return
    from quorate.node.backups import address_of

    try:
        address = address_of(config.backup_to)
    except ValueError as error:
        raise Invalid(f"--backup-to: {error}") from None
    if isinstance(address, Path) and Path(os.path.realpath(address)).is_relative_to(os.path.realpath(config.data_dir)):
        raise Invalid("--backup-to lies in the data directory and would be lost with it: name a place on another disk")
    if config.backup_full_interval < FULL_INTERVAL_MS_MIN:
        raise Invalid("--backup-full-interval has to be at least 1s")
    if not 100 <= config.backup_interval <= 3_600_000:
        raise Invalid("--backup-interval has to be between 100ms and 1h")
    for name in ("backup_retention", "backup_verify_interval"):
        if getattr(config, name) < 0:
            raise Invalid(f"--{flags.NAMES[name]} cannot be negative")


def _roster(config: Config) -> None:
    if sentence := roster.mistake(config):
        raise Invalid(sentence)


CHECKS: Final[tuple[Callable[[Config], None], ...]] = (
    _logging,
    _binding,
    _one_listener_a_port,
    _advertising,
    _bootstrap,
    _one_member_a_name,
    _timing,
    _advertised_clients,
    _features,
    _compaction,
    _tls,
    _watching,
    _words,
    _browsers,
    _backup,
    _roster,
)


def ignored_settings(config: Config) -> list[str]:
    """A sentence for each setting that was changed but has no effect."""
    changed = [name for name in WITHOUT_EFFECT if getattr(config, name) != flags.FLAGS[flags.NAMES[name]].default]
    found = [f"--{flags.NAMES[name]} {DEPRECATED[name]}" for name in changed if name in DEPRECATED]
    found += [f"--{flags.NAMES[name]} has no effect: {WITHOUT_EFFECT[name]}" for name in changed]
    states = features.feature_states(config.feature_gates)
    return found + [
        f"--feature-gates={gate}={str(states[gate]).lower()} has no effect: {reason}"
        for gate, reason in features.WITHOUT_EFFECT.items()
        if states[gate] != FEATURE_GATES[gate]
    ]
