# ruff: noqa: E501 - the texts stay whole so that they can be compared and searched
"""Settings that contradict each other, and settings that name missing things."""

import re
from dataclasses import fields
from pathlib import Path
from typing import Any

import pytest

from quorate.node.settings import flags, validation
from quorate.node.settings.config import Config
from quorate.node.settings.validation import Invalid

URL = "http://127.0.0.1:2379"


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"heartbeat_interval": 0}, "--heartbeat-interval must be >0 (set to 0ms)"),
        ({"election_timeout": 0}, "--election-timeout must be >0 (set to 0ms)"),
        (
            {"election_timeout": 499},
            "--election-timeout[499ms] should be at least as 5 times as --heartbeat-interval[100ms]",
        ),
        ({"election_timeout": 50001}, "--election-timeout[50001ms] is too long, and should be set less than 50000ms"),
        (
            {"listen_peer_urls": ["http://foo:1"]},
            "expected IP in URL for binding (http://foo:1); write an address of this machine, or 0.0.0.0 for all of them",
        ),
        (
            {"listen_client_http_urls": [URL], "listen_client_urls": [URL]},
            f"cannot bind both --listen-client-urls and --listen-client-http-urls on the same url {URL}",
        ),
        (
            {"initial_advertise_peer_urls": ["http://:1"]},
            '--initial-advertise-peer-urls "http://:1" must be "host:port" (unexpected empty host (http://:1))',
        ),
        (
            {"advertise_client_urls": ["http://:1"]},
            '--advertise-client-urls "http://:1" must be "host:port" (unexpected empty host (http://:1))',
        ),
        (
            {"advertise_client_urls": []},
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (
            {"auto_compaction_mode": "x"},
            'unknown auto-compaction-mode "x"; --auto-compaction-mode is periodic or revision',
        ),
        ({"auto_compaction_mode": ""}, "undefined auto-compaction-mode"),
        (
            {"auto_compaction_retention": "soon"},
            "error parsing CompactionRetention: soon; --auto-compaction-retention is a number of hours, or a duration such as 30m",
        ),
        (
            {"auto_compaction_mode": "revision", "auto_compaction_retention": "1h"},
            "error parsing CompactionRetention: 1h; --auto-compaction-retention is a number of revisions",
        ),
        ({"initial_cluster_state": "x"}, 'unexpected clusterState "x"; --initial-cluster-state is new or existing'),
        (
            {"discovery": "http://x", "initial_cluster": "a=http://b:1"},
            'multiple discovery or bootstrap flags are set. Choose one of "initial-cluster", "discovery", "discovery-endpoints" or "discovery-srv"',
        ),
        ({"discovery_fallback": "x"}, 'invalid value "x" for discovery-fallback: it has to be exit'),
        ({"discovery_token": "t"}, "both --discovery-endpoints and --discovery-token must be set"),
        ({"initial_cluster": "nourl"}, 'error setting up initial cluster: empty URL given for "nourl"'),
        (
            {
                "name": "n1",
                "initial_cluster_state": "existing",
                "initial_cluster": "n1=http://127.0.0.1:1,n1=http://127.0.0.1:2",
            },
            '--initial-cluster gives the name "n1" to http://127.0.0.1:1 and http://127.0.0.1:2: each member needs a name of its own',
        ),
        (
            {"listen_peer_urls": ["http://0.0.0.0:2379"]},
            "cannot listen on http://0.0.0.0:2379 (--listen-peer-urls): http://localhost:2379 (--listen-client-urls) has the same port",
        ),
        (
            {"listen_client_urls": ["http://0.0.0.0:1", "https://127.0.0.1:1"]},
            "cannot listen on https://127.0.0.1:1 (--listen-client-urls): http://0.0.0.0:1 (--listen-client-urls) has the same port",
        ),
        ({"logger": "glog"}, 'unknown logger option "glog"; --logger is zap'),
        (
            {"log_level": "loud"},
            'unrecognized level: "loud"; --log-level is debug, info, warn, error, dpanic, panic or fatal',
        ),
        ({"log_format": "xml"}, "unknown log format: xml; --log-format is json or console"),
        (
            {"enable_log_rotation": True},
            "--log-outputs requires a single file path when --log-rotate-config-json is defined",
        ),
        (
            {"enable_log_rotation": True, "log_outputs": ["/x"], "log_rotation_config_json": "[1]"},
            "improperly formatted log rotation config: it has to be an object with maxsize and so on",
        ),
        (
            {"enable_log_rotation": True, "log_outputs": ["/x"], "log_rotation_config_json": '{"maxsize": "1"}'},
            "improperly formatted log rotation config: maxsize has to be a whole number",
        ),
        (
            {"enable_log_rotation": True, "log_outputs": ["/x"], "log_rotation_config_json": '{"compress": 1}'},
            "improperly formatted log rotation config: compress has to be true or false",
        ),
        (
            {"tls_min_version": "TLS1.3", "tls_max_version": "TLS1.2"},
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            {"tls_min_version": "TLS1.3", "cipher_suites": ["TLS_X"]},
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        (
            {"listen_client_urls": ["https://127.0.0.1:1"]},
            "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS scheme",
        ),
        (
            {"listen_metrics_urls": ["https://127.0.0.1:1"]},
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
        ),
        (
            {"feature_gates": "LeaseCheckpointPersist=true"},
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint",
        ),
        ({"feature_gates": "Nope=true"}, "unrecognized feature gate: Nope"),
        (
            {"feature_gates": "compacthashcheck=true"},
            "unrecognized feature gate: compacthashcheck; did you mean CompactHashCheck?",
        ),
        (
            {"initial_cluster": "http://a:1"},
            'error setting up initial cluster: no name given for "http://a:1"; write NAME=URL',
        ),
        (
            {"feature_gates": "CompactHashCheck=true", "compact_hash_check_time": 0},
            "--compact-hash-check-time must be >0 (set to 0s)",
        ),
        ({"watch_progress_notify_interval": 99}, "--watch-progress-notify-interval must be at least 100ms"),
    ],
)
def test_contradictory_settings_are_rejected_in_etcds_words(values: dict[str, Any], message: str) -> None:
    with pytest.raises(Invalid) as caught:
        validation.check(Config(**values))
    assert message == str(caught.value)


def test_defaults_are_valid() -> None:
    validation.check(Config())  # raises the first error


def test_unusual_sizes_cause_a_warning() -> None:
    config = Config(name="a", max_request_bytes=11 * 1024 * 1024, quota_backend_bytes=9 * 1024**3)
    assert len(validation.warnings(config)) == 2


@pytest.mark.parametrize(
    ("setting", "warning"),
    [
        (
            {"data_dir": "/d/${HOSTNAME}"},
            "--data-dir contains ${HOSTNAME}, which only a shell replaces: /d/${HOSTNAME}",
        ),
        ({"data_dir": "/d/~/x"}, "--data-dir contains ~, which only a shell replaces: /d/~/x"),
        ({"name": "n1 "}, '--name begins or ends with a space: "n1 "'),
        ({"wal_dir": "/w # log"}, "--wal-dir contains a comment, which belongs on a line of its own: /w # log"),
        (
            {"advertise_client_urls": ["http://0.0.0.0:1"]},
            "--advertise-client-urls names http://0.0.0.0:1, which others cannot reach; write an address of this machine",
        ),
    ],
)
def test_a_text_that_was_probably_to_be_replaced_causes_a_warning(setting: dict[str, Any], warning: str) -> None:
    assert warning in validation.warnings(Config(**{"name": "n1", "data_dir": "/d", **setting}))


@pytest.mark.parametrize("path", ["/d/build #1/x", "/d/a~b", "/d/5$", "/d/ä b"])
def test_unusual_paths_cause_no_warning(path: str) -> None:
    assert validation.warnings(Config(name="n1", data_dir=path)) == []


@pytest.mark.parametrize(("given", "used"), [(3, 10), (4, 4), (31, 31), (32, 10), (-1, 10)])
def test_an_invalid_bcrypt_cost_is_replaced_by_the_default(given: int, used: int) -> None:
    config = Config(name="a", bcrypt_cost=given)
    assert config.hash_cost == used
    assert len(validation.warnings(config)) == (given != used)


SERVICES = Path(validation.__file__).parents[2]
READERS = [
    *(
        path
        for service in ("api", "backup", "consensus", "discovery", "storage", "watch")
        for path in (SERVICES / service).rglob("*.py")
    ),
    *(SERVICES / "node" / name for name in ("process/lifecycle.py", "logs.py", "supervise.py", "tls/policy.py")),
]


@pytest.mark.parametrize("attribute", [setting.name for setting in fields(Config)])
def test_each_setting_is_used_or_documented_as_without_effect(attribute: str) -> None:
    if attribute in validation.WITHOUT_EFFECT:
        return
    if attribute == "api_workers":  # read by the launcher
        return
    assert is_read(attribute)


def is_read(name: str) -> bool:
    """Whether a service reads it, or a property or method of the settings does that a service uses."""
    pattern = re.compile(rf"\.{name}\b")
    if any(pattern.search(path.read_text()) for path in READERS):
        return True
    inside = re.split(r"\n    def ", (SERVICES / "node" / "settings" / "config.py").read_text())[1:]
    return any(is_read(part.partition("(")[0]) for part in inside if pattern.search(part.partition("\n\n    @")[0]))


def test_changed_setting_without_effect_is_named_with_its_reason() -> None:
    assert validation.ignored_settings(Config()) == []
    assert validation.ignored_settings(Config(max_wals=3)) == [
        "--max-wals has no effect: log files are dropped as soon as nobody needs them"
    ]


def test_a_deprecated_setting_has_etcds_warning_and_its_enforced_value() -> None:
    config = Config(v2_deprecation="not-yet")
    assert validation.ignored_settings(config)[0].startswith(
        "--v2-deprecation is deprecated and scheduled for removal in v3.8."
    )
    assert flags.in_force(config)["v2-deprecation"] == "write-only"


def test_tls_settings_of_plain_urls_are_named_as_ignored() -> None:
    config = Config(
        cert_file="c", key_file="k", peer_client_cert_auth=True, listen_client_urls=["https://127.0.0.1:1", URL]
    )
    assert validation.ignored_certificates(config) == [
        (
            "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL",
            "peer-url",
            "http://localhost:2380",
        ),
        ("scheme is HTTP while key and cert files are present; ignoring key and cert files", "client-url", URL),
    ]
