"""Uses the client that openapi-python-client generates. The arguments are the URL and a token."""

import json
import sys
from io import BytesIO

from quorate_client import AuthenticatedClient
from quorate_client.api.cluster_v3 import cluster_member_list
from quorate_client.api.explore import undo
from quorate_client.api.keys import delete_key, import_keys, list_keys, read_key, store_key, transact, watch
from quorate_client.api.leases import grant_lease, renew_lease, revoke_lease
from quorate_client.models import Condition, MemberListRequest, NewLease, Operation, Transaction, Undo
from quorate_client.types import File

client = AuthenticatedClient(sys.argv[1], token=sys.argv[2])
seen = {}

first = store_key.sync("python/a b", client=client, body=File(BytesIO(b"one")))
store_key.sync("python/a b", client=client, body=File(BytesIO(b"two")), if_match=f'"{first.mod_revision}"')
seen["created"] = first.created
seen["values"] = [read_key.sync("python/a b", client=client, revision=at).value for at in (first.mod_revision, 0)]
changes = watch.sync(client=client, prefix="python/", since=first.mod_revision)
seen["watched"] = [change.value for change in changes.events]
seen["undone"] = undo.sync(client=client, body=Undo(revision=changes.revision)).restored

create = Transaction(if_=[Condition(key="python/t", exists=False)], then=[Operation(put="python/t", value="1")])
seen["succeeded"] = [transact.sync(client=client, body=create).succeeded for _ in range(2)]
seen["imported"] = import_keys.sync(client=client, body=File(BytesIO(b'{"python/i": "1"}'))).added

lease = grant_lease.sync(client=client, body=NewLease(ttl=600))
store_key.sync("python/held", client=client, body=File(BytesIO(b"1")), lease=lease.id)
seen["renewed"] = renew_lease.sync(lease.id, client=client).ttl
seen["listed"] = [pair.key for pair in list_keys.sync(client=client, prefix="python/").keys]
revoke_lease.sync_detailed(lease.id, client=client)
problem = read_key.sync("python/held", client=client)
seen["problem"] = [problem.status, problem.type_]

seen["deleted"] = delete_key.sync("python/t", client=client).deleted
seen["members"] = [each.name for each in cluster_member_list.sync(client=client, body=MemberListRequest()).members]
print(json.dumps(seen))
