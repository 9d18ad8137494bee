"""An S3 bucket as a target. boto3 finds the server and the keys as all of AWS's tools do."""

from __future__ import annotations

import errno
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import Any, Final

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from quorate.node.backups import S3 as SCHEME
from quorate.node.backups import Bucket

PART_BYTES: Final = 16 << 20  # of an upload in parts; S3 allows 10,000 of them
DELETIONS_MAX: Final = 1000  # in one request
_MISSING: Final = ("404", "NoSuchKey", "NotFound")
_CONFIG: Final = Config(
    connect_timeout=5,
    read_timeout=30,
    retries={"mode": "standard", "total_max_attempts": 3},
    # The files carry their own checksums, and many servers do not know the newer ones of AWS.
    request_checksum_calculation="when_required",
    response_checksum_validation="when_required",
)


class S3:
    """Implements `targets.Target`."""

    def __init__(self, bucket: Bucket) -> None:
        self._bucket = bucket
        self._made: Any = None

    def names(self, folder: str) -> list[str]:
        prefix = f"{self._bucket.prefix}{folder}/"
        found: list[str] = []
        with self._calling(folder) as client:
            pages = client.get_paginator("list_objects_v2")
            for page in pages.paginate(Bucket=self._bucket.name, Prefix=prefix, Delimiter="/"):
                found += [each["Key"] for each in page.get("Contents", ())]
                found += [each["Prefix"] for each in page.get("CommonPrefixes", ())]
        return [name.removeprefix(prefix).rstrip("/") for name in found]

    def size(self, name: str) -> int | None:
        with suppress(FileNotFoundError), self._calling(name) as client:
            return int(client.head_object(**self._object(name))["ContentLength"])
        return None

    @contextmanager
    def reading(self, name: str) -> Iterator[Any]:
        with self._calling(name) as client, closing(client.get_object(**self._object(name))["Body"]) as body:
            yield body

    @contextmanager
    def writing(self, name: str) -> Iterator[Any]:
        with self._calling(name) as client:
            upload = _Upload(client, self._object(name))
            try:
                yield upload.write
                upload.complete()
            except BaseException:
                upload.abort()
                raise

    def delete(self, folder: str, names: Sequence[str]) -> None:
        with self._calling(folder) as client:
            for start in range(0, len(names), DELETIONS_MAX):
                keys = [{"Key": self._object(f"{folder}/{name}")["Key"]} for name in names[start:][:DELETIONS_MAX]]
                answer = client.delete_objects(Bucket=self._bucket.name, Delete={"Objects": keys, "Quiet": True})
                for refusal in answer.get("Errors", ()):
                    raise ClientError({"Error": refusal}, "DeleteObjects")

    def path(self, name: str) -> None:
        return None

    def _object(self, name: str) -> dict[str, str]:
        return {"Bucket": self._bucket.name, "Key": self._bucket.prefix + name}

    @contextmanager
    def _calling(self, name: str) -> Iterator[Any]:
        """The client, for a block whose errors become OSError."""
        url = f"{SCHEME}{self._bucket.name}/{self._bucket.prefix}{name}"
        try:
            if self._made is None:
                try:
                    self._made = boto3.session.Session().client("s3", config=_CONFIG)
                except ValueError as error:  # a malformed endpoint
                    raise OSError(errno.EINVAL, str(error), url) from error
            yield self._made
        except ClientError as error:
            refusal = error.response.get("Error", {})
            code = refusal.get("Code", "")
            number = errno.ENOENT if code in _MISSING else errno.EIO
            raise OSError(number, f"the server answers {code}: {refusal.get('Message', '')}", url) from error
        except BotoCoreError as error:
            raise OSError(errno.EIO, str(error), url) from error


class _Upload:
    """One object: a single request if it is small, else parts."""

    def __init__(self, client: Any, place: dict[str, str]) -> None:
        self._client = client
        self._place = place
        self._buffer = bytearray()
        self._parts: list[dict[str, object]] = []

    def write(self, data: bytes) -> None:
        self._buffer += data
        if len(self._buffer) >= PART_BYTES:
            self._send_part()

    def complete(self) -> None:
        if not self._parts:
            self._client.put_object(**self._place, Body=bytes(self._buffer))
            return
        if self._buffer:
            self._send_part()
        self._client.complete_multipart_upload(**self._place, MultipartUpload={"Parts": self._parts})

    def abort(self) -> None:
        if "UploadId" in self._place:
            with suppress(BotoCoreError, ClientError):
                self._client.abort_multipart_upload(**self._place)

    def _send_part(self) -> None:
        if not self._parts:
            self._place["UploadId"] = self._client.create_multipart_upload(**self._place)["UploadId"]
        number = len(self._parts) + 1
        answer = self._client.upload_part(**self._place, PartNumber=number, Body=bytes(self._buffer))
        self._parts.append({"PartNumber": number, "ETag": answer["ETag"]})
        self._buffer.clear()
