"""Random requests to a small tree of the v2 API, written as `harness.callers.v2` reads them."""

from collections.abc import Iterator
from random import Random
from typing import Final

NAMES: Final = ("a", "b", "c", "_h")
VALUES: Final = ("one", "two", "", "%3C%C3%A4%26%3E")
FLAGS: Final = ("true", "true", "false")
GUESS_MAX: Final = 30  # indexes that are compared lie among the last writes


def walk(rng: Random, steps: int) -> Iterator[str]:
    """So many requests, nearly all of which make sense."""
    for number in range(steps):
        kind = rng.choices(("GET", "PUT", "POST", "DELETE", "wait"), (25, 45, 8, 20, 2))[0]
        yield {"GET": _get, "PUT": _put, "POST": _post, "DELETE": _delete, "wait": _wait}[kind](rng, number)
    yield "GET /?recursive=true&sorted=true"


def _path(rng: Random) -> str:
    return "".join(f"/{rng.choice(NAMES)}" for _ in range(rng.choice((1, 1, 2, 2, 3, 4)))) + rng.choice(
        ("", "", "", "/")
    )


def _query(rng: Random, **chances: tuple[float, tuple[str, ...]]) -> str:
    """Each parameter with its chance and one of its values."""
    chosen = [f"{name}={rng.choice(values)}" for name, (chance, values) in chances.items() if rng.random() < chance]
    return f"?{'&'.join(chosen)}" if chosen else ""


def _index(number: int) -> tuple[str, ...]:
    return tuple(f"{{{index}}}" for index in range(max(1, number // 2 - GUESS_MAX), number // 2 + 2))


def _get(rng: Random, _: int) -> str:
    chances = {"recursive": (0.4, FLAGS), "sorted": (0.4, FLAGS), "quorum": (0.2, FLAGS), "dir": (0.05, FLAGS)}
    return f"{rng.choice(('GET', 'GET', 'GET', 'HEAD'))} {_path(rng)}{_query(rng, **chances)}"


def _put(rng: Random, number: int) -> str:
    chances = {
        "prevExist": (0.25, FLAGS),
        "prevValue": (0.1, VALUES),
        "prevIndex": (0.1, _index(number)),
        "dir": (0.15, FLAGS),
        "refresh": (0.05, FLAGS),
        "noValueOnSuccess": (0.05, FLAGS),
        "ttl": (0.2, ("100", "300", "")),
    }
    value = f" value={rng.choice(VALUES)}" if rng.random() < 0.9 else ""
    return f"PUT {_path(rng)}{_query(rng, **chances)}{value}"


def _post(rng: Random, _: int) -> str:
    return f"POST {_path(rng)}{_query(rng, dir=(0.1, FLAGS), ttl=(0.2, ('100',)))} value={rng.choice(VALUES)}"


def _delete(rng: Random, number: int) -> str:
    chances = {
        "recursive": (0.3, FLAGS),
        "dir": (0.3, FLAGS),
        "prevValue": (0.1, VALUES),
        "prevIndex": (0.1, _index(number)),
    }
    return f"DELETE {_path(rng)}{_query(rng, **chances)}"


def _wait(rng: Random, number: int) -> str:
    """For something that has been, as everything since the beginning has an event."""
    return "GET /?wait=true&recursive=true&waitIndex={1}"
