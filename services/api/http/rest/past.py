"""The folders of a prefix at a past revision.

Storage knows those of the last few thousand revisions. For older ones, the keys are read one after the other, in parts
and without their values, and counted here.
"""

from contextlib import aclosing

from quorate.api.http.rest.budget import json_bytes
from quorate.api.http.rest.store import RestStore, common, readable_parts
from quorate.proto import explore_pb2 as explore
from quorate.proto import rpc_pb2 as rpc
from quorate.wire import errors
from quorate.wire.errors import CallFailed
from quorate.wire.ranges import OPEN_END, prefix_end


class Folders:
    """Collects keys, which come in byte order, as at most `limit` children of a prefix."""

    def __init__(self, prefix: bytes, delimiter: bytes, limit: int) -> None:
        self.children: list[explore.Child] = []
        self._from = len(prefix)
        self._delimiter = delimiter
        self._limit = limit
        self._folder = b""  # directly below the prefix; the path of its child may be deeper

    def add(self, key: bytes, mod_revision: int) -> bool:
        """Count a key. False if it needs a child beyond the limit."""
        if self._folder and key.startswith(self._folder):
            child = self.children[-1]
            child.keys += 1
            while not key.startswith(child.path):  # to the last but one delimiter, at most up to the folder's own
                cut = child.path.rfind(self._delimiter, 0, len(child.path) - 1)
                child.path = child.path[: cut + len(self._delimiter)]
            return True
        if len(self.children) == self._limit:
            return False
        cut = key.find(self._delimiter, self._from) if self._delimiter else -1
        if cut < 0:
            self._folder = b""
            self.children.append(explore.Child(path=key, keys=1, mod_revision=mod_revision))
        else:
            self._folder = key[: cut + len(self._delimiter)]
            deepest = key[: key.rindex(self._delimiter) + len(self._delimiter)]
            self.children.append(explore.Child(path=deepest, keys=1, folder=True))
        return True


async def tree(store: RestStore, question: explore.Tree, revision: int) -> explore.Answer:
    """The answer to a question for the tree, as of a revision. The caller sees only keys that it may read."""
    return await _recent_tree(store, question, revision) or await _counted_tree(store, question, revision)


async def _recent_tree(store: RestStore, question: explore.Tree, revision: int) -> explore.Answer | None:
    """The answer of storage; None if the revision is too old for that."""
    wanted = explore.PastTree(tree=question, revision=revision)
    children: list[explore.Child] = []
    while True:
        answer = await store.explore("local" if children else "current", past_tree=wanted)
        if answer.interrupted:
            return None
        children += answer.children
        wanted.tree.start, wanted.tree.limit = answer.next, question.limit - len(children)
        if not answer.next or not wanted.tree.limit or store.budget.has_page:
            answer.ClearField("children")
            answer.children.extend(children)
            return answer


async def _counted_tree(store: RestStore, question: explore.Tree, revision: int) -> explore.Answer:
    rights = await store.explore(rights=explore.Rights())
    if revision > rights.revision:
        raise CallFailed(errors.FUTURE_REV)
    if revision < rights.compact_revision:
        raise await store.compacted()
    whole = (question.prefix, prefix_end(question.prefix))
    parts = readable_parts(rights.grants, whole)
    if not parts:
        refusal = errors.PERMISSION_DENIED if rights.grants.user else errors.USER_EMPTY
        raise CallFailed(refusal)
    answer = explore.Answer(revision=revision, partial=parts != [whole])
    folders = Folders(question.prefix, question.delimiter, question.limit)
    for first, end in parts:
        request = rpc.RangeRequest(key=first or b"\0", range_end=end, revision=revision, count_only=True)
        answer.total += (await store.range(request)).count
        rest = common((first, end), (question.start, OPEN_END))
        if rest is None or answer.next:
            continue
        request = rpc.RangeRequest(key=rest[0] or b"\0", range_end=end, revision=revision, keys_only=True)
        async with aclosing(store.parts(request)) as responses:
            async for response in responses:
                async for pair in store.budget.paced(response.kvs):
                    known = len(folders.children)
                    if not folders.add(pair.key, pair.mod_revision):
                        answer.next = pair.key
                        break
                    if len(folders.children) > known:
                        store.budget.charge(json_bytes(pair.key))
                if answer.next:
                    break
    answer.children.extend(folders.children)
    return answer
