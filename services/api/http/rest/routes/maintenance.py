"""/v1/alarms, compact and defragment: manage the space of the database."""

from typing import Self

from pydantic import Field, model_validator

from quorate.api.http.rest.models import REVISION, UNDERSTOOD, Body, Model
from quorate.api.http.rest.revisions import OR_TIME, Point, resolve_for_write
from quorate.api.http.rest.routing import api_router
from quorate.api.http.rest.store import Reader, RestStore, Writer
from quorate.proto import rpc_pb2 as rpc

router = api_router("Cluster")


class Alarm(Model):
    """An alarm that blocks writes until it is disarmed."""

    member: str = Field(description="Id of the member, hexadecimal.")
    alarm: str = Field(description="`NOSPACE` or `CORRUPT`.", examples=["NOSPACE"])


class Compaction(Body):
    """The revision to compact."""

    revision: Point | None = Field(
        default=None, description=f"Oldest revision to keep. Default: the current one. {OR_TIME}"
    )

    @model_validator(mode="after")
    def _is_meant(self) -> Self:
        self.reject_null("revision")
        return self


class Compacted(Model):
    """The oldest revision after the compaction."""

    compact_revision: int = Field(description="The oldest revision that can be read.")
    revision: int = Field(description=REVISION)
    understood: str | None = Field(default=None, description=UNDERSTOOD)


class Defragmented(Model):
    """The size of this member's database."""

    before: int = Field(description="Size of the database file before, in bytes.")
    after: int = Field(description="Size of the database file now, in bytes.")


@router.get("/alarms", summary="List alarms")
async def list_alarms(store: Reader) -> list[Alarm]:
    return await _alarms(store, rpc.AlarmRequest())


@router.delete("/alarms", summary="Disarm all alarms")
async def end_alarms(store: Writer) -> list[Alarm]:
    """Free space first. Otherwise, the next write raises a NOSPACE alarm again."""
    return await _alarms(store, rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE))


@router.post("/compact", summary="Compact the history", response_model_exclude_none=True)
async def compact(store: Writer, wanted: Compaction) -> Compacted:
    if wanted.revision is not None:
        revision = await resolve_for_write(store, "revision", wanted.revision)
    else:
        probe = rpc.RangeRequest(key=b"\0", count_only=True)
        revision = (await store.range(probe)).header.revision
    answer = await store.call("KV/Compact", rpc.CompactionRequest(revision=revision), rpc.CompactionResponse)
    return Compacted(compact_revision=revision, revision=answer.header.revision)


@router.post("/defragment", summary="Release the free space of this member's database, which continues to serve")
async def defragment(store: Writer) -> Defragmented:
    before = await store.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
    await store.call("Maintenance/Defragment", rpc.DefragmentRequest(), rpc.DefragmentResponse)
    after = await store.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
    return Defragmented(before=before.dbSize, after=after.dbSize)


async def _alarms(store: RestStore, request: rpc.AlarmRequest) -> list[Alarm]:
    """The active alarms, or the ones that the request disarmed."""
    if request.action == rpc.AlarmRequest.GET:
        found = await store.call("Maintenance/Alarm", request, rpc.AlarmResponse)
        return [Alarm(member=f"{each.memberID:x}", alarm=rpc.AlarmType.Name(each.alarm)) for each in found.alarms]
    ended = []
    for each in await _alarms(store, rpc.AlarmRequest()):
        request.memberID, request.alarm = int(each.member, 16), rpc.AlarmType.Value(each.alarm)
        await store.call("Maintenance/Alarm", request, rpc.AlarmResponse)
        ended.append(each)
    return ended
