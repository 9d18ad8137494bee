"""Finds the name of a command among flags, as cobra does for etcd's programs. Pure."""

from collections.abc import Callable, Container, Sequence


def command_first(
    words: Sequence[str], is_command: Callable[[str], bool], switches: Container[str], valued: Container[str]
) -> list[str]:
    """Move the command's name before the flags, so that the command gets all of them.

    `switches` and `valued` are the flags that are known above the command. cobra assumes that any other flag has a
    value. If that leaves no command, the other flags are assumed to have none.
    """
    by_cobra = _first_word(words, lambda flag: flag not in switches)
    if by_cobra is not None and is_command(words[by_cobra]):
        return _moved(words, by_cobra)
    for position, word in enumerate(words):
        if word == "--" or position == by_cobra:
            break
        if is_command(word) and words[position - 1] not in valued:
            return _moved(words, position)
    return list(words)


def _first_word(words: Sequence[str], has_value: Callable[[str], bool]) -> int | None:
    position = 0
    while position < len(words) and words[position] != "--":
        word = words[position]
        if not word.startswith("-"):
            return position
        is_bare = "=" not in word and (word.startswith("--") or len(word) == 2)
        position += 2 if is_bare and has_value(word) else 1
    return None


def _moved(words: Sequence[str], position: int) -> list[str]:
    return [words[position], *words[:position], *words[position + 1 :]]
