"""The command `quorate`: collect the settings, check them, then replace this process by the node's supervisor."""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final, NoReturn

from quorate.node import logs, umask
from quorate.node.launcher import control, etcd_data, exec_chain, preparation, run_directory
from quorate.node.launcher.exec_chain import Program
from quorate.node.places import (
    API_MORE_VARIABLE,
    CONFIG_VARIABLE,
    PYTHON_VARIABLE,
    RENDERED_FILE,
    RUN_DIR_VARIABLE,
    RUN_LOCK_VARIABLE,
    SUPERVISOR_FILE_VARIABLE,
    TITLE_VARIABLE,
)
from quorate.node.process.default_signals import end_on_signals
from quorate.node.process.lifecycle import OperatorError
from quorate.node.settings import config as configuration
from quorate.node.settings import flags, sources, usage, validation
from quorate.node.settings.config import Config, has_temporary_directory
from quorate.wire.versions import release

EXIT_ERROR: Final = 1
EXIT_USAGE: Final = 2

AS_FLAGS: Final = {"help": ["--help"], "version": ["--version"]}  # commands of other programs, which are flags here
PROXIES: Final = ("gateway", "grpc-proxy")  # commands that run a proxy between clients and a cluster
SWAP_SETTINGS: Final = (  # for a conversion, and for its log and probes
    *("data_dir", "wal_dir", "force_new_cluster", "quota_backend_bytes"),
    *("log_level", "log_format", "log_outputs", "enable_log_rotation", "log_rotation_config_json"),
    *("listen_client_urls", "listen_client_http_urls", "listen_metrics_urls"),
    *("cert_file", "key_file", "trusted_ca_file", "client_cert_auth", "auto_tls", "self_signed_cert_validity"),
)

SUPERVISOR_FILE: Final = Path(__file__).parent / "supervisord.conf"


def main() -> None:
    """Start a node with the arguments and the environment of this process; does not return."""
    end_on_signals()
    if sys.argv[1:2] and sys.argv[1] in PROXIES:
        exec_chain.exec_python(exec_chain.python(Program.PROXY, *sys.argv[1:]), os.environ)
    if sys.argv[1:2] == ["supervisorctl"]:
        control.main(sys.argv[2:], SUPERVISOR_FILE)
        sys.exit(0)
    line = _command_line(sys.argv[1:])
    umask.make_private()
    if Path(sys.argv[0]).name == "etcd":  # start scripts look for their server by this name
        os.environ[TITLE_VARIABLE] = json.dumps(["etcd", *flags.shown_arguments(sys.argv[1:])])
    logs.start(Config(), "node")
    config = _settings(line)
    try:
        preparation.own_directories(config)
        if etcd_data.restored_cluster(config) is not None:
            adoption = exec_chain.python(Program.ADOPTION, config.data_dir, *sys.orig_argv)
            exec_chain.exec_python(adoption, os.environ)
        if etcd_data.needs_conversion(config):
            settings = json.dumps({name: getattr(config, name) for name in SWAP_SETTINGS})
            exec_chain.exec_python(exec_chain.python(Program.SWAP, settings, *sys.orig_argv), os.environ)
        preparation.prepare_data_directory(config)
        config, lock = preparation.prepare_run_directory(config)
        try:
            preparation.check_extras(config)
            preparation.check_ports(config)
            preparation.check_certificates(config)
            if not _supervisor_file(os.environ).is_file():
                raise OperatorError(f"there is no file {_supervisor_file(os.environ)} ({SUPERVISOR_FILE_VARIABLE})")
        except OperatorError:
            run_directory.unlink_from(Path(config.data_dir), config.run_path)
            run_directory.release(config.run_path, lock)
            raise
    except OperatorError as error:
        _fail(str(error))
    _start_supervisor(config, lock)


def _fail(sentence: str) -> NoReturn:
    logs.named().fatal(sentence)
    sys.stderr.write(f"quorate: {sentence}\n")
    sys.exit(EXIT_ERROR)


def _command_line(arguments: list[str]) -> flags.CommandLine:
    try:
        line = flags.parse_arguments(AS_FLAGS.get(" ".join(arguments), arguments))
    except flags.HelpRequested:
        _print_and_exit(usage.help_text())
    except flags.UsageError as error:
        sys.stderr.write(f"{error}\n{usage.USAGE}")
        sys.exit(EXIT_USAGE)
    if line.positional is None and flags.read_text("version", line.values.get("version", "false")):
        _print_and_exit(usage.version_text(release()))
    return line


def _print_and_exit(text: str) -> NoReturn:
    """Print and exit. Ignore a closed pipe, as other programs do (`quorate --help | head`)."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    print(text, flush=True)
    sys.exit(0)


def _settings(line: flags.CommandLine) -> Config:
    """The verified settings. If they are invalid, log etcd's line and exit."""
    log = logs.named()
    try:
        if line.positional is not None:
            cure = line.correction and f"; write {line.correction}"
            raise validation.Invalid(f'"{line.positional}" is not a valid flag{cure}')
        found = sources.gather(line, os.environ)
        config = found.config()
        validation.check(config)
    except sources.Conflict as conflict:
        log.fatal(str(conflict), **{"environment-variable": conflict.variable})
        sys.exit(EXIT_ERROR)
    except validation.Invalid as error:
        log.warn("failed to verify flags", error=str(error))
        sys.exit(EXIT_ERROR)
    try:
        logs.start(config, "node")
    except OSError as error:
        from quorate.node.log_files import unwritable  # already loaded: only a file can fail

        _fail(unwritable(error.filename, error))
    log.info("starting", args=flags.shown_arguments(sys.argv), version=release())
    log.info("starting an etcd server", **flags.in_force(config))
    for note in found.notes:
        getattr(log, note.level)(note.message, **note.fields)
    for warning in [*validation.warnings(config), *validation.ignored_settings(config)]:
        log.warn(warning)
    for sentence, name, url in validation.ignored_certificates(config):
        log.warn(sentence, **{name: url})
    return config


def _start_supervisor(config: Config, lock: int) -> NoReturn:
    rendered = config.run_path / RENDERED_FILE
    configuration.render(config, rendered)
    environment = sources.without_passwords(os.environ) | {
        CONFIG_VARIABLE: str(rendered),
        RUN_DIR_VARIABLE: config.run_dir,
        RUN_LOCK_VARIABLE: str(lock),
        PYTHON_VARIABLE: sys.executable,
        API_MORE_VARIABLE: str(config.api_workers - 1),
    }
    if not has_temporary_directory():  # SQLite needs one to sort and rebuild
        environment["TMPDIR"] = config.run_dir
    if config.roster or config.join or config.has_discovery or config.restore_from_backup:
        exec_chain.exec_python(exec_chain.python(Program.DISCOVERY), environment)
    exec_supervisor(environment)


def resume(config: Config) -> NoReturn:
    """Restart a node whose run directory was removed, with the same settings and a new run directory, elsewhere if
    necessary.
    """
    try:
        config, lock = preparation.prepare_run_directory(config)
    except OperatorError:
        try:
            config, lock = preparation.prepare_run_directory(replace(config, run_dir=""))
        except OperatorError as error:
            _fail(str(error))
    _start_supervisor(config, lock)


def exec_supervisor(environment: dict[str, str]) -> NoReturn:
    """Replace this process by the supervisor of the node whose settings the environment names."""
    title = json.loads(environment.get(TITLE_VARIABLE, "[]"))
    exec_chain.exec_python(
        exec_chain.python("quorate.node.supervise", str(_supervisor_file(environment)), *title), environment
    )


def _supervisor_file(environment: Mapping[str, str]) -> Path:
    return Path(environment.get(SUPERVISOR_FILE_VARIABLE, SUPERVISOR_FILE)).resolve()


if __name__ == "__main__":
    main()
