"""An S3 server on loopback that enforces the rules in which providers differ. It checks key ids, not signatures.

with s3.serving(monkeypatch, s3.PROVIDERS["r2"]) as server:   # sets AWS_* for this process and its children
    ...                                                       # use s3://bucket/any/prefix
    assert server.requests["put"] == 3
"""

import base64
import hashlib
import os
import re
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from xml.sax.saxutils import escape, unescape

import pytest

BUCKET = "bucket"
KEY_ID, SECRET = "tester", "secret-of-the-test"


class Refusal(NamedTuple):
    status: int
    code: str
    message: str = "refused"


DENIED = Refusal(403, "AccessDenied", "Access Denied")
NO_KEY = Refusal(404, "NoSuchKey", "The specified key does not exist.")
NOT_IMPLEMENTED = Refusal(501, "NotImplemented", "A header or query requested a function that is not implemented.")


@dataclass(frozen=True)
class Rules:
    """The behaviour of a provider. The defaults are those of a plain bucket of AWS."""

    uploads_need_checksum: bool = False  # Object Lock
    batches_need_md5: bool = False
    knows_new_checksums: bool = True  # x-amz-checksum-*
    equal_parts: bool = False
    part_bytes_min: int = 5 << 20
    batch_refusal: Refusal | None = None  # of every DeleteObjects
    deletes_missing: bool = True  # else NoSuchKey
    page_max: int = 1000
    knows_tokens: bool = True  # else it answers ListObjectsV2 as ListObjects
    knows_ranges: bool = True
    hides_missing: bool = False  # 403 for a missing key: the right to list is limited to a prefix
    versioned: bool = False  # a deletion leaves a marker, which takes its place in a page
    lock: Refusal | None = None  # for deleting or replacing a key in `Server.locked`
    busy: Refusal = Refusal(503, "SlowDown", "Please reduce your request rate.")  # noqa: RUF009 - immutable


PROVIDERS = {
    "aws": Rules(),
    "aws-object-lock": Rules(uploads_need_checksum=True, versioned=True),
    "aws-rights-for-a-prefix": Rules(hides_missing=True),
    "r2": Rules(
        equal_parts=True,
        knows_new_checksums=False,
        lock=Refusal(403, "ObjectLockedByBucketPolicy", "The object is locked by the bucket policy."),
        busy=Refusal(429, "TooManyRequests", "Rate limit exceeded."),
    ),
    "google": Rules(
        knows_new_checksums=False,
        batch_refusal=NOT_IMPLEMENTED._replace(status=400),
        deletes_missing=False,
        lock=Refusal(403, "RetentionPolicyNotMet", "The object is subject to the bucket's retention policy."),
        busy=Refusal(429, "TooManyRequests", "The object exceeded the rate limit for mutations."),
    ),
    "google-older": Rules(
        batch_refusal=Refusal(400, "InvalidArgument", "Invalid argument."), deletes_missing=False, knows_tokens=False
    ),
    "backblaze": Rules(uploads_need_checksum=True, knows_new_checksums=False, versioned=True),
    "minio": Rules(batches_need_md5=True, lock=Refusal(400, "InvalidRequest", "Object is WORM protected")),
    "ceph": Rules(batches_need_md5=True, knows_new_checksums=False, knows_tokens=False, versioned=True),
    "proxy-without-ranges": Rules(knows_ranges=False),
}


class Answer(NamedTuple):
    status: int = 200
    body: bytes = b""
    headers: tuple[tuple[str, str], ...] = ()


class Cut(NamedTuple):
    """Carry out a request, and close the connection after so many bytes of the body; None sends no answer."""

    after_bytes: int | None = None


Fault = Callable[[str, str], Refusal | Answer | Cut | None]  # kind and key of a request -> what happens instead


class Server(ThreadingHTTPServer):
    """One bucket in memory. Tests read and change the fields.

    The kinds of requests are list, head, get, put, delete, batch, begin, part, complete and abort.
    """

    daemon_threads = True

    def __init__(self, rules: Rules) -> None:
        super().__init__(("127.0.0.1", 0), _Request)
        self.rules = rules
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, dict[int, bytes]] = {}
        self.markers: set[str] = set()
        self.archived: set[str] = set()
        self.forbidden: set[str] = set()
        self.locked: set[str] = set()
        self.key_ids = {KEY_ID}
        self.requests: Counter[str] = Counter()
        self.fault: Fault = lambda _kind, _key: None
        self.alone = threading.Lock()

    @property
    def environment(self) -> dict[str, str]:
        """The variables that tell boto3 everything, so that it looks nowhere else."""
        return {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.server_port}",
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
        }

    def fail(self, kind: str, *outcomes: Refusal | Answer | Cut) -> None:
        """Give the next requests of a kind these outcomes."""
        left = list(outcomes)
        self.fault = lambda asked, _key: left.pop(0) if left and asked == kind else None

    def handle_error(self, *_: object) -> None:
        """A client may close its connection at any time."""


@contextmanager
def serving(monkeypatch: pytest.MonkeyPatch, rules: Rules = PROVIDERS["aws"]) -> Iterator[Server]:
    with Server(rules) as server:
        for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
            monkeypatch.delenv(name)
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def _xml(tag: str, *inner: str, **fields: object) -> str:
    texts = (f"<{name}>{escape(str(value))}</{name}>" for name, value in fields.items())
    return f"<{tag}>{''.join(texts)}{''.join(inner)}</{tag}>"


def _md5(content: bytes) -> bytes:
    return hashlib.md5(content, usedforsecurity=False).digest()


def _tag(content: bytes) -> tuple[str, str]:
    return "ETag", f'"{_md5(content).hex()}"'


class _Request(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def log_message(self, *_: object) -> None:
        """`Server.requests` counts instead."""

    def serve(self) -> None:
        url = urlsplit(self.path)
        self.bucket, _, self.key = unquote(url.path[1:]).partition("/")
        self.query = dict(parse_qsl(url.query, keep_blank_values=True))
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.rules, kind = self.server.rules, self._kind()
        with self.server.alone:
            self.server.requests[kind] += 1
        fault = self.server.fault(kind, self.key)
        with self.server.alone:
            is_replaced = isinstance(fault, Refusal | Answer)
            answer = fault if is_replaced else self._refusal(kind) or getattr(self, f"_{kind}")()
        if isinstance(answer, Refusal):
            answer = Answer(answer.status, _xml("Error", Code=answer.code, Message=answer.message).encode())
        assert isinstance(answer, Answer)
        self.close_connection = isinstance(fault, Cut)
        if fault == Cut():
            return
        self.send_response(answer.status)
        for name, value in (("Content-Length", str(len(answer.body))), *answer.headers):
            self.send_header(name, value)
        self.end_headers()
        if kind != "head":
            self.wfile.write(answer.body[: fault.after_bytes] if isinstance(fault, Cut) else answer.body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve  # noqa: N815 - the names of http.server

    def _kind(self) -> str:
        if "uploadId" in self.query:
            return {"PUT": "part", "POST": "complete", "DELETE": "abort"}[self.command]
        if self.command == "POST":
            return "begin" if "uploads" in self.query else "batch"
        return self.command.lower() if self.key else "list"

    def _refusal(self, kind: str) -> Refusal | None:
        signed = re.search(r"Credential=([^/]*)", self.headers.get("Authorization", ""))
        md5 = self.headers.get("Content-MD5")
        has_new = any(re.match(r"x-amz-(sdk-checksum|checksum-|trailer)", name.lower()) for name in self.headers)
        if not signed or signed[1] not in self.server.key_ids:
            return Refusal(403, "InvalidAccessKeyId", "The key id does not exist in our records.")
        if self.bucket != BUCKET:
            return Refusal(404, "NoSuchBucket", "The specified bucket does not exist")
        if md5 and base64.b64decode(md5) != _md5(self.body):
            return Refusal(400, "BadDigest")
        if kind == "batch" and self.rules.batch_refusal:
            return self.rules.batch_refusal
        if has_new and not self.rules.knows_new_checksums:
            return Refusal(400, "InvalidArgument", "Unsupported header 'x-amz-checksum-crc32'")
        if kind == "batch" and not md5 and (self.rules.batches_need_md5 or not has_new):
            return Refusal(400, "MissingContentMD5", "Missing required header for this request: Content-Md5.")
        if kind in ("put", "part") and self.rules.uploads_need_checksum and not (md5 or has_new):
            return Refusal(400, "InvalidRequest", "A checksum header is required with Object Lock parameters")
        if "uploadId" in self.query and self.query["uploadId"] not in self.server.uploads:
            return Refusal(404, "NoSuchUpload")
        return None

    def _list(self) -> Answer:
        prefix, objects = self.query.get("prefix", ""), self.server.objects
        by_token = self.rules.knows_tokens and "list-type" in self.query
        after = bytes.fromhex(self.query.get("continuation-token", "")).decode() or self.query.get("marker", "")

        def entries(keys: set[str]) -> set[str]:
            rests = (key.removeprefix(prefix) for key in keys if key.startswith(prefix))
            return {prefix + "".join(rest.partition("/")[:2]) for rest in rests}

        live = entries(set(objects))
        left = sorted(each for each in live | entries(self.server.markers) if each > after)
        page = left[: self.rules.page_max]
        rows = [
            _xml("Contents", Key=quote(each), Size=len(objects[each]))
            if each in objects
            else _xml("CommonPrefixes", Prefix=quote(each))
            for each in page
            if each in live
        ]
        fields = {"IsTruncated": str(page != left).lower(), "EncodingType": "url"}
        if page != left:
            fields |= (
                {"NextContinuationToken": page[-1].encode().hex()} if by_token else {"NextMarker": quote(page[-1])}
            )
        return Answer(body=_xml("ListBucketResult", *rows, **fields).encode())

    def _head(self) -> Answer | Refusal:
        if (content := self.server.objects.get(self.key)) is None:
            return DENIED if self.rules.hides_missing else NO_KEY
        return DENIED if self.key in self.server.forbidden else Answer(200, content, (_tag(content),))

    def _get(self) -> Answer | Refusal:
        if isinstance(whole := self._head(), Refusal):
            return whole
        if self.key in self.server.archived:
            return Refusal(403, "InvalidObjectState", "The operation is not valid for the object's storage class")
        if not (self.rules.knows_ranges and (wanted := re.fullmatch(r"bytes=(\d+)-", self.headers.get("Range", "")))):
            return whole
        rest = whole.body[int(wanted[1]) :]
        return Answer(206, rest, whole.headers) if rest else Refusal(416, "InvalidRange")

    def _put(self) -> Answer | Refusal:
        return self._store(self.body) or Answer(headers=(_tag(self.body),))

    def _delete(self) -> Answer | Refusal:
        return self._remove(self.key) or Answer(204)

    def _batch(self) -> Answer | Refusal:
        keys = [unescape(key) for key in re.findall("<Key>(.*?)</Key>", self.body.decode())]
        if not 0 < len(keys) <= 1000:
            return Refusal(400, "MalformedXML")
        rows = [_xml("Error", Key=key, Code=no.code, Message=no.message) for key in keys if (no := self._remove(key))]
        return Answer(body=_xml("DeleteResult", *rows).encode())

    def _begin(self) -> Answer:
        self.server.uploads[upload := str(self.server.requests["begin"])] = {}
        return Answer(body=_xml("InitiateMultipartUploadResult", UploadId=upload).encode())

    def _part(self) -> Answer:
        self.server.uploads[self.query["uploadId"]][int(self.query["partNumber"])] = self.body
        return Answer(headers=(_tag(self.body),))

    def _complete(self) -> Answer | Refusal:
        parts = [part for _, part in sorted(self.server.uploads[self.query["uploadId"]].items())]
        sizes = {len(part) for part in parts[:-1]}
        if any(size < self.rules.part_bytes_min for size in sizes):
            return Refusal(400, "EntityTooSmall")
        if self.rules.equal_parts and (len(sizes) > 1 or len(parts[-1]) > len(parts[0])):
            return Refusal(400, "InvalidPart", "All non-trailing parts must have the same length.")
        self._abort()
        return self._store(b"".join(parts)) or Answer(body=_xml("CompleteMultipartUploadResult", ETag="1").encode())

    def _abort(self) -> Answer:
        del self.server.uploads[self.query["uploadId"]]
        return Answer(204)

    def _store(self, content: bytes) -> Refusal | None:
        if self.rules.lock and self.key in self.server.locked and self.key in self.server.objects:
            return self.rules.lock
        self.server.objects[self.key] = content
        return None

    def _remove(self, key: str) -> Refusal | None:
        if self.rules.lock and key in self.server.locked:
            return self.rules.lock
        if self.server.objects.pop(key, None) is None and not self.rules.deletes_missing:
            return NO_KEY
        if self.rules.versioned:
            self.server.markers.add(key)
        return None
