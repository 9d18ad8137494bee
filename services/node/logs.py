"""Log lines as etcd writes them: one JSON object a line, or tab separated columns with --log-format console.

Call sites pass a message and the facts as fields:

    log = logs.named("raft")
    log.info("elected leader", member_id=f"{leader:x}", term=term)

A service writes to stderr. The supervisor forwards this to the node's own stderr and keeps the last part for
`supervisorctl tail`. Nothing is logged per request.
"""

from __future__ import annotations

import json
import logging
import sys
import traceback
from collections.abc import Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from typing import Protocol

    class Stream(Protocol):
        """The target of a log handler."""

        def write(self, text: str, /) -> object: ...
        def flush(self) -> object: ...

    class Config(Protocol):
        """The settings that concern the log."""

        @property
        def log_format(self) -> str: ...
        @property
        def log_level(self) -> str: ...
        @property
        def log_outputs(self) -> list[str]: ...
        @property
        def enable_log_rotation(self) -> bool: ...
        @property
        def log_rotation_config_json(self) -> str: ...


DPANIC: Final = 45
PANIC: Final = 47
FATAL: Final = logging.CRITICAL

LEVELS: Final = {  # zap's names, as --log-level accepts them
    "debug": logging.DEBUG,
    "info": logging.INFO,
    "warn": logging.WARNING,
    "error": logging.ERROR,
    "dpanic": DPANIC,
    "panic": PANIC,
    "fatal": FATAL,
}
_NAMES: Final = {number: name for name, number in LEVELS.items()}

STREAMS: Final = ("default", "stderr", "stdout", "systemd/journal")  # outputs that are not files

NODE: Final = "node"  # the service that writes directly to the node's standard streams
SAMPLE_FIRST: Final = 100  # equal lines written in full each second; zap's production setting, as in etcd
SAMPLE_THEREAFTER: Final = 100  # then one of this many


class Log:
    """A named logger whose keyword arguments become fields of the line."""

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger

    def debug(self, message: str, **fields: object) -> None:
        self._write(logging.DEBUG, message, fields)

    def info(self, message: str, **fields: object) -> None:
        self._write(logging.INFO, message, fields)

    def warn(self, message: str, **fields: object) -> None:
        self._write(logging.WARNING, message, fields)

    def error(self, message: str, **fields: object) -> None:
        self._write(logging.ERROR, message, fields)

    def panic(self, message: str, error: BaseException, **fields: object) -> None:
        """Log a bug of ours with its stack trace; the caller ends the process."""
        self._write(PANIC, message, {"error": str(error) or type(error).__name__, **fields}, error)

    def fault(self, message: str, error: BaseException, **fields: object) -> None:
        """Log a bug of ours with its stack trace that failed one request; the process continues."""
        self._write(logging.ERROR, message, {"error": str(error) or type(error).__name__, **fields}, error)

    def fatal(self, message: str, **fields: object) -> None:
        """Log the last line of a process that cannot continue; the caller ends it."""
        self._write(FATAL, message, fields)

    def _write(self, level: int, message: str, fields: dict[str, object], error: BaseException | None = None) -> None:
        if self._logger.isEnabledFor(level):
            self._logger.log(level, message, exc_info=error, extra={"fields": fields}, stacklevel=3)


def named(name: str = "") -> Log:
    """The log of one part of a service; the name appears as `logger` in its lines."""
    return Log(logging.getLogger(f"quorate.{name}" if name else "quorate"))


class RepeatLimiter(logging.Filter):
    """Limit equal lines: the first hundred in a second pass, then every hundredth. Lines of level panic and above all
    pass.
    """

    def __init__(self) -> None:
        super().__init__()
        self._second = 0
        self._seen: dict[tuple[int, str], int] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        if record.levelno >= PANIC:
            return True
        second = int(record.created)
        if second != self._second:
            self._second = second
            self._seen.clear()
        key = (record.levelno, str(record.msg))
        count = self._seen[key] = self._seen.get(key, 0) + 1
        return count <= SAMPLE_FIRST or (count - SAMPLE_FIRST) % SAMPLE_THEREAFTER == 0


def _timestamp(created: float) -> str:
    text = datetime.fromtimestamp(created).astimezone().strftime("%Y-%m-%dT%H:%M:%S.%f%z")
    return text.removesuffix("+0000") + "Z" if text.endswith("+0000") else text


def _caller(record: logging.LogRecord) -> str:
    return f"{Path(record.pathname).parent.name}/{record.filename}:{record.lineno}"


def _logger_name(record: logging.LogRecord) -> str:
    return record.name.removeprefix("quorate").removeprefix(".")


class JsonFormatter(logging.Formatter):
    """One object a line with level, ts, logger, caller, msg, the fields, and stacktrace where there is one."""

    def __init__(self, service: str) -> None:
        super().__init__()
        self._service = service

    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, Any] = {
            "level": _NAMES.get(record.levelno, "info"),
            "ts": _timestamp(record.created),
        }
        if name := _logger_name(record):
            line["logger"] = name
        line["caller"] = _caller(record)
        line["msg"] = record.getMessage()
        line["service"] = self._service
        line.update(getattr(record, "fields", {}))
        if record.exc_info and record.exc_info[1]:
            line["stacktrace"] = "".join(traceback.format_exception(record.exc_info[1]))
        return json.dumps(line, default=str, ensure_ascii=False, separators=(",", ":"))


class ConsoleFormatter(logging.Formatter):
    """The same facts in tab separated columns, for people."""

    def format(self, record: logging.LogRecord) -> str:
        columns = [_timestamp(record.created), _NAMES.get(record.levelno, "info"), _logger_name(record)]
        columns += [_caller(record), record.getMessage()]
        if fields := getattr(record, "fields", {}):
            columns.append(json.dumps(fields, default=str, ensure_ascii=False))
        text = "\t".join(filter(None, columns))
        if record.exc_info and record.exc_info[1]:
            text += "\n" + "".join(traceback.format_exception(record.exc_info[1])).rstrip()
        return text


def start(config: Config, service: str, outlets: Mapping[int, Stream] | None = None) -> None:
    """Start the log of this process at the targets in `config`; `outlets` replace the standard streams if given. Call
    this once, before the first line. OSError, with the name, if a file cannot be opened.
    """
    logging.addLevelName(DPANIC, "DPANIC")
    logging.addLevelName(PANIC, "PANIC")
    formatter = ConsoleFormatter() if config.log_format == "console" else JsonFormatter(service)
    root = logging.getLogger()
    handlers = _handlers(config, service, outlets or {1: sys.stdout, 2: sys.stderr})
    root.handlers.clear()
    for handler in handlers:
        handler.setFormatter(formatter)
        handler.addFilter(RepeatLimiter())
        root.addHandler(handler)
    root.setLevel(logging.WARNING)
    logging.getLogger("quorate").setLevel(LEVELS[config.log_level])


def streams(outputs: Sequence[str]) -> list[int]:
    """The standard streams, by descriptor, that the node's log is written to."""
    named = [output for output in outputs if output in STREAMS]
    found = [1] if "stdout" in named else []
    return [*found, 2] if set(named) - {"stdout"} else found


def _handlers(config: Config, service: str, outlets: Mapping[int, Stream]) -> list[logging.Handler]:
    handlers: list[logging.Handler] = []
    wanted = streams(config.log_outputs)
    if service == NODE:
        handlers += [logging.StreamHandler(outlets[number]) for number in wanted]
    elif wanted:  # the supervisor forwards these streams of a service
        handlers.append(logging.StreamHandler(sys.stderr))
    if paths := [path for path in config.log_outputs if path not in STREAMS]:
        from quorate.node import log_files  # late, because most nodes do not write their log to files

        rotation = config.log_rotation_config_json if config.enable_log_rotation else None
        handlers += [log_files.open_file(path, rotation) for path in paths]
    return handlers
