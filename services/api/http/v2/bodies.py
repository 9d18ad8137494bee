"""Reads the JSON body of a request as Go's encoding/json does.

The case of names does not matter, unknown ones are ignored, and null is the same as a missing field.
"""

from __future__ import annotations

import json
from typing import Any, Final, NoReturn

_BLANK: Final = " \t\r\n"


class BodyFields:
    """The fields of a JSON object. Each method raises ValueError if the field has another type."""

    def __init__(self, fields: dict[str, Any]) -> None:
        self._fields = fields  # by lower-case name

    def text(self, name: str) -> str:
        value = self._fields.get(name.lower())
        if value is None:
            return ""
        if not isinstance(value, str):
            raise ValueError(f"{name} must be a string")
        return value

    def texts(self, name: str) -> list[str] | None:
        """A list of strings; None if the field is missing, which Go tells from an empty list."""
        value = self._fields.get(name.lower())
        if value is None:
            return None
        if not isinstance(value, list) or not all(word is None or isinstance(word, str) for word in value):
            raise ValueError(f"{name} must be a list of strings")
        return [word or "" for word in value]

    def fields(self, name: str) -> BodyFields | None:
        value = self._fields.get(name.lower())
        if value is not None and not isinstance(value, BodyFields):
            raise ValueError(f"{name} must be an object")
        return value


def read(body: bytes) -> BodyFields:
    """Read the first document of a body. Raises ValueError if it is not an object."""
    text = body.decode(errors="replace").lstrip(_BLANK)
    try:
        value, _ = _DECODER.raw_decode(text)
    except RecursionError:
        raise ValueError("the JSON document is nested too deeply") from None
    if value is None:
        return BodyFields({})
    if not isinstance(value, BodyFields):
        raise ValueError("the body must be a JSON object")
    return value


def _object(pairs: list[tuple[str, Any]]) -> BodyFields:
    return BodyFields({name.lower(): value for name, value in pairs})


def _no_number(word: str) -> NoReturn:
    raise ValueError(f"{word} is not JSON")


_DECODER: Final = json.JSONDecoder(object_pairs_hook=_object, parse_constant=_no_number)
