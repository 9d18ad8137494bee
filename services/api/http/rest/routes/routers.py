"""All routes below /v1. Their names are stable, because generated clients use them."""

from typing import Final

from fastapi import APIRouter
from fastapi.routing import APIRoute

from quorate.api.http.rest.routes import (
    access,
    backups,
    browse,
    clients,
    cluster,
    doctor,
    files,
    keys,
    leases,
    locks,
    maintenance,
    processes,
    transactions,
    undo,
    watch,
)

PREFIX: Final = "/v1"
MODULES: Final = (
    keys,
    transactions,
    watch,
    browse,
    undo,
    files,
    leases,
    locks,
    cluster,
    doctor,
    processes,
    clients,
    maintenance,
    backups,
    access,
)
TAGS: Final = [
    {"name": keys.TAG, "description": "Keys as text, for people with curl."},
    {"name": browse.TAG, "description": "Folders, searches, histories, differences, and what fills the store."},
    {"name": "Leases", "description": "What keeps keys alive, and the locks and elections built on it."},
    {"name": cluster.TAG, "description": "Members, processes, space, and what is to be done."},
    {"name": clients.TAG, "description": "The load of each client, and the limits of users."},
    {"name": access.TAG, "description": "Users and roles."},
]


def router() -> APIRouter:
    """The router for all paths below /v1."""
    pages = APIRouter(prefix=PREFIX, generate_unique_id_function=_name_of)
    for module in MODULES:
        pages.include_router(module.router)
    return pages


def _name_of(route: APIRoute) -> str:
    return route.name
