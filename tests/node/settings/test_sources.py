"""The command line wins over the environment, and a configuration file replaces both."""

import inspect
import json
from pathlib import Path

import pytest

from quorate.node.settings import sources, validation
from quorate.node.settings.collected import CollectedSettings
from quorate.node.settings.config import Config, Quorate
from quorate.node.settings.flags import FLAGS, NAMES, parse_arguments
from quorate.node.settings.sources import CONFLICT, Conflict
from quorate.node.settings.validation import Invalid

LOCAL = "http://127.0.0.1:%d"
PAIR = "a=http://127.0.0.1:1,b=http://127.0.0.1:2"


def gather(*arguments: str, **environment: str) -> CollectedSettings:
    return sources.gather(parse_arguments(list(arguments)), environment)


def file_flag(directory: Path, content: str | bytes) -> str:
    """Write a configuration file. Returns the flag that names it."""
    path = directory / "etcd.conf.yml"
    path.write_bytes(content.encode() if isinstance(content, str) else content)
    return f"--config-file={path}"


def from_file(directory: Path, content: str | bytes) -> Config:
    return gather(file_flag(directory, content)).config()


def messages(found: CollectedSettings, level: str) -> list[str]:
    return [note.message for note in found.notes if note.level == level]


def test_environment_fills_what_the_command_line_leaves_out() -> None:
    config = gather("--name=a", ETCD_MAX_TXN_OPS="5", ETCD_PRE_VOTE="false").config()
    assert (config.name, config.max_txn_ops, config.pre_vote) == ("a", 5, False)


def test_used_variable_is_noted() -> None:
    note = gather(ETCD_NAME="a").notes[0]
    assert note.message == "recognized and used environment variable"
    assert note.fields == {"variable-name": "ETCD_NAME", "variable-value": "a"}


@pytest.mark.parametrize("value", ["b", "a"])
def test_variable_for_a_flag_that_is_given_is_fatal(value: str) -> None:
    with pytest.raises(Conflict) as caught:
        gather("--name=a", ETCD_NAME=value)
    assert (str(caught.value), caught.value.variable) == (CONFLICT, "ETCD_NAME")


def test_unknown_variable_is_noted() -> None:
    found = gather(ETCD_SERVICE_HOST="10.0.0.1", ETCD_UNSUPPORTED_ARCH="x", PATH="/bin")
    assert messages(found, "warn") == ["unrecognized environment variable"]
    assert found.notes[0].fields == {"environment-variable": "ETCD_SERVICE_HOST=10.0.0.1"}


def test_a_secret_of_an_unknown_variable_is_not_noted() -> None:
    (note,) = gather(ETCD_ROOT_PASSWORD="battery-staple").notes
    assert note.fields == {"environment-variable": "ETCD_ROOT_PASSWORD=***"}


def test_etcd_version_in_the_environment_is_ignored_with_a_warning() -> None:
    assert messages(gather(ETCD_VERSION="v3.4"), "warn") == ["cannot set special environment variable"]


def test_wrong_value_in_the_environment_names_the_variable() -> None:
    with pytest.raises(Invalid) as caught:
        gather(ETCD_MAX_TXN_OPS="x")
    assert str(caught.value) == 'invalid value "x" for ETCD_MAX_TXN_OPS: parse error; it has to be a whole number'


def test_explicit_client_urls_without_advertised_ones_leave_none() -> None:
    assert gather("--listen-client-urls=http://127.0.0.1:1").config().advertise_client_urls == []


def test_experimental_name_fills_the_new_setting_with_a_warning() -> None:
    found = gather("--experimental-max-learners=3", "--experimental-initial-corrupt-check")
    assert found.config().max_learners == 3
    assert found.config().feature_enabled("InitialCorruptCheck")
    assert len(messages(found, "warn")) == 2


def test_old_and_new_name_together_are_refused() -> None:
    with pytest.raises(Invalid, match="both --experimental-max-learners and --max-learners flags are set"):
        gather("--experimental-max-learners=3", "--max-learners=3")
    with pytest.raises(Invalid, match="cannot specify both flags"):
        gather("--experimental-initial-corrupt-check", "--feature-gates=InitialCorruptCheck=true")


def test_short_peer_timeouts_are_raised_to_five_seconds() -> None:
    found = gather("--raft-read-timeout=1s")
    assert found.config().raft_read_timeout == 5000
    assert messages(found, "info") == ["raft-read-timeout increased to minimum value: 5s"]


def test_member_that_listens_everywhere_advertises_the_default_route(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sources, "default_route_address", lambda: "10.1.2.3")
    config = gather("--listen-peer-urls=http://0.0.0.0:2390").config()
    assert config.initial_advertise_peer_urls == ["http://10.1.2.3:2390"]
    assert config.initial_members == {"default": ["http://10.1.2.3:2390"]}


def test_file_replaces_flags_and_environment(tmp_path: Path) -> None:
    path = tmp_path / "etcd.conf.yml"
    path.write_text("name: infra1\n")
    config = gather(f"--config-file={path}", "--name=other", ETCD_MAX_TXN_OPS="5").config()
    assert (config.name, config.max_txn_ops) == ("infra1", 128)
    assert gather(ETCD_CONFIG_FILE=str(path)).config().name == "infra1"


def test_file_takes_etcds_keys_and_types(tmp_path: Path) -> None:
    config = from_file(
        tmp_path,
        """
        name: infra1
        listen-client-urls: http://127.0.0.1:2379,http://127.0.0.1:4001
        heartbeat-interval: 50
        grpc-keepalive-interval: 3000000000
        auto-compaction-retention: 1
        log-outputs: [stderr, /tmp/etcd.log]
        pre-vote: false
        unknown-key: ignored
        client-transport-security: {cert-file: c.pem, client-cert-auth: true, allowed-hostname: [a, b]}
        peer-transport-security: {trusted-ca-file: ca.pem, allowed-cn: [n]}
        discovery-config: {token: t, client: {endpoints: [e1]}}
        """,
    )
    assert config.listen_client_urls == ["http://127.0.0.1:2379", "http://127.0.0.1:4001"]
    assert (config.heartbeat_interval, config.grpc_keepalive_interval) == (50, 3000)
    assert (config.auto_compaction_retention, config.pre_vote) == ("1", False)
    assert config.log_outputs == ["stderr", "/tmp/etcd.log"]
    assert (config.cert_file, config.client_cert_auth) == ("c.pem", True)
    assert (config.client_cert_allowed_hostname, config.peer_cert_allowed_cn) == (["a", "b"], ["n"])
    assert (config.peer_trusted_ca_file, config.discovery_token) == ("ca.pem", "t")


def test_unknown_keys_of_a_file_are_noted(tmp_path: Path) -> None:
    flag = file_flag(tmp_path, "nmae: infra1\npeer-transport-security: {cert-flie: c.pem}\nenable-v2: false\n")
    noted = [note.fields["key"] for note in gather(flag).notes if note.level == "warn"]
    assert noted == ["nmae", "peer-transport-security: cert-flie"]


def test_passwords_of_the_environment_are_not_noted() -> None:
    found = gather(ETCD_DISCOVERY_USER="root:secret", ETCD_DISCOVERY_PASSWORD="hidden")
    values = {note.fields["variable-value"] for note in found.notes}
    assert values == {"root:***", "***"}


def test_file_may_be_json(tmp_path: Path) -> None:
    assert from_file(tmp_path, '{"name": "j", "max-txn-ops": 9}').max_txn_ops == 9


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("grpc-keepalive-interval: soon", 'invalid value "soon" for grpc-keepalive-interval: it has to be a duration'),
        ("max-txn-ops: many", 'invalid value "many" for max-txn-ops: it has to be a whole number'),
        ("max-txn-ops: 1.5", 'invalid value "1.5" for max-txn-ops: it has to be a whole number'),
        ("pre-vote: maybe", 'invalid value "maybe" for pre-vote: it has to be true or false'),
        ("name: [a]", "invalid value for name: it has to be one value, not a list"),
        ("proxy: on", 'invalid value "on" for proxy: a member cannot be a proxy; use `quorate gateway start'),
        ("listen-peer-urls: localhost:1", "unexpected error setting up listen-peer-urls: URL scheme must be"),
        ("log-outputs: {a: b}", "invalid value for log-outputs: it has to be one value, not a map"),
        ("a: [", "error converting YAML to JSON: yaml:"),
        ("a:\n\tb: 1", r"\(line 2 has a tab; indent with spaces\)"),
        ("name:\u00a0n1\nb: 2", r"\(line 1 has a no-break space; type it anew\)"),
        ("// mine\nname: n1", r"\(line 1 has a comment that does not begin with #\)"),
        ("```yaml\nname: n1", r"\(line 1 has a mark of Markdown; delete it\)"),
        ("just words", "error unmarshaling JSON"),
        ("ETCD_NAME=n1", "write each on a line of its own, such as `name: infra1`"),
        ("peer-transport-security: 1", "invalid peer-transport-security"),
    ],
)
def test_wrong_file_is_refused_in_etcds_words(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(Invalid, match=message):
        from_file(tmp_path, text)


def test_missing_file_is_named() -> None:
    with pytest.raises(Invalid, match=r"open /nowhere/x\.yml: no such file or directory"):
        gather("--config-file=/nowhere/x.yml")


def test_the_discovery_section_of_a_file_covers_all_flags(tmp_path: Path) -> None:
    by_file = from_file(
        tmp_path,
        """
        discovery-config:
          token: t
          client:
            endpoints: ["https://e1:2379", "https://e2:2379"]
            dial-timeout: 3000000000
            request-timeout: 4000000000
            keepalive-time: 7000000000
            keepalive-timeout: 8000000000
            secure: {cert: c.pem, key: k.pem, cacert: ca.pem, insecure-transport: false, insecure-skip-tls-verify: true}
            auth: {username: u, password: p}
        """,
    )
    by_flags = gather(
        *("--discovery-token=t", "--discovery-endpoints=https://e1:2379,https://e2:2379"),
        *("--discovery-dial-timeout=3s", "--discovery-request-timeout=4s"),
        *("--discovery-keepalive-time=7s", "--discovery-keepalive-timeout=8s"),
        *("--discovery-cert=c.pem", "--discovery-key=k.pem", "--discovery-cacert=ca.pem"),
        *("--discovery-insecure-transport=false", "--discovery-insecure-skip-tls-verify"),
        *("--discovery-user=u", "--discovery-password=p"),
    ).config()
    assert by_file == by_flags


@pytest.mark.parametrize("text", ["discovery-config: 7", "discovery-config: {client: {endpoints: {a: 1}}}"])
def test_a_malformed_discovery_section_is_rejected(tmp_path: Path, text: str) -> None:
    with pytest.raises(Invalid):
        gather(file_flag(tmp_path, text))


@pytest.mark.parametrize(
    ("line", "attribute", "value"),
    [
        ("name: no", "name", "no"),
        ("name: 1.10", "name", "1.10"),
        ("name:\tn1", "name", "n1"),
        ("name: n1\t# this member", "name", "n1"),
        ("Name: n1", "name", "n1"),
        ("initial-cluster-token: 0755", "initial_cluster_token", "0755"),
        ("initial-cluster-token: 2024-05-01", "initial_cluster_token", "2024-05-01"),
        ("initial-cluster-token: 12:30:45", "initial_cluster_token", "12:30:45"),
        ("initial-cluster-token: 1e3", "initial_cluster_token", "1e3"),
        ("initial-cluster-token: 767704", "initial_cluster_token", "767704"),
        ("pre-vote: off", "pre_vote", False),
        ('pre-vote: "false"', "pre_vote", False),
        ("pre-vote: 0", "pre_vote", False),
        ('quota-backend-bytes: "8589934592"', "quota_backend_bytes", 8589934592),
        ("quota-backend-bytes: 8589934592.0", "quota_backend_bytes", 8589934592),
        ("quota-backend-bytes: 8_589_934_592", "quota_backend_bytes", 8589934592),
        ("heartbeat-interval: 0x64", "heartbeat_interval", 100),
        ("heartbeat-interval: 150.0", "heartbeat_interval", 150),
        ("log-outputs: [' stderr ']", "log_outputs", ["stderr"]),
        ('{"name": "\\ud83d\\ude00", "pre-vote": false, "max-txn-ops": 1e2}', "name", "\U0001f600"),
        ("heartbeat-interval: 150ms", "heartbeat_interval", 150),
        ("grpc-keepalive-timeout: 40s", "grpc_keepalive_timeout", 40_000),
        ("grpc-keepalive-timeout: 40000000000", "grpc_keepalive_timeout", 40_000),
        ("grpc-keepalive-timeout: 4e10", "grpc_keepalive_timeout", 40_000),
        ("log-outputs: stderr", "log_outputs", ["stderr"]),
        ("log-outputs: [Stderr]", "log_outputs", ["stderr"]),
        ("name: ''", "name", "default"),
        ("cipher-suites: A, B", "cipher_suites", ["A", "B"]),
        (
            'listen-metrics-urls: ["http://127.0.0.1:1", "HTTP://127.0.0.1:2"]',
            "listen_metrics_urls",
            [LOCAL % 1, LOCAL % 2],
        ),
        ('initial-cluster: ["a=http://127.0.0.1:1", "b=http://127.0.0.1:2"]', "initial_cluster", PAIR),
        ("initial-cluster: {a: 'http://127.0.0.1:1', b: ['http://127.0.0.1:2']}", "initial_cluster", PAIR),
        ("initial-cluster: a=HTTP://127.0.0.1:1/, b=http://127.0.0.1:2", "initial_cluster", PAIR),
        ("feature-gates: {CompactHashCheck: true}", "feature_gates", "CompactHashCheck=true"),
        ("log-level: INFO", "log_level", "info"),
        ("debug: true", "log_level", "debug"),
        ("enable-v2: true", "enable_v2", True),
        ("experimental-enable-v2v3: /v2", "v2v3_prefix", "/v2"),
        ("experimental-backend-bbolt-freelist-type: array", "backend_bbolt_freelist_type", "array"),
        ("socket-options: {reuse-port: true}", "socket_reuse_port", True),
        ("peer-transport-security: {skip-client-san-verification: yes}", "peer_skip_client_san_verification", True),
    ],
)
def test_values_of_a_file_are_parsed_by_the_type_of_their_setting(tmp_path, line, attribute, value):
    assert getattr(from_file(tmp_path, line + "\n"), attribute) == value


def test_a_value_means_the_same_in_a_file_a_variable_and_a_flag(tmp_path: Path) -> None:
    """The ids of the cluster are derived from the token and the URLs."""
    for word in ("no", "0755", "1.10", "2024-05-01", "1e3", "~x", "0x1F"):
        by_file = from_file(tmp_path, f"initial-cluster-token: {word}").initial_cluster_token
        by_flag = gather(f"--initial-cluster-token={word}").config().initial_cluster_token
        by_variable = gather(ETCD_INITIAL_CLUSTER_TOKEN=f'"{word}"').config().initial_cluster_token
        assert (by_file, by_flag, by_variable) == (word, word, word)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("indent", ["\t", "  ", None])
def test_json_may_be_indented_by_tabs_and_come_from_windows(tmp_path: Path, encoding: str, indent: str | None) -> None:
    path = tmp_path / "etcd.json"
    content = {"name": "Zürich", "client-transport-security": {"cert-file": None, "client-cert-auth": False}}
    path.write_bytes(json.dumps(content, indent=indent, ensure_ascii=False).replace("\n", "\r\n").encode(encoding))
    assert gather(f"--config-file={path}").config().name == "Zürich"


def test_a_file_in_a_legacy_code_page_is_refused_with_the_line(tmp_path: Path) -> None:
    with pytest.raises(Invalid, match="line 2 is not in UTF-8; save it as UTF-8"):
        gather(file_flag(tmp_path, "data-dir: /d\nname: Zürich\n".encode("cp1252")))


OF_ALL_RELEASES = """
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
  allowed-cn:
  allowed-hostname:
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
"""
OF_THE_PROXY = """
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
"""
SAMPLES = {  # the keys and values of etcd.conf.yml.sample in each release
    "3.4": OF_ALL_RELEASES + OF_THE_PROXY + "enable-v2: true\ndebug: false\n",
    "3.5": OF_ALL_RELEASES + OF_THE_PROXY + "enable-v2: true\nlog-level: debug\n",
    "3.6": OF_ALL_RELEASES + OF_THE_PROXY + "self-signed-cert-validity: 1\ntls-min-version: 'TLS1.2'\n",
    "3.7": OF_ALL_RELEASES + "self-signed-cert-validity: 1\ntls-max-version: 'TLS1.3'\n",
}


@pytest.mark.parametrize("release", SAMPLES)
def test_the_sample_configuration_of_etcd_starts_a_node(tmp_path: Path, release: str) -> None:
    config = from_file(tmp_path, SAMPLES[release])
    validation.check(config)
    assert config.initial_members == {"default": ["http://localhost:2380"]}
    no_fallback = [sentence for sentence in validation.ignored_settings(config) if "--discovery-fallback" in sentence]
    assert len(no_fallback) == 1


@pytest.mark.parametrize(
    ("name", "value", "warnings"),
    [
        ("proxy-failure-wait", "5000", []),
        ("proxy-failure-wait", "7", ["--proxy-failure-wait has no effect: there is no v2 proxy"]),
        (
            "log-package-levels",
            "raft=DEBUG",
            ["--log-package-levels has no effect: --log-level is the level of all parts"],
        ),
        ("debug", "true", ["--debug is deprecated. Use '--log-level=debug' instead."]),
    ],
)
def test_an_old_name_causes_the_same_warning_in_all_sources(tmp_path, name, value, warnings):
    for found in (
        gather(f"--{name}={value}"),
        gather(**{f"ETCD_{name.upper().replace('-', '_')}": value}),
        gather(file_flag(tmp_path, f"{name}: {value}\n")),
    ):
        assert messages(found, "warn") == warnings


def test_quotes_and_line_ends_around_variables_are_dropped_with_a_warning() -> None:
    found = gather(ETCD_NAME='"n1"', ETCD_DATA_DIR="/data\r", ETCD_PRE_VOTE="'false'")
    config = found.config()
    assert (config.name, config.data_dir, config.pre_vote) == ("n1", "/data", False)
    assert len(messages(found, "warn")) == 3


def test_a_variable_with_another_prefix_or_in_small_letters_is_named() -> None:
    found = gather(etcd_name="a", QUORATE_DATA_DIR="/d", QUORATE_RUN_DIR="/r", ETCD_SNAPSHOT_COUNT='""')
    assert (found.config().name, found.config().snapshot_count) == ("default", 10_000)
    assert [message for message in messages(found, "warn") if "effect" in message] == [
        "a variable without effect; did you mean ETCD_NAME?",
        "a variable without effect; did you mean ETCD_DATA_DIR?",
    ]


def test_a_misspelled_key_is_logged_with_a_suggestion(tmp_path: Path) -> None:
    (tmp_path / "etcd.yml").write_text("data_dir: /d\ndiscovery-config: {clinet: {endpoints: [a]}}\n")
    notes = [note.fields for note in gather(f"--config-file={tmp_path}/etcd.yml").notes if note.level == "warn"]
    assert notes == [{"key": "data_dir", "meant": "data-dir"}, {"key": "discovery-config: clinet: endpoints"}]


def test_a_duration_of_nanoseconds_without_a_unit_is_logged(tmp_path: Path) -> None:
    found = gather(file_flag(tmp_path, "grpc-keepalive-timeout: 40\n"))
    assert messages(found, "warn") == ["grpc-keepalive-timeout: 40 means nanoseconds; write a unit, such as 40s"]


def test_a_port_that_is_named_twice_is_opened_once() -> None:
    found = gather("--listen-client-urls=http://0.0.0.0:1,http://127.0.0.1:1,http://[::]:1,http://127.0.0.1:2")
    assert found.config().listen_client_urls == ["http://0.0.0.0:1", "http://127.0.0.1:2"]
    assert "listening once for two URLs of one port" in messages(found, "info")


def other_text(name: str) -> str:
    """A valid value of a flag that is not its default."""
    flag = FLAGS[name]
    return {"bool": str(not flag.default), "int": "7", "duration": "7h"}.get(flag.kind, "/other")


@pytest.mark.parametrize("name", [NAMES[attribute] for attribute in inspect.get_annotations(Quorate)])
def test_own_settings_mean_the_same_beside_a_file(tmp_path: Path, name: str) -> None:
    path, text, attribute = tmp_path / "etcd.yml", other_text(name), FLAGS[name].attribute
    variable = "ETCD_" + name.upper().replace("-", "_")
    wanted = gather(f"--{name}={text}").values[attribute]
    for content in ("name: m1", f"{name}: {text}"):
        path.write_text(content)
        assert wanted == gather(f"--config-file={path}", f"--{name}={text}").values[attribute]
        assert wanted == gather(ETCD_CONFIG_FILE=str(path), **{variable: text}).values[attribute]


def test_a_file_and_an_own_setting_must_not_differ(tmp_path: Path) -> None:
    flag = file_flag(tmp_path, "backup-to: /one\njoin: ''")
    assert ["http://a:1"] == gather(flag, "--join=http://a:1").config().join
    with pytest.raises(Invalid, match=r"^--backup-to and the key backup-to in .* drop one of them$"):
        gather(flag, "--backup-to=/other")
    with pytest.raises(Invalid, match=r"^ETCD_BACKUP_TO and the key"):
        gather(flag, ETCD_BACKUP_TO="/other")


@pytest.mark.parametrize(
    ("content", "flags", "user"),
    [("join: http://a:1", [], "root:pw"), ("", ["--join=http://a:1"], "root:pw"), ("", [], "")],
)
def test_the_login_for_joining_counts_beside_a_file(tmp_path: Path, content: str, flags: list[str], user: str) -> None:
    found = gather(file_flag(tmp_path, content), *flags, ETCD_DISCOVERY_USER="root:pw")
    assert user == found.config().discovery_user
    assert "root:pw" not in str(found.notes)


def test_settings_without_effect_beside_a_file_are_named(tmp_path: Path) -> None:
    found = gather(file_flag(tmp_path, "name: m1"), "--force-new-cluster", ETCD_NAME="m2", QUORATE_BACKUP_TO="/b")
    assert ["--force-new-cluster", "ETCD_NAME"] == found.notes[-1].fields["settings"]
    assert "did you mean ETCD_BACKUP_TO?" in messages(found, "warn")[0]


def test_only_variables_with_a_password_are_withheld_from_the_services() -> None:
    kept = {"ETCD_NAME": "a:b", "HOME": "/root", "DISCOVERY_PASSWORD": "of another program"}
    secret = {"ETCD_DISCOVERY_USER": "root:pw", "ETCD_DISCOVERY_PASSWORD": "pw", "QUORATE_DISCOVERY_PASSWORD": "pw"}
    assert kept == sources.without_passwords(kept | secret)
