"""A node accepts the example of each operation below /v1, together with the defaults that generated clients send."""

import json
import re
import shlex

import httpx

from quorate.api.http.openapi.document import EXAMPLE_URL

SHORTER = {"wait": 0, "seconds": 0.01}  # than their defaults
NOT_SENT = "add_member"  # the node would connect to the address of the example
MALFORMED = re.compile(r'"code": (3|13),|^404 page not found|^Method Not Allowed|^Internal Server Error')


def test_examples_and_defaults_are_accepted(quorate_node):
    """An example may name a user, member or revision that the node lacks."""
    refused = {}
    with httpx.Client(base_url=f"http://{quorate_node.endpoint}", timeout=60) as http:
        paths = http.get("/openapi.json").json()["paths"]
        operations = [each for path, item in paths.items() if not path.startswith("/v3/") for each in item.values()]
        assert len(operations) > 60
        for operation in (each for each in operations if each["operationId"] != NOT_SENT):
            http.put("/v1/keys/greeting", content="{}").raise_for_status()  # a value that PATCH can change
            _, *words, url = shlex.split(operation["description"].splitlines()[-1])
            options = dict(zip(words[::2], words[1::2], strict=True))
            defaults = {
                each["name"]: json.dumps(SHORTER.get(each["name"], each["schema"]["default"])).strip('"')
                for each in operation.get("parameters", ())
                if "default" in each["schema"]
            }
            target = httpx.URL(url.removeprefix(EXAMPLE_URL)).copy_merge_params(defaults)
            as_curl = {"Content-Type": "application/x-www-form-urlencoded"}
            answer = http.request(options.get("-X", "GET"), target, content=options.get("-d"), headers=as_curl)
            if MALFORMED.search(answer.text):
                refused[operation["operationId"]] = answer.text
    assert refused == {}


def test_clients_that_were_generated_from_earlier_documents_may_send_an_empty_key(quorate_node):
    with httpx.Client(base_url=f"http://{quorate_node.endpoint}/v1", timeout=60) as http:
        revision = http.put("/keys/old/a?key=", content="1").json()["mod_revision"]
        assert http.get("/keys/old/a?key=").json()["value"] == "1"
        changes = http.get(f"/watch?key=&prefix=old/&since={revision - 1}").json()["events"]
        assert [change["key"] for change in changes] == ["old/a"]
        assert [http.get(path).status_code for path in ("/keys/?key=", "/watch?key=")] == [400, 400]
