"""Checks before any service starts: directories, ports and certificates.

OperatorError names the flag, the path and the reason.
"""

from __future__ import annotations

import errno
import os
import tempfile
import time
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from quorate.node import listen_sockets, logs
from quorate.node.disk.space import is_full
from quorate.node.launcher import etcd_data, ownership, run_directory
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings import advice, flags, passwords
from quorate.node.settings.config import Config, run_name

CERTIFICATE_FLAGS: Final = (
    *("cert-file", "key-file", "client-cert-file", "client-key-file", "trusted-ca-file", "client-crl-file"),
    *("peer-cert-file", "peer-key-file", "peer-client-cert-file", "peer-client-key-file"),
    *("peer-trusted-ca-file", "peer-crl-file"),
)

TRACING: Final = {  # the extra `tracing`: packages and their modules
    "opentelemetry-sdk": "opentelemetry.sdk",
    "opentelemetry-exporter-otlp-proto-grpc": "opentelemetry.exporter.otlp.proto.grpc",
}

OWNER_ENDS_S: Final = 2.0  # for the services of a killed node, which end a moment after its first process
OWNER_POLL_S: Final = 0.1


def own_directories(config: Config) -> None:
    """Become the only user of the data and the log, for the life of the node. OperatorError if another node uses them.

    Call it before anything else reads or writes there.
    """
    ends_at = time.monotonic() + OWNER_ENDS_S
    while True:
        try:
            etcd_data.complete_adoption(Path(config.data_dir))
            ownership.acquire(config, create=True)  # never closed: the kernel releases the locks
        except ownership.InUse as refusal:
            if time.monotonic() >= ends_at:
                raise OperatorError(str(refusal)) from None
            time.sleep(OWNER_POLL_S)
        except OSError as error:
            is_log = bool(config.wal_dir) and os.access(config.database_path.parent, os.R_OK)
            path, flag = (config.wal_dir, "--wal-dir") if is_log else (config.data_dir, "--data-dir")
            raise OperatorError(f"cannot write to {path} ({flag}): {_reason(error)}") from None
        else:
            return


def prepare_data_directory(config: Config) -> None:
    """Create the missing parts of the data directory. OperatorError if it cannot be written or holds data of etcd."""
    for flag, path in (("--data-dir", Path(config.data_dir)), ("--wal-dir", config.wal_path)):
        try:
            path.mkdir(mode=0o700, parents=True, exist_ok=True)
            _create_file(path)
        except OSError as error:
            raise OperatorError(f"cannot write to {path} ({flag}): {_reason(error)}") from None
    snap = config.member_path / "snap"
    try:
        snap.mkdir(mode=0o700, parents=True, exist_ok=True)
        for flag, directory in (("--data-dir", snap), ("--wal-dir", config.wal_path)):
            _check_access(directory, flag)
    except OSError as error:
        raise OperatorError(f"cannot write to {error.filename} (--data-dir): {_reason(error)}") from None
    if etcd_data.is_etcds_database(snap / "db"):
        cure = advice.restore_as_configured(config, snap / "db")
        raise OperatorError(
            f"{config.data_dir} (--data-dir) holds the data of an etcd; {cure}; to continue as the same member, "
            f"name etcd's log with --wal-dir, because {config.wal_path} has none"
        )
    mode = Path(config.data_dir).stat().st_mode
    if mode & 0o077:
        logs.named().warn(
            "the data directory is open to other users; its mode should be 0700",
            path=config.data_dir,
            mode=f"{mode & 0o777:04o}",
        )


def _create_file(directory: Path) -> None:
    """Create and remove a file. A full disk is no error, because a member that has data starts on it."""
    try:
        with tempfile.TemporaryFile(dir=directory):
            pass
    except OSError as error:
        if not is_full(error):
            raise


def _check_access(directory: Path, flag: str) -> None:
    """OperatorError for files that the services could not write, for example after a start by another user; OSError
    likewise.
    """
    kinds = [(directory, os.R_OK | os.W_OK | os.X_OK)]
    kinds += [(path, os.R_OK | os.W_OK) for path in directory.iterdir() if path.is_file()]
    for path, wanted in kinds:
        if not os.access(path, wanted) and path.exists():
            state = path.stat()
            owner = (
                "another user" if state.st_uid != os.getuid() else f"this user, with mode {state.st_mode & 0o777:04o}"
            )
            raise OperatorError(f"cannot write to {path} ({flag}): permission denied; it belongs to {owner}")


def check_ports(config: Config) -> None:
    """Check that all ports are free, before the four services are started."""
    for flag, url in config.listen_urls:
        if url.startswith("unix"):
            continue
        try:
            for one in listen_sockets.bind(flags.host_of(url), flags.port_of(url)):
                one.close()
        except OSError as error:
            raise OperatorError(f"cannot listen on {url} ({flag}): {_reason(error)}") from None


def check_extras(config: Config) -> None:
    """Check that the packages and the files of optional features are there."""
    if config.enable_distributed_tracing and not all(map(_is_installed, TRACING.values())):
        raise OperatorError(f"--enable-distributed-tracing needs further packages: pip install {' '.join(TRACING)}")
    if config.backup_to:
        _check_backup(config)
    if config.root_password_file:
        try:
            passwords.of_root(config.root_password_file)
        except ValueError as error:
            raise OperatorError(str(error)) from None


def _check_backup(config: Config) -> None:
    """The target itself is not checked: a member has to start without it."""
    from quorate.node import backups

    flag = "--backup-to"
    try:
        backups.check_packages(backups.address_of(config.backup_to))
        if config.backup_key_file:
            flag = "--backup-key-file"
            backups.secret_keys(Path(config.backup_key_file))
    except ValueError as error:
        raise OperatorError(f"{flag}: {error}") from None


def _is_installed(module: str) -> bool:
    try:
        return find_spec(module) is not None
    except ModuleNotFoundError:  # the package around it is missing
        return False


def check_certificates(config: Config) -> None:
    """Check that certificate files exist and are valid, and create those of auto-TLS, before the services start."""
    files = {name: path for name in CERTIFICATE_FLAGS if (path := getattr(config, name.replace("-", "_")))}
    for name, path in files.items():
        try:
            Path(path).open("rb").close()
        except OSError as error:
            raise OperatorError(f"cannot read {path} (--{name}): {_reason(error)}") from None
    encrypted = any(flags.is_encrypted(url) for url in [*config.listen_client_urls, *config.listen_peer_urls])
    if not any([files, encrypted, config.auto_tls, config.peer_auto_tls]):
        return
    from quorate.node.tls import checks  # imported late: this takes as long as all other imports together

    try:
        checks.check_settings(config)
    except ValueError as error:
        raise OperatorError(str(error)) from None
    except OSError as error:
        raise OperatorError(f"cannot write the certificates of auto-TLS: {_reason(error)}") from None


def prepare_run_directory(config: Config) -> tuple[Config, int]:
    """Lock an empty run directory for the life of the node, and link it into the data directory. Returns the settings
    that name it, and the lock's descriptor.

    If the node chose the name itself and cannot use it, it chooses another: the remains of a node that ran as another
    user must not hinder the start.
    """
    try:
        try:
            lock = _lock_run_directory(config.run_path)
        except OperatorError:
            if not run_directory.is_derived(config.run_path) or not os.path.lexists(config.run_path):
                raise
            config = replace(config, run_dir=str(config.run_path.with_name(run_name(os.urandom(6).hex()))))
            lock = _lock_run_directory(config.run_path)
    except run_directory.DirectoryLocked:
        raise OperatorError(f"another node is running with {config.data_dir} (--data-dir)") from None
    os.set_inheritable(lock, True)
    run_directory.link_from(Path(config.data_dir), config.run_path)
    return config, lock


def _lock_run_directory(path: Path) -> int:
    if len(os.fsencode(path)) > run_directory.BYTES_MAX:
        raise OperatorError(
            f"{path} is too long a name for the directory of sockets; "
            f"name one of at most {run_directory.BYTES_MAX} bytes with --run-dir"
        )

    def check(found: os.stat_result) -> None:
        if found.st_uid != os.getuid():
            raise OperatorError(f"{path} (--run-dir) belongs to another user")
        if found.st_mode & 0o077 and not run_directory.reclaim(path):
            raise OperatorError(f"{path} (--run-dir) is open to other users; its mode has to be 0700")

    try:
        lock = run_directory.acquire(path, check)
        run_directory.clear(path)
    except OSError as error:
        raise OperatorError(f"cannot use {path} (--run-dir): {_reason(error)}") from None
    return lock


def _reason(error: OSError) -> str:
    if error.errno == errno.EADDRINUSE:
        return "address already in use"
    return (error.strerror or str(error)).lower()
