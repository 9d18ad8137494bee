"""/version: the version of the etcd API that this member implements, and Quorate's own version in a separate field."""

from typing import Final

from fastapi import APIRouter
from pydantic import BaseModel, Field

from quorate.api.http.node_view import NodeView
from quorate.wire.versions import CLUSTER_VERSION, ETCD_VERSION, release

QUORATE_VERSION: Final = release()


class Versions(BaseModel):
    """Versions of one member and its cluster."""

    etcdserver: str = Field(description="Release of etcd whose API the member speaks.", examples=[ETCD_VERSION])
    etcdcluster: str = Field(
        description="Version the members have agreed on, or not_decided.", examples=[CLUSTER_VERSION]
    )
    storage: str = Field(description="Version of the storage format, or unknown.", examples=[CLUSTER_VERSION])
    quorate: str = Field(description="Version of this software.", examples=["0.1.0"])


def router(node: NodeView) -> APIRouter:
    """Serve the page."""
    pages = APIRouter(tags=["Member"])

    @pages.get("/version", summary="Versions of this member and its cluster")
    async def versions() -> Versions:
        cluster = await node.cluster_version()
        return Versions(
            etcdserver=ETCD_VERSION,
            etcdcluster=cluster or "not_decided",
            storage=cluster or "unknown",
            quorate=QUORATE_VERSION,
        )

    return pages
