# ruff: noqa: RUF009 - flag() makes a field of its own at each call
"""Every setting of a node with its default and unit, in one frozen dataclass. Names follow etcd's flags.

The launcher fills it from flags, environment or file (`sources.py`) and renders it as JSON; the four services read
that JSON with `load`. A flag `--max-txn-ops` is the attribute `max_txn_ops`. Durations are whole milliseconds unless
the comment on the attribute says otherwise. The class that defines an attribute gives its heading in `quorate --help`.

Input of the operator is checked once, by the launcher (`flags.py`, `sources.py`, `validation.py`). The services trust
the rendered file: a library that checks it again would cost each of them 10 MiB and a tenth of a second.
"""

from __future__ import annotations

import ipaddress
import json
import os
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Annotated, Any, Final
from urllib.parse import urlsplit

from quorate.node import text_files
from quorate.node.places import CONFIG_VARIABLE, RUN_NAME
from quorate.node.settings.features import feature_states

DEFAULT_PEER_URL: Final = "http://localhost:2380"
DEFAULT_CLIENT_URL: Final = "http://localhost:2379"
HASH_COST_DEFAULT: Final = 10
HASH_COSTS: Final = range(4, 32)  # that bcrypt accepts
QUOTA_BYTES_DEFAULT: Final = 2 * 1024**3
COMPACTION_BATCH_LIMIT_DEFAULT: Final = 1000
COMPACTION_SLEEP_MS_DEFAULT: Final = 10

SLOW_REQUEST_MS_DEFAULT: Final = 300

DURATION: Final = "duration"  # on the command line a Go duration such as 1h2m3.5s, here whole milliseconds
URLS: Final = "urls"  # comma separated, each a scheme://host:port
WORDS: Final = "words"  # comma separated

MILLISECONDS: Final = "milliseconds"  # a number on the command line, or a duration

TEXT: Final = "text"  # metadata key of a field's help sentence
FLAG: Final = "flag"  # metadata key of the name of its flag
# TLS 1.2 suites: the names of etcd's flag (IANA, as Go spells them) and OpenSSL's names.
CIPHER_SUITES: Final = {
    "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256": "AES128-SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256": "ECDHE-ECDSA-AES128-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256": "ECDHE-RSA-AES128-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
    # TLS 1.3 suites cannot be configured. Their names are accepted, as in etcd.
    "TLS_AES_128_GCM_SHA256": "",
    "TLS_AES_256_GCM_SHA384": "",
    "TLS_CHACHA20_POLY1305_SHA256": "",
}


@dataclass(frozen=True)
class Bounds:
    """The least and the greatest value of a number; None for no limit."""

    lowest: int
    highest: int | None = None


Duration = Annotated[int, DURATION]
Milliseconds = Annotated[int, MILLISECONDS]
Urls = Annotated[list[str], URLS]
Words = Annotated[list[str], WORDS]
Count = Annotated[int, Bounds(0)]


def flag(default: Any, text: str, name: str = "") -> Any:
    """Define a setting: its default, its sentence in `--help`, and the name of its flag if that differs from the
    attribute.
    """
    metadata = {TEXT: text, FLAG: name}
    if isinstance(default, list):
        return field(default_factory=default.copy, metadata=metadata)
    return field(default=default, metadata=metadata)


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Member:
    """This member: its name, its files, its addresses and its limits."""

    name: str = flag("default", "Name of this member.")
    data_dir: str = flag("", "Directory of the data; default <name>.etcd in the working directory.")
    wal_dir: str = flag("", "Directory of the write-ahead log when it is not to be inside the data directory.")
    snapshot_count: Count = flag(10_000, "Applied entries between two snapshots on disk.")
    snapshot_catchup_entries: Count = flag(5000, "Log entries kept behind a snapshot for slow followers.")
    heartbeat_interval: Milliseconds = flag(100, "Milliseconds between two heartbeats.")
    election_timeout: Milliseconds = flag(1000, "Milliseconds without a leader before an election.")
    initial_election_tick_advance: bool = flag(True, "Shorten the first election timeout after the start.")
    listen_peer_urls: Urls = flag([DEFAULT_PEER_URL], "URLs to listen on for other members.")
    listen_client_urls: Urls = flag([DEFAULT_CLIENT_URL], "URLs to listen on for clients, gRPC and HTTP.")
    listen_client_http_urls: Urls = flag([], "URLs for HTTP clients only; listen-client-urls then serve gRPC only.")
    max_snapshots: Count = flag(5, "Snapshot files to keep, 0 for all.")
    max_wals: Count = flag(5, "Log files to keep, 0 for all.")
    quota_backend_bytes: int = flag(0, "Size at which writes are refused: 0 is 2 GiB, negative is no limit.")
    backend_bbolt_freelist_type: str = flag("map", "Freelist of etcd's own backend.")
    backend_batch_interval: Duration = flag(0, "Longest time before a commit of etcd's own backend.")
    backend_batch_limit: int = flag(0, "Most operations in a commit of etcd's own backend.")
    max_txn_ops: Count = flag(128, "Most operations in one transaction.")
    max_request_bytes: Count = flag(1_572_864, "Largest request a client may send, in bytes.")
    max_concurrent_streams: Annotated[int, Bounds(0, 2**32 - 1)] = flag(
        2**32 - 1, "Streams a client may have open on one connection."
    )
    grpc_keepalive_min_time: Duration = flag(5_000, "Shortest time between two pings of a client.")
    grpc_keepalive_interval: Duration = flag(7_200_000, "Silence after which a client connection is probed; 0: never.")
    grpc_keepalive_timeout: Duration = flag(20_000, "Time for the answer to a probe before the connection is closed.")
    socket_reuse_port: bool = flag(False, "Set SO_REUSEPORT on listeners.")
    socket_reuse_address: bool = flag(False, "Set SO_REUSEADDR on listeners.")
    enable_grpc_gateway: bool = flag(True, "Serve the JSON gateway on the client port.")
    raft_read_timeout: Duration = flag(5_000, "Read timeout of a connection between members, at least 5s.")
    raft_write_timeout: Duration = flag(5_000, "Write timeout of a connection between members, at least 5s.")
    feature_gates: str = flag("", "Experimental features as Name=true,Name=false.")
    memory_mlock: bool = flag(False, "Keep the memory of the process from being swapped out.")
    max_learners: Count = flag(1, "Most learner members in the cluster.")
    bootstrap_defrag_threshold_megabytes: Count = flag(0, "Defragment at start when so much is to be freed; 0: never.")
    warning_apply_duration: Duration = flag(100, "An apply that takes longer is logged as slow.")
    warning_unary_request_duration: Duration = flag(
        SLOW_REQUEST_MS_DEFAULT,
        "A request that takes longer is logged as slow, when another limit than the default is given.",
    )
    watch_progress_notify_interval: Duration = flag(600_000, "Time between progress notifications of an idle watch.")
    downgrade_check_time: Duration = flag(5_000, "Time between two checks of the downgrade state.")


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Clustering:
    """The cluster this member founds or joins."""

    initial_advertise_peer_urls: Urls = flag([DEFAULT_PEER_URL], "Peer URLs to tell the other members.")
    advertise_client_urls: Urls = flag([DEFAULT_CLIENT_URL], "Client URLs to tell clients and other members.")
    initial_cluster: str = flag("", "All members as name=url,name=url; default is this member alone.")
    initial_cluster_state: str = flag("new", "'new' to found the cluster, 'existing' to join it.")
    initial_cluster_token: str = flag("etcd-cluster", "Word that keeps two clusters with equal URLs apart.")
    strict_reconfig_check: bool = flag(True, "Refuse membership changes that would lose the quorum.")
    pre_vote: bool = flag(True, "Ask for votes before raising the term.")
    force_new_cluster: bool = flag(False, "Start a new one-member cluster from this member's data.")
    discovery: str = flag("", "URL of a v2 discovery service.")
    discovery_proxy: str = flag("", "HTTP proxy for the discovery service.")
    discovery_fallback: str = flag("exit", "What to do when discovery fails.")
    discovery_srv: str = flag("", "DNS domain to find the members in.")
    discovery_srv_name: str = flag("", "Suffix of the DNS SRV name.")
    discovery_token: str = flag("", "Token of the v3 discovery.")
    discovery_endpoints: Words = flag([], "Endpoints of the v3 discovery.")
    discovery_dial_timeout: Duration = flag(2_000, "Dial timeout of the v3 discovery.")
    discovery_request_timeout: Duration = flag(5_000, "Request timeout of the v3 discovery.")
    discovery_keepalive_time: Duration = flag(2_000, "Keepalive time of the v3 discovery.")
    discovery_keepalive_timeout: Duration = flag(6_000, "Keepalive timeout of the v3 discovery.")
    discovery_insecure_transport: bool = flag(True, "Use the v3 discovery without TLS.")
    discovery_insecure_skip_tls_verify: bool = flag(False, "Do not verify the v3 discovery's certificate.")
    discovery_cert: str = flag("", "Client certificate for the v3 discovery.")
    discovery_key: str = flag("", "Key of that certificate.")
    discovery_cacert: str = flag("", "CA of the v3 discovery.")
    discovery_user: str = flag("", "User of the v3 discovery, as name or name:password.")
    discovery_password: str = flag("", "Password of that user.")


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Security:
    """TLS towards clients and towards members, and who may ask."""

    cert_file: str = flag("", "Certificate shown to clients.")
    key_file: str = flag("", "Key of that certificate.")
    client_cert_file: str = flag("", "Certificate shown when this member is a client; default cert-file.")
    client_key_file: str = flag("", "Key of that certificate.")
    client_cert_auth: bool = flag(False, "Demand a client certificate.")
    client_crl_file: str = flag("", "Revoked client certificates.")
    client_cert_allowed_hostname: Words = flag([], "Host names a client certificate may be for.")
    trusted_ca_file: str = flag("", "CA that client certificates are verified with.")
    auto_tls: bool = flag(False, "Serve clients with a certificate made at the start.")
    peer_cert_file: str = flag("", "Certificate shown to members.")
    peer_key_file: str = flag("", "Key of that certificate.")
    peer_client_cert_file: str = flag("", "Certificate shown when dialling members; default peer-cert-file.")
    peer_client_key_file: str = flag("", "Key of that certificate.")
    peer_client_cert_auth: bool = flag(False, "Demand a certificate of members that connect.")
    peer_crl_file: str = flag("", "Revoked member certificates.")
    peer_trusted_ca_file: str = flag("", "CA that member certificates are verified with.")
    peer_cert_allowed_cn: Words = flag([], "Common names a member certificate may have.")
    peer_cert_allowed_hostname: Words = flag([], "Host names a member certificate may be for.")
    peer_auto_tls: bool = flag(False, "Talk to members with a certificate made at the start.")
    peer_skip_client_san_verification: bool = flag(False, "Do not compare a member's address with its certificate.")
    self_signed_cert_validity: Count = flag(1, "Years a certificate made at the start is valid.")  # years
    cipher_suites: Words = flag([], "TLS cipher suites by their IANA names; default: the library's choice.")
    tls_min_version: str = flag("TLS1.2", "Lowest TLS version, TLS1.2 or TLS1.3.")
    tls_max_version: str = flag("", "Highest TLS version, TLS1.2 or TLS1.3.")
    cors: Words = flag(["*"], "Origins allowed for cross-origin requests.")
    host_whitelist: Words = flag(["*"], "Host names accepted from HTTP clients on an insecure port.")


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Auth:
    """Tokens and passwords."""

    auth_token: str = flag("simple", "Kind of token: simple, or jwt with its options.")
    auth_token_ttl: int = flag(300, "Seconds a simple token lives.")  # seconds
    bcrypt_cost: int = flag(HASH_COST_DEFAULT, "Cost of a password hash, 4 to 31.")


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Compaction:
    """Dropping history, and checking that members agree."""

    auto_compaction_mode: str = flag("periodic", "'periodic' keeps a time, 'revision' keeps a number of revisions.")
    auto_compaction_retention: str = flag("0", "What to keep: hours, a duration or revisions; 0 turns it off.")
    compaction_batch_limit: int = flag(COMPACTION_BATCH_LIMIT_DEFAULT, "Revisions dropped in one step.")
    compaction_sleep_interval: Duration = flag(COMPACTION_SLEEP_MS_DEFAULT, "Pause between two steps.")
    corrupt_check_time: Duration = flag(0, "Time between two comparisons of the members' data; 0: never.")
    compact_hash_check_time: Duration = flag(60_000, "Time between two comparisons of compaction hashes.")


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Logging:
    """Destination and form of log lines."""

    logger: str = flag("zap", "Kind of logger; zap, etcd's JSON lines, is the only one.")
    log_outputs: Words = flag(["default"], "default, stderr, stdout, systemd/journal or file paths.")
    log_level: str = flag("info", "Least level written: debug, info, warn, error, dpanic, panic or fatal.")
    log_format: str = flag("json", "json or console.")
    enable_log_rotation: bool = flag(False, "Rotate the one file of log-outputs.")
    log_rotation_config_json: str = flag(
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
        "How to rotate: megabytes, days, number of old files.",
    )


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Monitoring:
    """Metrics, profiling and tracing."""

    metrics: str = flag("basic", "basic, or extensive for latency histograms.")
    listen_metrics_urls: Urls = flag([], "Further URLs for /metrics and the health pages.")
    enable_pprof: bool = flag(False, "Serve profiles below /debug/pprof/.")
    enable_distributed_tracing: bool = flag(False, "Send traces with OpenTelemetry.")
    distributed_tracing_address: str = flag("localhost:4317", "Address of the trace collector.")
    distributed_tracing_service_name: str = flag("etcd", "Name of this service in traces.")
    distributed_tracing_instance_id: str = flag("", "Name of this instance in traces.")
    distributed_tracing_sampling_rate: Count = flag(0, "Traces per million requests.")


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Unsafe:
    """For tests and rescue only."""

    unsafe_no_fsync: bool = flag(False, "Do not wait for the disk. Data is lost when the machine stops.")


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Compatibility:
    """Accepted for etcd's sake."""

    v2_deprecation: str = flag("write-only", "Phase of the v2 store's removal.")
    enable_v2: bool = flag(False, "Serve the v2 API.")
    v2v3_prefix: str = flag(
        "", "Keep the keys of the v2 API among those of the v3 API, below this prefix.", "experimental-enable-v2v3"
    )


@dataclass(frozen=True, kw_only=True, init=False, repr=False, eq=False)
class Quorate:
    """Quorate's own; etcd has no such flag."""

    run_dir: str = flag("", "Directory of the local sockets; default a short path derived from the data directory.")
    api_workers: Annotated[int, Bounds(1, 64)] = flag(1, "API processes that share the client port.")
    wait_cluster_ready_timeout: Duration = flag(
        0, "Serve gRPC after this time even if the member has not joined its cluster; 0: wait without a limit."
    )
    record_changes: bool = flag(False, "Record the user and the time of each change. Set it on all members.")
    fair_shares: bool = flag(True, "Delay the calls of a client that floods, so that other clients do not wait.")
    console: str = flag("on", "What browsers may do at /console/: 'on', 'read-only', or 'off' for no console.")
    join: Words = flag([], "Client URLs of a running cluster; a member without data adds itself to it.")
    replace: str = flag("", "Name or id of a lost member, which --join removes first.")
    roster: Words = flag([], "Peer URLs, or one with {n}, of members that found, join and leave by themselves.")
    roster_size: str = flag("", "File with the wanted number of members, or URL of a StatefulSet's scale.")
    root_password_file: str = flag("", "File with root's password; authentication is turned on with it.")
    backup_to: str = flag("", "Directory or s3://bucket/prefix that gets full backups and all changes between them.")
    backup_key_file: str = flag("", "File of age-keygen; the backup is encrypted with its first key.")
    backup_interval: Duration = flag(2000, "Time between two shipments of changes; a longer one saves requests.")
    backup_full_interval: Duration = flag(86_400_000, "Longest time between two full backups.")
    backup_retention: Duration = flag(604_800_000, "Every moment of this time can be restored.")
    backup_keep: Annotated[int, Bounds(1)] = flag(2, "Full backups that are kept whatever their age.")
    backup_verify_interval: Duration = flag(86_400_000, "Time between two trial restores of the backup; 0: never.")
    restore_from_backup: bool = flag(False, "Restore the newest state from --backup-to if no member has data.")
    restore_at: str = flag("", "Time that --restore-from-backup restores instead of the newest state; needs --roster.")


@dataclass(frozen=True, kw_only=True)
class Config(Quorate, Compatibility, Unsafe, Monitoring, Logging, Compaction, Auth, Security, Clustering, Member):
    """One node's settings, immutable. `data_dir`, `wal_dir` and `run_dir` are absolute once it exists."""

    @property
    def has_discovery(self) -> bool:
        return bool(self.discovery or self.discovery_endpoints or self.discovery_srv)

    def __post_init__(self) -> None:
        data_dir = Path(self.data_dir or f"{self.name}.etcd").absolute()
        object.__setattr__(self, "data_dir", str(data_dir))
        if self.wal_dir:
            object.__setattr__(self, "wal_dir", str(Path(self.wal_dir).absolute()))
        object.__setattr__(self, "run_dir", str(Path(self.run_dir or default_run_dir(data_dir)).absolute()))

    @property
    def listen_urls(self) -> list[tuple[str, str]]:
        """Each URL on which the node listens, after the flag that names it."""
        by_flag = {
            "--listen-client-urls": self.listen_client_urls,
            "--listen-peer-urls": self.listen_peer_urls,
            "--listen-client-http-urls": self.listen_client_http_urls,
            "--listen-metrics-urls": self.listen_metrics_urls,
        }
        return [(flag, url) for flag, urls in by_flag.items() for url in urls]

    @property
    def member_path(self) -> Path:
        return Path(self.data_dir) / "member"

    @property
    def database_path(self) -> Path:
        """The SQLite database, where etcd keeps its own."""
        return self.member_path / "snap" / "db"

    @property
    def wal_path(self) -> Path:
        """Directory of the write-ahead log."""
        return Path(self.wal_dir) if self.wal_dir else self.member_path / "wal"

    @property
    def run_path(self) -> Path:
        """Directory of the local sockets, mode 0700."""
        return Path(self.run_dir)

    @property
    def hash_cost(self) -> int:
        """Cost of a password hash. As in etcd, the default replaces a cost that bcrypt does not accept."""
        return self.bcrypt_cost if self.bcrypt_cost in HASH_COSTS else HASH_COST_DEFAULT

    @property
    def logs_slow_requests(self) -> bool:
        """Whether slow requests are logged one by one. Only if a limit was given, because measuring adds a cost to
        every call.
        """
        return self.warning_unary_request_duration != SLOW_REQUEST_MS_DEFAULT

    @property
    def quota_bytes(self) -> int | None:
        """Size of the store above which writes are refused; None if there is no limit."""
        if self.quota_backend_bytes < 0:
            return None
        return self.quota_backend_bytes or QUOTA_BYTES_DEFAULT

    @property
    def initial_members(self) -> dict[str, list[str]]:
        """Peer URLs by member name, from initial-cluster; only this member if that is empty."""
        if not self.initial_cluster:
            return {self.name: list(self.initial_advertise_peer_urls)}
        return parse_members(self.initial_cluster)

    @property
    def member_local_host(self) -> str:
        """The source address of connections to members. With SetMemberLocalAddr this is the first address among the
        advertised peer URLs that others can reach, else empty.
        """
        if not self.feature_enabled("SetMemberLocalAddr"):
            return ""
        hosts = (urlsplit(url).hostname or "" for url in self.initial_advertise_peer_urls)
        return next(filter(_is_reachable, hosts), "")

    def feature_enabled(self, name: str) -> bool:
        """Whether a feature gate is on. A gate that is not set has etcd 3.6's default."""
        return feature_states(self.feature_gates)[name]


def _is_reachable(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return False
    return not (address.is_loopback or address.is_unspecified)


def parse_members(text: str) -> dict[str, list[str]]:
    """Peer URLs by name from `name=url,name=url`, where a name may repeat; ValueError if malformed."""
    members: dict[str, list[str]] = {}
    for pair in filter(None, (part.strip() for part in text.split(","))):
        name, _, url = (part.strip() for part in pair.partition("="))
        if not name or "://" in name:
            raise ValueError(f'no name given for "{pair}"; write NAME=URL')
        if not url:
            raise ValueError(f'empty URL given for "{name}"')
        members.setdefault(name, []).append(url)
    return members


def default_run_dir(data_dir: Path) -> Path:
    """A directory for sockets: its path is short, private to the user, and always the same for one data directory.

    A socket path may have 107 bytes, so sockets cannot stand below a data directory of any length. They are put there
    only if no other directory can be written, as in a container with a read-only root file system.
    """
    import tempfile  # for the launcher only: the services know their directory

    runtime = os.environ.get("XDG_RUNTIME_DIR", "")
    if runtime and runtime != f"/run/user/{os.getuid()}" and os.access(runtime, os.W_OK):
        base = Path(runtime)
    elif has_temporary_directory():  # not /run/user/UID: logind empties it at logout, and nodes keep running
        base = Path(tempfile.gettempdir())
    else:
        return data_dir / RUN_NAME
    import hashlib  # loads OpenSSL, which most services do not need

    digest = hashlib.sha256(os.fsencode(os.path.realpath(data_dir))).hexdigest()[:12]
    return base / run_name(digest)


def run_name(digest: str) -> str:
    """The name of a run directory that the node chooses; `digest` has 12 hexadecimal digits."""
    return f"quorate-{os.getuid()}-{digest}"


def has_temporary_directory() -> bool:
    """Whether this process can write to TMPDIR or to one of the system's directories for temporary files."""
    import tempfile

    try:
        tempfile.gettempdir()
    except FileNotFoundError:
        return False
    return True


def render(config: Config, path: Path) -> None:
    """Write `config` to the file that `load` reads. Only this user can read it. The file is replaced atomically."""
    text_files.replace(path, json.dumps(asdict(config), indent=1), mode=0o600)


def load(path: Path | None = None) -> Config:
    """Load the rendered settings of this node, from `path` or from the file named in the environment."""
    source = path or Path(os.environ[CONFIG_VARIABLE])
    return Config(**json.loads(source.read_bytes()))
