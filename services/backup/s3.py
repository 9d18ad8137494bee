"""An S3 bucket as a target. boto3 finds the server and the keys as all of AWS's tools do.

Servers differ (docs/backup-targets.md), so the requests keep to what all of them accept: `Content-MD5` as the only
checksum, parts of one size, and no conditions. A file is missing only if the server says so by name or by a listing.
"""

from __future__ import annotations

import base64
import errno
import hashlib
import io
import math
import re
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import Any, Final

import boto3
from botocore.config import Config

from quorate.node.backups import S3 as SCHEME
from quorate.node.backups import S3Place
from quorate.wire import system

PART_BYTES: Final = 16 << 20  # of an upload in parts; S3 allows 10,000 of them
BLOCK_BYTES: Final = 64 << 10  # of a download; a cut connection loses at most one
DELETIONS_MAX: Final = 1000  # in one request
ATTEMPTS_MAX: Final = 3  # of a request, and of a download that makes no progress
BUSY_S: Final = 1.0  # the pause after status 429; R2 and Google allow one write a second to a name
RENEWAL_S: Final = 5.0  # between two searches for new keys; each takes about 0.1 s of the processor
_CONFIG: Final = Config(
    connect_timeout=5,
    read_timeout=30,
    retries={"mode": "standard", "total_max_attempts": ATTEMPTS_MAX},
    # The files carry their own checksums, and many servers do not know the newer ones of AWS.
    request_checksum_calculation="when_required",
    response_checksum_validation="when_required",
)
_NO_ANSWER: Final = 0  # as a status
_BAD_KEYS: Final = (400, 401, 403)  # an expired token is 400
_UNSUPPORTED: Final = (400, 405, 501)
_LOCKED: Final = re.compile(r"object ?lock|\blocked|\bworm\b|retention|\bhold\b|immutab", re.IGNORECASE)
_ARCHIVED: Final = (
    "the file is archived: restore it with `aws s3api restore-object`, and exempt this place from the lifecycle rule"
)
_FORBIDDEN: Final = "these keys may list the file but not read it: grant s3:GetObject and the use of its KMS key"
_RETAINED: Final = "a lock of the bucket protects the file: make --backup-retention longer than the lock"
_NOT_S3: Final = "the answer is not that of an S3 server: check AWS_ENDPOINT_URL"
_CURES: Final = {
    "AccessDenied": "the keys have to permit listing, reading, writing and deleting",
    "ExpiredToken": "renew the keys",
    "InvalidAccessKeyId": "check the keys and AWS_ENDPOINT_URL",
    "NoSuchBucket": "create the bucket, or check AWS_ENDPOINT_URL",
    "RequestTimeTooSkewed": "set the clock of this machine",
    "SignatureDoesNotMatch": "check the secret key and AWS_DEFAULT_REGION",
}


class _Failure(OSError):
    """A failed request. It is never a FileNotFoundError or a PermissionError, which describe one file."""

    def __init__(self, url: str, reason: str, status: int = _NO_ANSWER, code: str = "") -> None:
        super().__init__(errno.EIO, " ".join(reason.split()), url)
        self.status = status
        self.code = code

    @classmethod
    def of_answer(cls, url: str, status: int, refusal: dict[str, str]) -> _Failure:
        code, message = refusal.get("Code") or str(status), (refusal.get("Message") or "").rstrip(".")
        is_locked = _LOCKED.search(f"{code} {message}") and "checksum" not in message
        cure = _RETAINED if is_locked else _CURES.get(code)
        return cls(url, f"the server answers {code}: {message}{f'; {cure}' if cure else ''}", status, code)


class S3:
    """Implements `targets.Target`."""

    def __init__(self, bucket: S3Place) -> None:
        self._bucket = bucket
        self._server = _Server(bucket.name)
        self._deletes_batches = True

    def create(self, folder: str) -> None:
        """A bucket has no folders."""

    def names(self, folder: str) -> list[str]:
        prefix = f"{self._bucket.prefix}{folder}/"
        found = {key.removeprefix(prefix).rstrip("/") for key in self._server.listing(prefix)}
        return list(found - {""})  # web consoles store an empty object for a folder

    def size(self, name: str) -> int | None:
        key = self._bucket.prefix + name
        try:
            return int(self._server.send("head_object", Key=key)["ContentLength"])
        except KeyError:
            raise _Failure(self._server.url(key), _NOT_S3) from None
        except _Failure as failure:
            if failure.status not in (*_BAD_KEYS, 404):
                raise
        try:  # the answer to HEAD has no body, so it is the same for a missing file and a missing bucket
            self._server.get(key)["Body"].close()
        except FileNotFoundError:
            return None
        except PermissionError:
            pass
        return self._server.listing(key).get(key)

    @contextmanager
    def reading(self, name: str) -> Iterator[Any]:
        with io.BufferedReader(_Download(self._server, self._bucket.prefix + name), BLOCK_BYTES) as source:
            yield source

    @contextmanager
    def writing(self, name: str) -> Iterator[Any]:
        upload = _Upload(self._server, self._bucket.prefix + name)
        try:
            yield upload.write
            upload.complete()
        except BaseException:
            upload.abort()
            raise

    def delete(self, folder: str, names: Sequence[str]) -> None:
        keys = [f"{self._bucket.prefix}{folder}/{name}" for name in names]
        self._delete_each(keys[:1])  # a batch continues after a refusal, so it would leave a hole behind a locked file
        for start in range(1, len(keys), DELETIONS_MAX):
            batch = keys[start : start + DELETIONS_MAX]
            if not (self._deletes_batches and self._maybe_delete_batch(batch)):
                self._delete_each(batch)
                self._deletes_batches = False

    def path(self, name: str) -> None:
        return None

    def _delete_each(self, keys: list[str]) -> None:
        for key in keys:
            try:
                self._server.call("delete_object", Key=key)
            except _Failure as failure:
                if failure.code != "NoSuchKey":  # Google's answer; AWS reports success
                    raise

    def _maybe_delete_batch(self, keys: list[str]) -> bool:
        """False if the server lacks this request."""
        try:
            answer = self._server.call("delete_objects", Delete={"Objects": [{"Key": k} for k in keys], "Quiet": True})
        except _Failure as failure:
            if failure.status in _UNSUPPORTED:
                return False
            raise
        for refusal in answer.get("Errors", ()):
            if refusal.get("Code") != "NoSuchKey":
                raise _Failure.of_answer(self._server.url(refusal.get("Key", "")), 200, refusal)
        return True


class _Server:
    """The requests to one bucket. Threads may share it."""

    def __init__(self, bucket: str) -> None:
        self._bucket = bucket
        self._client: Any = None
        self._renewed_s = -math.inf
        self._lists_by_marker = False

    def url(self, key: str) -> str:
        return f"{SCHEME}{self._bucket}/{key}"

    def send(self, operation: str, **parameters: Any) -> Any:
        """The answer to a request, or `_Failure`."""
        try:
            client = self._client = self._client or _new_client()
            return getattr(client, operation)(Bucket=self._bucket, **parameters)
        except Exception as error:  # boto3 also raises the errors of its parser, of urllib3 and of files with keys
            url = self.url(parameters.get("Key") or parameters.get("Prefix", ""))
            answer = getattr(error, "response", None)
            if isinstance(answer, dict) and "Error" in answer:
                status = answer.get("ResponseMetadata", {}).get("HTTPStatusCode", _NO_ANSWER)
                raise _Failure.of_answer(url, status, answer["Error"]) from error
            is_garbled = type(error).__name__ == "ResponseParserError"  # its text is the whole answer
            raise _Failure(url, _NOT_S3 if is_garbled else str(error)) from error

    def call(self, operation: str, **parameters: Any) -> Any:
        """Like `send`, but a refusal makes it search for new keys: a client reads the files with keys only once."""
        try:
            return self.send(operation, **parameters)
        except _Failure as failure:
            now_s = system.clock.monotonic()
            if failure.status not in (*_BAD_KEYS, _NO_ANSWER) or now_s < self._renewed_s + RENEWAL_S:
                raise
            self._client, self._renewed_s = None, now_s
            if failure.status == _NO_ANSWER:
                raise
        return self.send(operation, **parameters)

    def get(self, key: str, **parameters: Any) -> Any:
        """Begin a download. FileNotFoundError and PermissionError as in `Target.reading`."""
        url = self.url(key)
        for request in (self.send, self.call):
            try:
                return request("get_object", Key=key, **parameters)
            except _Failure as failure:
                if failure.code == "InvalidObjectState":
                    raise PermissionError(errno.EACCES, _ARCHIVED, url) from failure
                if failure.status not in (*_BAD_KEYS, 404):
                    raise
                # AWS answers 403 for a missing file unless the keys may list the whole bucket.
                if failure.code == "NoSuchKey" or key not in self.listing(key):
                    raise FileNotFoundError(errno.ENOENT, "no such file", url) from failure
                refused = failure
        if refused.code.startswith(("AccessDenied", "KMS.")):
            raise PermissionError(errno.EACCES, _FORBIDDEN, url) from refused
        raise refused

    def listing(self, prefix: str) -> dict[str, int]:
        """The sizes of all keys with a prefix, up to the next slash. It is whole, or `_Failure`."""
        if not self._lists_by_marker:
            try:
                if (found := self._pages("list_objects_v2", "ContinuationToken", prefix)) is not None:
                    return found
            except _Failure as failure:
                if failure.code != "NotImplemented":
                    raise
        if (found := self._pages("list_objects", "Marker", prefix)) is None:
            raise _Failure(self.url(prefix), "the server cuts a listing short and does not continue it")
        self._lists_by_marker = True
        return found

    def _pages(self, operation: str, cursor: str, prefix: str) -> dict[str, int] | None:
        """None if a page does not lead to the next one. Pages may be empty, for example among delete markers."""
        found: dict[str, int] = {}
        place: dict[str, str] = {}
        while True:
            page = self.call(operation, Prefix=prefix, Delimiter="/", **place)
            if not page.keys() & {"IsTruncated", "Name", "Contents", "CommonPrefixes", "KeyCount"}:
                raise _Failure(self.url(prefix), _NOT_S3)
            found |= {each["Key"]: each.get("Size", 0) for each in page.get("Contents", ())}
            found |= {each["Prefix"]: 0 for each in page.get("CommonPrefixes", ())}
            if not page.get("IsTruncated"):
                return found
            following = page.get(f"Next{cursor}") or (cursor == "Marker" and max(found, default=""))
            if not following or following == place.get(cursor):
                return None
            place = {cursor: following}


def _new_client() -> Any:
    client = boto3.session.Session().client("s3", config=_CONFIG)
    for operation in ("PutObject", "UploadPart", "DeleteObjects"):
        client.meta.events.register(f"before-call.s3.{operation}", _use_md5)
    client.meta.events.register("needs-retry.s3", _pause_if_busy)
    return client


def _use_md5(params: dict[str, Any], context: dict[str, Any], **_: object) -> None:
    """Object Lock and batches of deletions need a checksum, and only this one is known to all servers."""
    if context.get("endpoint_properties", {}).get("backend") == "S3Express":  # except AWS's directory buckets
        return
    body = params["body"]
    digest = hashlib.md5(body if isinstance(body, bytes) else body.getvalue(), usedforsecurity=False).digest()
    params["headers"]["Content-MD5"] = base64.b64encode(digest).decode()
    context.pop("checksum", None)


def _pause_if_busy(response: Any, attempts: int, **_: object) -> float | None:
    """boto3 retries AWS's `SlowDown`, but not the status 429 of other servers."""
    return BUSY_S if response and response[0].status_code == 429 and attempts < ATTEMPTS_MAX else None


class _Download(io.RawIOBase):
    """One object. It continues after a cut connection, and raises instead of ending early."""

    _body: Any = None

    def __init__(self, server: _Server, key: str) -> None:
        self._server = server
        self._key = key
        answer = server.get(key)
        self._body, self._tag, self._size = answer["Body"], answer.get("ETag"), answer.get("ContentLength")
        self._done = 0  # bytes that the caller has
        self._surplus = 0  # bytes of the body that the caller already has
        if answer.get("ContentType", "").startswith("text/html"):  # the page of a proxy
            self.close()
            raise _Failure(server.url(key), _NOT_S3)
        if self._size is None:  # the end of such a body looks like a cut
            self._size = server.listing(key).get(key, math.inf)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if self._done >= self._size:
            return 0
        for attempt in range(ATTEMPTS_MAX):
            if attempt:
                self._continue()
            if block := self._block(min(len(buffer), BLOCK_BYTES)):
                buffer[: len(block)] = block
                self._done += len(block)
                return len(block)
        reason = f"the connection broke {ATTEMPTS_MAX} times after {self._done} bytes of the file: try again"
        raise _Failure(self._server.url(self._key), reason)

    def close(self) -> None:
        if self._body is not None:
            self._body.close()
        super().close()

    def _block(self, size: int) -> bytes:
        """Empty if the connection has failed."""
        with suppress(Exception):  # of boto3, urllib3, TLS or the socket; a new connection is the cure for all
            while self._surplus and (skipped := self._body.read(min(self._surplus, BLOCK_BYTES))):
                self._surplus -= len(skipped)
            return bytes(self._body.read(size))
        return b""

    def _continue(self) -> None:
        self._body.close()
        answer = self._server.get(self._key, **({"Range": f"bytes={self._done}-"} if self._done else {}))
        self._body = answer["Body"]
        self._surplus = 0 if answer["ResponseMetadata"]["HTTPStatusCode"] == 206 else self._done
        left = self._size - self._done + self._surplus
        if answer.get("ContentLength", left) != left or (self._tag and answer.get("ETag", self._tag) != self._tag):
            raise _Failure(self._server.url(self._key), "the file was replaced during its download: try again")


class _Upload:
    """One object: a single request if it is small, else parts. R2 demands one size of all parts but the last."""

    def __init__(self, server: _Server, key: str) -> None:
        self._server = server
        self._key = key
        self._place = {"Key": key}
        self._buffer = bytearray()
        self._parts: list[dict[str, object]] = []

    def write(self, data: bytes) -> None:
        self._buffer += data
        while len(self._buffer) > PART_BYTES:
            self._send_part()

    def complete(self) -> None:
        if self._parts:
            self._send_part()
            self._server.call("complete_multipart_upload", **self._place, MultipartUpload={"Parts": self._parts})
            return
        try:
            self._field("ETag", "put_object", Body=bytes(self._buffer))
        except _Failure as failure:
            if _RETAINED not in str(failure) or not self._is_stored():
                raise

    def abort(self) -> None:
        if "UploadId" in self._place:
            with suppress(_Failure):
                self._server.call("abort_multipart_upload", **self._place)

    def _is_stored(self) -> bool:
        """Whether an earlier attempt has arrived, though its answer has not. A lock then refuses the next one."""
        with suppress(OSError), closing(_Download(self._server, self._key)) as stored:
            return io.BufferedReader(stored).read(len(self._buffer) + 1) == self._buffer
        return False

    def _send_part(self) -> None:
        if not self._parts:
            self._place["UploadId"] = self._field("UploadId", "create_multipart_upload")
        number = len(self._parts) + 1
        tag = self._field("ETag", "upload_part", PartNumber=number, Body=bytes(memoryview(self._buffer)[:PART_BYTES]))
        self._parts.append({"PartNumber": number, "ETag": tag})
        del self._buffer[:PART_BYTES]

    def _field(self, name: str, operation: str, **parameters: Any) -> str:
        """A field of the answer. Status 200 alone proves nothing: it may come from a proxy."""
        if not (found := self._server.call(operation, **self._place, **parameters).get(name)):
            raise _Failure(self._server.url(self._key), _NOT_S3)
        return str(found)
