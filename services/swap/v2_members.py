"""The names and URLs of the members of etcd 3.5, which keeps them in its v2 store.

Up to 3.5.19, a row of the database's bucket `members` is written once and never updated (etcd #19557). The store is in
the snapshot file, and the entries after that snapshot bring it up to date.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any, Final

from quorate.consensus.members.membership import Member
from quorate.consensus.raft.messages import EntryKind
from quorate.swap.etcd_log import NORMAL, EtcdEntry
from quorate.swap.translation import translate
from quorate.wire.varints import fields

UPDATE_NODE: Final = 2  # the type (2) of a ConfChange with a member's id (3) and its JSON (4)


def updated(members: Mapping[int, Member], root: dict[str, Any], applied: Iterable[EtcdEntry]) -> dict[int, Member]:
    """The same members with their present names and URLs. `root` has the top folders of the store, if there is a
    snapshot. Raises SwapRefused for an entry that wrote keys of the v2 API.
    """
    found = dict(members)

    def update(member_id: int, given: dict[str, Any]) -> None:
        if member_id in found:
            known = found[member_id].as_json()
            news = {name: given[name] for name in ("name", "clientURLs", "peerURLs") if given.get(name)}
            found[member_id] = Member.from_json(known | news)

    stored = root["0"]["Children"].get("members", {}).get("Children") if "0" in root else None
    for name, node in (stored or {}).items():
        for part in node["Children"].values():  # raftAttributes and attributes
            update(int(name, 16), json.loads(part["Value"]))
    for entry in applied:
        if entry.type != NORMAL:
            change = fields(entry.data)
            if change.get(2) == UPDATE_NODE:
                urls = json.loads(change[4])["peerURLs"]
                if not any(set(urls) & set(other.peer_urls) for other in found.values() if other.id != change[3]):
                    update(change[3], {"peerURLs": urls})  # etcd rejects the URL of another member
        elif entry.data and (translated := translate(entry)).kind == EntryKind.ATTR:
            published = json.loads(translated.payload)
            update(published["id"], published)
    return found
