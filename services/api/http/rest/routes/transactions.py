"""/v1/txn: a transaction that can be typed.

{"if":   [{"key": "a", "mod_revision": 7}, {"key": "b", "exists": false}],
 "then": [{"put": "b", "value": "x"}, {"delete": "a"}],
 "else": [{"get": "a"}]}
"""

from typing import Any, Final, Literal, Self

from pydantic import Field, model_validator

from quorate.api.http.rest.budget import MIB, PAGE_BYTES
from quorate.api.http.rest.models import REVISION, Body, Model, Pair
from quorate.api.http.rest.names import joined, lease_id
from quorate.api.http.rest.problems import RestError
from quorate.api.http.rest.routing import LARGE_BODY, api_router
from quorate.api.http.rest.store import RestStore, Writer
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed, Code
from quorate.wire.ranges import prefix_end

LEASE: Final = "^[0-9a-fA-F]{1,16}$"
GETS_MAX: Final = 2  # single keys that fit into the budget whatever their values are
_RESULTS: Final = {
    "=": rpc.Compare.EQUAL,
    "!=": rpc.Compare.NOT_EQUAL,
    ">": rpc.Compare.GREATER,
    "<": rpc.Compare.LESS,
}
_TARGETS: Final = ("value", "value_base64", "mod_revision", "create_revision", "version", "lease", "exists")
_OPERATIONS: Final = ("put", "get", "delete", "get_prefix", "delete_prefix")

router = api_router("Keys")


class Condition(Body):
    """A key and one condition for it."""

    key: str | None = Field(default=None, description="The key.")
    key_base64: str | None = Field(default=None, description="The key in base64, if it is not text.")
    op: Literal["=", "!=", ">", "<"] = Field(default="=", description="The comparison.")
    exists: bool | None = Field(default=None, description="Whether the key must exist.")
    value: str | None = Field(default=None, description="The value.")
    value_base64: str | None = Field(default=None, description="The value in base64, if it is not text.")
    mod_revision: int | None = Field(default=None, ge=0, lt=2**63, description="Revision of the last change.")
    create_revision: int | None = Field(
        default=None, ge=0, lt=2**63, description="Revision at which the key was created."
    )
    version: int | None = Field(default=None, ge=0, lt=2**63, description="Changes since the key was created.")
    lease: str | None = Field(default=None, pattern=LEASE, description="Lease, hexadecimal; 0 for none.")

    @model_validator(mode="after")
    def _is_one(self) -> Self:
        if sum(getattr(self, name) is not None for name in _TARGETS) != 1:
            raise ValueError(f"give exactly one of {', '.join(_TARGETS)}")
        if self.exists is not None and self.op not in ("=", "!="):
            raise ValueError("exists is compared with = or !=")
        return self

    def compare(self) -> rpc.Compare:
        compare = rpc.Compare
        key = joined("key", self.key, self.key_base64)
        if not key:
            raise CallFailed.of(Code.INVALID_ARGUMENT, "a condition has no key")
        found = compare(key=key, result=_RESULTS[self.op])
        if self.exists is not None:
            found.target, found.version = compare.VERSION, 0
            found.result = compare.GREATER if self.exists == (self.op == "=") else compare.EQUAL
        elif self.lease is not None:
            found.target, found.lease = compare.LEASE, lease_id(self.lease)
        elif self.mod_revision is not None:
            found.target, found.mod_revision = compare.MOD, self.mod_revision
        elif self.create_revision is not None:
            found.target, found.create_revision = compare.CREATE, self.create_revision
        elif self.version is not None:
            found.target, found.version = compare.VERSION, self.version
        else:
            found.target, found.value = compare.VALUE, joined("value", self.value, self.value_base64) or b""
        return found


class Operation(Body):
    """One of `put`, `get`, `delete`, `get_prefix` and `delete_prefix`, with its key."""

    put: str | None = Field(default=None, description="Store `value` under this key.")
    get: str | None = Field(default=None, description="Read this key.")
    delete: str | None = Field(default=None, description="Delete this key.")
    get_prefix: str | None = Field(default=None, description="Read all keys with this prefix.")
    delete_prefix: str | None = Field(default=None, description="Delete all keys with this prefix.")
    base64: bool = Field(default=False, description="Whether the key is given in base64.")
    value: str | None = Field(default=None, description="For `put`: the value.")
    value_base64: str | None = Field(default=None, description="For `put`: the value in base64, if it is not text.")
    lease: str = Field(default="0", pattern=LEASE, description="For `put`: the lease, hexadecimal.")

    @model_validator(mode="after")
    def _is_one(self) -> Self:
        if sum(getattr(self, name) is not None for name in _OPERATIONS) != 1:
            raise ValueError(f"give exactly one of {', '.join(_OPERATIONS)}")
        if self.put is None and (self.value is not None or self.value_base64 is not None):
            raise ValueError("only put has a value")
        if self.put is not None and self.value is None and self.value_base64 is None:
            raise ValueError('put needs value or value_base64; an empty value is ""')
        return self

    def request(self) -> rpc.RequestOp:
        name = next(name for name in _OPERATIONS if getattr(self, name) is not None)
        text = getattr(self, name)
        key = joined(name, None, text) if self.base64 else joined(name, text, None)
        if not key:
            raise CallFailed.of(Code.INVALID_ARGUMENT, f"{name} has no key")
        end = prefix_end(key) if name.endswith("_prefix") else b""
        if name == "put":
            value = joined("value", self.value, self.value_base64) or b""
            return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=lease_id(self.lease)))
        if name.startswith("get"):
            return rpc.RequestOp(request_range=rpc.RangeRequest(key=key, range_end=end))
        return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key, range_end=end))


class Transaction(Body):
    """If all conditions hold, runs the operations of `then`, else those of `else`, in one revision."""

    model_config = Model.model_config | {
        "json_schema_extra": {
            "example": {
                "if": [{"key": "greeting", "exists": False}],
                "then": [{"put": "greeting", "value": "hello"}],
                "else": [{"get": "greeting"}],
            }
        }
    }

    conditions: list[Condition] = Field(
        default=[], alias="if", fail_fast=True, description="Conditions that must all hold."
    )
    then: list[Operation] = Field(default=[], fail_fast=True, description="Operations if the conditions hold.")
    otherwise: list[Operation] = Field(
        default=[], alias="else", fail_fast=True, description="Operations if they do not."
    )


class Result(Model):
    """The result of one operation."""

    put: bool | None = Field(default=None, description="Whether the key was stored.")
    deleted: int | None = Field(default=None, description="Number of deleted keys.")
    keys: list[Pair] | None = Field(default=None, description="The keys that were read.")


class Outcome(Model):
    """The result of a transaction."""

    succeeded: bool = Field(description="Whether the conditions held, so that `then` was run.")
    revision: int = Field(description=REVISION)
    results: list[Result] = Field(description="One result for each operation.")


@router.post(
    "/txn", summary="Compare and change several keys at once", dependencies=LARGE_BODY, response_model_exclude_none=True
)
async def transact(store: Writer, wanted: Transaction) -> Outcome:
    if max(len(wanted.conditions), len(wanted.then), len(wanted.otherwise)) > store.services.txn_ops_max:
        raise CallFailed(errors.TOO_MANY_OPS)
    request = rpc.TxnRequest(
        compare=[condition.compare() for condition in wanted.conditions],
        success=[operation.request() for operation in wanted.then],
        failure=[operation.request() for operation in wanted.otherwise],
    )
    for branch in (request.success, request.failure):
        await _measure(store, [each.request_range for each in branch if each.HasField("request_range")])
    answer = await store.txn(request)
    results = [await _result(store, response) for response in answer.responses]
    return Outcome(succeeded=answer.succeeded, revision=answer.header.revision, results=results)


async def _measure(store: RestStore, reads: list[rpc.RangeRequest]) -> None:
    """Raise RestError if the reads of a branch find more than a page. Afterwards it would be too late: storage runs a
    transaction in one piece, and its writes are made.
    """
    if len(reads) <= GETS_MAX and not any(read.range_end for read in reads):
        return
    before = store.budget.held_bytes
    for read in reads:
        if store.budget.held_bytes - before > PAGE_BYTES or (await store.page(read)).more:
            detail = f"a transaction may read {PAGE_BYTES // MIB} MiB: list more with GET /v1/keys; nothing was changed"
            raise RestError(400, "too-much", detail, Code.RESOURCE_EXHAUSTED)


async def _result(store: RestStore, response: rpc.ResponseOp) -> Result:
    found: dict[str, Any] = {}
    match response.WhichOneof("response"):
        case "response_put":
            found["put"] = True
        case "response_delete_range":
            found["deleted"] = response.response_delete_range.deleted
        case _:
            found["keys"] = [Pair.of(kv) async for kv in store.budget.paced(response.response_range.kvs)]
    return Result(**found)
