"""Runs `quorateutl` in the process of a test."""

from click.testing import CliRunner, Result

from quorate.ctl import quorateutl


def utl(*words: object) -> Result:
    return CliRunner().invoke(quorateutl.main, list(map(str, words)))


def utl_ok(*words: object) -> Result:
    """The same for a command that has to succeed."""
    result = utl(*words)
    assert result.exit_code == 0, result.output
    return result


def assert_refused(result: Result, text: str, status: int = 1) -> None:
    assert status == result.exit_code, result.output
    assert text in result.output, result.output
