"""The JSON of /v1."""

import base64
from datetime import UTC, datetime
from typing import Annotated, Any, Final, Self

from fastapi import Query
from pydantic import BaseModel, ConfigDict, Field, ValidationInfo, field_validator

from quorate.api.http.rest.names import lease_text
from quorate.keyfiles.writing import field_of
from quorate.proto import explore_pb2 as explore
from quorate.proto import kv_pb2
from quorate.wire.messages import CAUSES

KEY_BASE64: Final = "The key in base64, if it is not text."
VALUE_BASE64: Final = "The value in base64, if it is not text."
REVISION: Final = "Revision of the store."
PARTIAL: Final = "Whether the answer is limited to the keys that the caller may read."
NEXT: Final = "`cursor` of the following page; missing on the last one."

UNDERSTOOD: Final = "If a time was given for a revision: that time with its zone, and its revision."
TIME: Final = "Time of the change, by the clock of the member that received it. Missing if not recorded."
USER: Final = "User who made the change. Missing if users were not checked, or if the cluster made it."
CAUSE: Final = "`put`, `delete`, `transaction`, `lease-revoked` or `lease-ended`."

Who = Annotated[
    bool, Query(description="Include time, user and cause of changes, if the members record them (--record-changes).")
]


class Model(BaseModel):
    """Answers leave out fields that are None."""

    model_config = ConfigDict(extra="forbid")


class Body(Model):
    """The JSON of a request."""

    @field_validator("*", mode="before")
    @classmethod
    def _is_no_false_number(cls, value: Any, info: ValidationInfo) -> Any:
        """Otherwise, `"to": true` would restore revision 1, the empty store."""
        if isinstance(value, bool) and cls.model_fields[info.field_name or ""].annotation in (int, int | None):
            raise ValueError("give a number, not true or false")
        return value

    def reject_null(self, *names: str) -> None:
        """Raise ValueError if one of these fields is null and none has a value.

        For fields without which a request does more: null is what a program sends when its variable is not set.
        """
        given = [name for name in names if name in self.model_fields_set]
        if given and all(getattr(self, name) is None for name in given):
            raise ValueError(f"{given[0]} is null: give a value, or leave the field out")


class Named(Model):
    """An object with a key: `key`, or `key_base64` if the key is not text."""

    key: str | None = Field(default=None, description="The key.", examples=["greeting"])
    key_base64: str | None = Field(default=None, description=KEY_BASE64)


class Pair(BaseModel):
    """A key with its value and history counters."""

    model_config = ConfigDict(
        json_schema_extra={
            "example": {
                "key": "greeting",
                "value": "hello",
                "create_revision": 2,
                "mod_revision": 7,
                "version": 3,
                "encoding": "text",
            }
        }
    )

    key: str = Field(description="The key; in base64 if `key_base64` is present too.")
    key_base64: str | None = Field(default=None, description=KEY_BASE64)
    value: str | None = Field(default=None, description="The value, as `encoding` says. Missing with keys_only.")
    value_base64: str | None = Field(default=None, description=VALUE_BASE64)
    create_revision: int = Field(description="Revision at which the key was created.")
    mod_revision: int = Field(description="Revision of the last change; the ETag.")
    version: int = Field(description="Changes since the key was created.")
    lease: str | None = Field(default=None, description="Lease that the key is attached to, hexadecimal.")
    encoding: str = Field(description="`text`, or `base64` if the value is not text.")
    time: str | None = Field(default=None, description=TIME)
    user: str | None = Field(default=None, description=USER)
    cause: str | None = Field(default=None, description=CAUSE)
    understood: str | None = Field(default=None, description=UNDERSTOOD)

    @classmethod
    def of(cls, kv: kv_pb2.KeyValue, without_value: bool = False) -> "Pair":
        """The pair. Key and value are each given as text, or in base64 if they are not text."""
        value = {} if without_value else _old_and_new("value", kv.value)
        return cls(
            **_old_and_new("key", kv.key),
            **value,
            create_revision=kv.create_revision,
            mod_revision=kv.mod_revision,
            version=kv.version,
            lease=lease_text(kv.lease) if kv.lease else None,
            encoding="base64" if "value_base64" in value else "text",
        )


def _old_and_new(name: str, data: bytes) -> dict[str, Any]:
    """The field under its own name and under the plain name, which older programs read."""
    found = field_of(name, data)
    return {name: base64.b64encode(data).decode(), **found}


class Page(BaseModel):
    """Keys in byte order."""

    keys: list[Pair] = Field(description="The keys of this page.")
    revision: int = Field(description="Revision of all pages of this list.")
    count: int = Field(description="Number of keys on this page and all following ones.", examples=[42])
    next: str | None = Field(default=None, description="Cursor of the following page; missing on the last one.")
    understood: str | None = Field(default=None, description=UNDERSTOOD)


class Stored(BaseModel):
    """Result of a PUT."""

    key: str = Field(description="The key; in base64 if `key_base64` is present too.", examples=["greeting"])
    key_base64: str | None = Field(default=None, description=KEY_BASE64)
    mod_revision: int = Field(description="Revision of this change; the new ETag.", examples=[7])
    created: bool = Field(description="Whether the key is new.")
    lease: str | None = Field(default=None, description="The lease granted for `ttl`, hexadecimal.")

    @classmethod
    def of(cls, key: bytes, revision: int, created: bool, lease: str | None = None) -> "Stored":
        return cls(**_old_and_new("key", key), mod_revision=revision, created=created, lease=lease)


class Deleted(BaseModel):
    """Result of a DELETE."""

    deleted: int = Field(description="Number of keys deleted.", examples=[1])
    revision: int = Field(description="Revision of the store after the change.", examples=[8])
    keys: list[Named] | None = Field(default=None, description="With dry_run: the first keys that would be deleted.")


class Problem(BaseModel):
    """An error, with the fields of RFC 9457 and those of the JSON gateway."""

    model_config = ConfigDict(extra="allow")

    error: str = Field(description="The text.", examples=["etcdserver: key is not provided"])
    code: int = Field(description="The gRPC status code.", examples=[3])
    message: str = Field(description="The same text.", examples=["etcdserver: key is not provided"])
    type: str = Field(description="The kind of the problem, for programs.", examples=["tag:quorate,2026:empty-key"])
    title: str = Field(description="The kind in words.", examples=["Empty key"])
    status: int = Field(description="The HTTP status.", examples=[400])
    detail: str = Field(description="The text.", examples=["etcdserver: key is not provided"])


class Version(Model):
    """One change of a key."""

    revision: int = Field(description="Revision of the change.", examples=[7])
    deleted: bool = Field(default=False, description="Whether this change deleted the key.")
    version: int | None = Field(default=None, description="Changes since the key was created.")
    create_revision: int | None = Field(default=None, description="Revision at which the key was created.")
    lease: str | None = Field(default=None, description="Lease that the key was attached to, hexadecimal.")
    size: int | None = Field(default=None, description="Bytes of the value.", examples=[5])
    value: str | None = Field(default=None, description="The value, with values=true.")
    value_base64: str | None = Field(default=None, description=VALUE_BASE64)
    changes: int | None = Field(
        default=None, description="Number of keys changed in the same revision, by one transaction."
    )
    time: str | None = Field(default=None, description=TIME, examples=["2026-12-18T09:30:00Z"])
    user: str | None = Field(default=None, description=USER, examples=["alice"])
    cause: str | None = Field(default=None, description=CAUSE, examples=["put"])

    @classmethod
    def of(cls, version: explore.Version, with_value: bool) -> Self:
        if version.deleted:
            return cls(revision=version.revision, deleted=True, changes=version.changes or None, **moment(version))
        return cls(
            revision=version.revision,
            version=version.version,
            create_revision=version.create_revision,
            lease=lease_text(version.lease) if version.lease else None,
            size=version.size,
            changes=version.changes or None,
            **moment(version),
            **(field_of("value", version.value) if with_value else {}),
        )


class Difference(Named):
    """A key that differs between two revisions."""

    change: str = Field(description="`added`, `changed` or `deleted`.", examples=["changed"])
    before: Version | None = Field(default=None, description="Missing for a key that did not exist.")
    after: Version | None = Field(default=None, description="Missing for a key that was deleted.")

    @classmethod
    def of(cls, difference: explore.Difference, with_values: bool) -> Self:
        before, after = difference.before, difference.after
        had, has = difference.HasField("before"), not after.deleted
        return cls(
            **field_of("key", difference.key),
            change="changed" if had and has else "added" if has else "deleted",
            before=Version.of(before, with_values) if had else None,
            after=Version.of(after, with_values) if has else None,
        )


def moment(version: explore.Version) -> dict[str, Any]:
    """Time, user and cause of a change, as far as they are known."""
    if not version.unix_s:
        return {}
    found = {"time": datetime.fromtimestamp(version.unix_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")}
    if version.user:
        found["user"] = version.user
    if version.cause in CAUSES:
        found["cause"] = CAUSES[version.cause]
    return found


VALUE_BODY: Final[dict[str, Any]] = {
    "requestBody": {
        "description": "The value, byte for byte.",
        "required": True,  # or a generated client would send an empty value in the place of a forgotten one
        "content": {
            "text/plain": {"schema": {"type": "string"}, "example": "hello"},
            "application/octet-stream": {"schema": {"type": "string", "format": "binary"}},
        },
    }
}
