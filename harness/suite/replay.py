"""A plugin of pytest that gives tests their seeds (`harness/seeds.py`) and prints how to replay a failure."""

import shlex
from collections.abc import Generator

import hypothesis
import pytest

from harness import seeds

HYPOTHESIS_SEED = 0


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    seeds.drawn()  # before the workers start
    hypothesis.settings.register_profile(
        "quorate",
        deadline=None,  # an example is slow on a busy machine
        suppress_health_check=[hypothesis.HealthCheck.too_slow],
        database=None,  # the seed alone replays a run
        derandomize=False,
        print_blob=True,
    )
    config.option.hypothesis_profile = config.option.hypothesis_profile or "quorate"
    config.option.hypothesis_seed = config.option.hypothesis_seed or str(seeds.fixed(HYPOTHESIS_SEED))


@pytest.hookimpl(tryfirst=True)
def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    marks = metafunc.definition.own_markers
    for position, mark in enumerate(marks):
        match mark.name, mark.args:
            case "parametrize", ("seed", range() as default):
                marks[position] = pytest.mark.parametrize("seed", seeds.series(default), **mark.kwargs).mark


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    seeds.used.clear()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and (seed := _seed_of(item)) is not None:
        command = f"{seeds.VARIABLE}={seed} pytest -m '' {shlex.quote(item.nodeid)}"
        report.sections.append(("replay", command))
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    terminalreporter.write_line(f"seed drawn for this run: {seeds.drawn()}")


def _seed_of(item: pytest.Item) -> object:
    """The seed of a test; None if it has none."""
    parameters = item.callspec.params if hasattr(item, "callspec") else {}
    if "seed" in parameters:
        return parameters["seed"]
    if seeds.used:
        return seeds.used[0]
    if (of_module := getattr(getattr(item, "module", None), "SEED", None)) is not None:
        return of_module
    return item.config.option.hypothesis_seed if item.get_closest_marker("hypothesis") else None
