"""What is asked of etcd's v2 API: by name, the steps that `harness.callers.v2` performs one after the other."""

from typing import Final

KEYS: Final = {
    "a key": """
        GET /a
        PUT /a value=one
        GET /a
        GET /a/
        PUT /a value=two
        PUT /a/ value=three
        PUT /a
        GET /a?quorum=true
        HEAD /a
        HEAD /missing
        DELETE /a
        DELETE /a
        GET /a
    """,
    "a value in the query or in the form": """
        PUT /a?value=query
        PUT /a?value=query value=form
        PUT /a?value=one&value=two
        PUT /a?ttl=100 value=x&ttl=300
        PUT /a value=with+plus%20and%26and%3D
        PUT /a value=%C3%A4%E2%82%AC%F0%9F%98%80
        PUT /a value=%3Cb%3E%26%22%5C%0A%09%01%7F%E2%80%A8
        PUT /a value=%FF%FE
        GET /a
        POST /a?value=query value=form
        GET /a value=form
        DELETE /a?prevValue=no prevValue=x
        PUT /a Value=capital
        PUT /a &&value=x&&
        PUT /a value
        PUT /a =x
    """,
    "other bodies": """
        PUT /a {"value": "json"}
        GET /a
        PUT /a?value=query {"value": "json"}
    """,
    "names of keys": """
        PUT /%C3%A4 value=umlaut
        GET /%C3%A4
        PUT /with%20space value=x
        PUT /a%2Fb value=slash
        GET /a
        PUT /percent%25 value=x
        PUT /dots... value=x
        PUT /a%3Fb value=x
        PUT /.hidden value=x
        PUT /a%00b value=x
        GET /?sorted=true&recursive=true
    """,
    "paths that are not clean": """
        GET /v2/keys//a
        GET /v2/keys/a/../b?recursive=true
        PUT /v2/keys/a//b value=x
        GET /v2/keys/./a
        GET /v2/keys/a/.
        GET //v2/keys
        GET /v2/keysa
        GET /v2/key
        GET /v2/
        GET /v2
        PUT /a%2F%2Fb value=x
        GET /a/b
        PUT /c%2F..%2Fd value=x
        GET /d
    """,
    "directories": """
        PUT /a?dir=true
        PUT /a?dir=true
        PUT /a dir=true
        PUT /a/b value=x
        PUT /a/c/d/e value=y
        GET /a
        GET /a?recursive=true
        GET /a?recursive=true&sorted=true
        GET /a?sorted=true
        GET /a?dir=true
        GET /a/b?dir=true
        GET /a/c/d
        PUT /a value=x
        PUT /a/b/c value=x
        GET /a/b/c
        PUT /a/b?dir=true
        PUT /a/b?dir=true&value=x
        GET /a/b
        PUT /f value=x
        PUT /f?dir=true
        GET /f
        GET /
        GET /?recursive=true&sorted=true
    """,
    "deleting directories": """
        PUT /a/b/c value=x
        DELETE /a
        DELETE /a?dir=true
        DELETE /a/b?recursive=false&dir=true
        DELETE /a/b/c?dir=true
        DELETE /a/b?dir=true
        DELETE /a?recursive=true
        PUT /a?dir=true
        DELETE /a?dir=true
        DELETE /a?recursive=true
    """,
    "the root": """
        GET /
        GET /?recursive=true
        HEAD /
        PUT / value=x
        PUT /?dir=true
        PUT /?prevExist=true value=x
        PUT /?prevExist=true ttl=100
        PUT /?prevExist=false value=x
        PUT /?prevValue=x value=x
        DELETE /
        DELETE /?dir=true
        DELETE /?recursive=true
        DELETE /?prevValue=x
        DELETE /?prevIndex=7
        POST / value=x
        GET /?sorted=true
    """,
    "in order": """
        POST /q value=one
        POST /q value=two
        POST /q value=three&ttl=100
        POST /q?dir=true
        POST /q/ value=four
        GET /q?sorted=true
        GET /q/{1:020}
        DELETE /q/{1:020}
        GET /q?sorted=true&recursive=true
        PUT /f value=x
        POST /f value=x
        POST /q?prevExist=true value=x
        POST /q?prevValue=x value=x
        POST /q
        POST /new/deep value=x
    """,
    "created or replaced": """
        PUT /a?prevExist=true value=x
        PUT /a?prevExist=false value=x
        PUT /a?prevExist=false value=y
        PUT /a?prevExist=true value=z
        PUT /a?prevExist=true
        PUT /d?prevExist=false&dir=true
        PUT /d?prevExist=false&dir=true
        PUT /d?prevExist=true value=x
        PUT /d?prevExist=true&dir=true ttl=100
        PUT /d?prevExist=true&dir=true
        GET /d
        PUT /d/e/f?prevExist=false value=x
        PUT /a/b?prevExist=false value=x
        PUT /a/b?prevExist=true value=x
    """,
    "compared and swapped": """
        PUT /a value=one
        PUT /a?prevValue=two value=three
        PUT /a?prevValue=one value=two
        PUT /a?prevIndex={1} value=three
        PUT /a?prevIndex={2} value=three
        PUT /a?prevIndex={2}&prevValue=two value=four
        PUT /a?prevIndex={3}&prevValue=two value=four
        PUT /a?prevIndex={2}&prevValue=three value=four
        PUT /a?prevIndex={3}&prevValue=three value=four
        PUT /a?prevIndex=0 value=five
        PUT /a?prevExist=true&prevValue=five value=six
        PUT /a?prevExist=false&prevValue=six value=seven
        PUT /a?prevExist=true&prevIndex={1} value=seven
        PUT /missing?prevValue=x value=y
        PUT /missing?prevIndex=7 value=y
        PUT /d?dir=true
        PUT /d?prevValue=x value=y
        PUT /d?prevIndex={7} value=y
        PUT /a?prevValue=six ttl=100
        GET /a
        PUT /a?prevValue=%3C%26%3E value=y
    """,
    "compared and deleted": """
        PUT /a value=one
        DELETE /a?prevValue=two
        DELETE /a?prevIndex={2}
        DELETE /a?prevValue=two&prevIndex={2}
        DELETE /a?prevValue=one&prevIndex={1}
        DELETE /a?prevValue=one
        PUT /d/e value=x
        DELETE /d?prevValue=x
        DELETE /d?prevIndex={4}&recursive=true
        DELETE /d/e?prevExist=false
        DELETE /d?prevExist=false&dir=true
    """,
    "lifetimes": """
        PUT /a value=x&ttl=100
        GET /a
        PUT /a value=y
        PUT /a value=z&ttl=300
        PUT /a?prevExist=true value=z
        PUT /a?prevExist=true value=z&ttl=500
        PUT /a?prevExist=true ttl=
        GET /a
        PUT /d?dir=true ttl=100
        PUT /d/e value=x&ttl=300
        GET /d
        GET /d?recursive=true
        GET /?recursive=true&sorted=true
        PUT /d?prevExist=true ttl=500
        PUT /d?dir=true&prevExist=true ttl=500
        DELETE /d?recursive=true
        PUT /a value=x&ttl=1000000000
        PUT /a value=x&ttl=9223372036
        PUT /a value=x&ttl=9223372037
        GET /a
        PUT /a value=x&ttl=18446744073709551615
    """,
    "refreshed": """
        PUT /a?refresh=true ttl=100
        PUT /a value=x&ttl=100
        PUT /a?refresh=true ttl=300
        PUT /a?refresh=true ttl=300&value=y
        PUT /a?refresh=true ttl=300&value=
        PUT /a?refresh=true
        PUT /a?refresh=true ttl=
        PUT /a?refresh=false value=y
        PUT /a?refresh=true&prevExist=true ttl=100
        PUT /a?refresh=true&prevExist=false ttl=100
        PUT /new?refresh=true&prevExist=false ttl=100
        PUT /missing?refresh=true&prevExist=true ttl=100
        PUT /a?refresh=true&prevValue=y ttl=500
        PUT /a?refresh=true&prevValue=x ttl=500
        PUT /a?refresh=true&prevIndex={1} ttl=500
        GET /a
        PUT /d/e value=x
        PUT /d?refresh=true ttl=100
        PUT /d?refresh=true&dir=true ttl=100
        PUT /d?refresh=true&prevExist=true&dir=true ttl=100
        PUT /d?refresh=true&prevExist=true ttl=100
        GET /d?recursive=true
        POST /q?refresh=true ttl=100
        PUT /a?refresh=maybe ttl=100
    """,
    "a value left out of the answer": """
        PUT /a?noValueOnSuccess=true value=x
        PUT /a?noValueOnSuccess=true value=y
        PUT /a?noValueOnSuccess=true&prevExist=true value=y
        PUT /a?noValueOnSuccess=true&prevValue=y value=z
        PUT /a?noValueOnSuccess=true&prevValue=y value=z
        PUT /b?noValueOnSuccess=true&prevExist=false value=z
        POST /q?noValueOnSuccess=true value=z
        GET /a?noValueOnSuccess=true
        DELETE /a?noValueOnSuccess=true
        PUT /a?noValueOnSuccess=maybe value=x
    """,
    "hidden keys": """
        PUT /a/_b value=x
        PUT /a/c value=x
        GET /a
        GET /a/_b
        GET /a?recursive=true
        PUT /a/_d/e value=x
        GET /a/_d
        GET /a/_d?recursive=true
        GET /a?recursive=true
        PUT /_h/i value=x
        GET /
        GET /_h
        DELETE /a?dir=true
        DELETE /a/c
        GET /a
        DELETE /a?dir=true
        DELETE /_h?recursive=true
    """,
    "one that ends": """
        PUT /a value=x&ttl=1
        PUT /d?dir=true ttl=1
        PUT /d/e value=x
        open GET /a?wait=true
        open GET /d/e?wait=true
        read
        read
        leave
        read
        read
        leave
        GET /a
        GET /d
        GET /?recursive=true&sorted=true
        GET /?wait=true&recursive=true&waitIndex={4}
        GET /?wait=true&recursive=true&waitIndex={5}
    """,
    "not at all": """
        open GET /a?wait=true&stream=true
        PUT /a value=x&ttl=0
        read
        read
        leave
        GET /a
    """,
}

WAITING: Final = {
    "for the next change": """
        open GET /a?wait=true
        PUT /b value=x
        PUT /a value=y
        read
        read
        leave
        open GET /a?wait=true
        DELETE /a
        read
        leave
        open GET /a?wait=true
        PUT /a?prevExist=false value=x
        read
        leave
        open GET /a/b?wait=true
        PUT /a/b value=x
        PUT /c value=x
        leave
    """,
    "for a change that has been": """
        PUT /a value=one
        PUT /b value=two
        PUT /a value=three
        DELETE /b
        GET /a?wait=true&waitIndex={1}
        GET /a?wait=true&waitIndex={2}
        GET /b?wait=true&waitIndex={3}
        GET /?wait=true&waitIndex={2}&recursive=true
        open GET /?wait=true&waitIndex={5}&recursive=true
        PUT /c value=x
        read
        leave
        open GET /a?wait=true&waitIndex={7}
        PUT /a value=early
        PUT /a value=right
        read
        leave
        open GET /a?wait=true&waitIndex=0
        PUT /a value=next
        read
        leave
    """,
    "for a whole tree": """
        PUT /t/a/b value=x
        open GET /t?wait=true&recursive=true
        PUT /t/a/b value=y
        read
        leave
        open GET /t?wait=true
        PUT /t/a/b value=z
        PUT /t?prevExist=true&dir=true ttl=100
        read
        leave
        open GET /t?wait=true&recursive=true
        POST /t value=x
        read
        leave
        open GET /t/a/b?wait=true
        DELETE /t?recursive=true
        read
        leave
        open GET /?wait=true&recursive=true
        PUT /x value=x
        read
        leave
        open GET /other?wait=true&recursive=true
        PUT /otherwise value=x
        PUT /other value=x
        read
        leave
    """,
    "in a stream": """
        open GET /a?wait=true&stream=true&recursive=true
        PUT /a/b value=one
        PUT /a/c value=two
        DELETE /a/b
        PUT /a/b?prevExist=false value=three
        PUT /a/b?prevValue=three value=four
        DELETE /a/b?prevValue=four
        POST /a value=five
        PUT /a/b value=six&ttl=100
        read
        read
        read
        read
        read
        read
        read
        read
        leave
        PUT /a/b value=seven
        open GET /a?wait=true&stream=true&recursive=true&waitIndex={1}
        read
        leave
    """,
    "and not for what is hidden": """
        open GET /?wait=true&stream=true&recursive=true
        PUT /_h value=x
        PUT /a/_h value=x
        PUT /a/_h/i value=x
        PUT /a/b value=x
        read
        leave
        open GET /a/_h?wait=true&recursive=true
        PUT /a/_h value=y
        read
        leave
        GET /?wait=true&recursive=true&waitIndex={1}
        DELETE /_h
    """,
    "and not for what is refreshed": """
        PUT /a value=x&ttl=100
        open GET /a?wait=true
        PUT /a?refresh=true ttl=300
        PUT /a value=y
        read
        leave
        GET /a?wait=true&waitIndex={2}
        PUT /b value=x&ttl=100
        open GET /b?wait=true&stream=true
        PUT /b?refresh=true&prevExist=true ttl=300
        PUT /b?prevExist=true value=y
        read
        leave
    """,
    "in other ways": """
        GET /a?wait=maybe
        PUT /a?wait=true value=x
        HEAD /a?wait=true
        DELETE /a?wait=true
        PUT /a?wait=false value=x
        open GET /a?wait=true&quorum=true
        PUT /a value=y
        leave
        GET /a?stream=true
        GET /a?waitIndex={1}
    """,
}

REFUSED: Final = {
    "what is no number or no boolean": "\n".join(
        f"{method} /a?{name}={value}"
        for name, values in {
            "prevIndex": ("x", "-1", "1.5", "", "18446744073709551616", "%2B1", "0x10", "1_0", "+1", "%D9%A1"),
            "waitIndex": ("x", "-1", ""),
            "ttl": ("x", "-1", "1.5", "18446744073709551616", "+", "1s"),
            "recursive": ("maybe", "", "TRUE", "True", "tRUE", "t", "F", "1", "0", "2"),
            "sorted": ("maybe", ""),
            "dir": ("maybe", ""),
            "quorum": ("maybe", ""),
            "stream": ("maybe", ""),
            "prevExist": ("maybe", "", "1", "f"),
            "refresh": ("maybe", ""),
            "noValueOnSuccess": ("maybe", ""),
            "prevValue": ("",),
        }.items()
        for value in values
        for method in ("GET", "PUT")
    ),
    "the first of several faults": """
        PUT /a?prevIndex=x&waitIndex=x&recursive=x&prevValue=&ttl=x
        PUT /a?waitIndex=x&recursive=x&prevValue=&ttl=x
        PUT /a?recursive=x&sorted=x&prevValue=&ttl=x
        PUT /a?sorted=x&wait=x&dir=x
        PUT /a?wait=x&dir=x&quorum=x
        PUT /a?quorum=x&stream=x&wait=true
        PUT /a?wait=true&prevValue=
        PUT /a?prevValue=&noValueOnSuccess=x
        PUT /a?noValueOnSuccess=x&ttl=x
        PUT /a?ttl=x&prevExist=x
        PUT /a?prevExist=x&refresh=x
        PUT /a?refresh=true&value=x
        PUT /a?prevIndex=1&prevIndex=x
        PUT /a?prevIndex=x&prevIndex=1
        PUT /a?prevIndex=1 prevIndex=x
    """,
    "forms that are none": """
        GET /a?x=%zz
        GET /a?x=%
        GET /a?%zz=x
        GET /a?x;y
        PUT /a value=%zz
        PUT /a value=a;b
        PUT /a?x=%zz value=%yy
        GET /a?
        GET /a?&&
    """,
    "methods": """
        OPTIONS /a
        PATCH /a
        TRACE /a
        OPTIONS /v2/keys
        PATCH /v2/keys
    """,
}

AROUND: Final = {
    "members": """
        GET /v2/members
        GET /v2/members/
        GET /v2/members/leader
        GET /v2/members/leader/
        GET /v2/members/{id0}
        GET /v2/members/none
        HEAD /v2/members
        PATCH /v2/members
        OPTIONS /v2/members
        GET /v2/machines
        HEAD /v2/machines
        POST /v2/machines
        GET /v2/machines/
        GET /v2/membersx
    """,
    "members that cannot be": """
        POST /v2/members
        POST /v2/members peerURLs=x
        POST /v2/members {}
        POST /v2/members {"peerURLs": []}
        POST /v2/members {"peerURLs": null}
        POST /v2/members {"peerURLs": ["localhost:2380"]}
        POST /v2/members {"peerURLs": ["http://127.0.0.1"]}
        POST /v2/members {"peerURLs": ["http://127.0.0.1:2380/path"]}
        POST /v2/members {"peerURLs": ["ftp://127.0.0.1:2380"]}
        DELETE /v2/members
        DELETE /v2/members/
        DELETE /v2/members/none
        DELETE /v2/members/1
        DELETE /v2/members/{id0}/more
        DELETE /v2/members/10000000000000000
        PUT /v2/members {"peerURLs": ["http://127.0.0.1:1"]}
        PUT /v2/members/1 {"peerURLs": ["http://127.0.0.1:1"]}
        PUT /v2/members/1 {"peerURLs": []}
        PUT /v2/members/none {"peerURLs": ["http://127.0.0.1:1"]}
        PUT /v2/members/1 value=x
    """,
    "counters": """
        GET /v2/stats/store
        PUT /a value=x
        PUT /a value=y
        PUT /a/b value=y
        GET /a
        GET /b
        HEAD /a
        GET /a?quorum=true
        POST /q value=x
        PUT /a?prevExist=false value=x
        PUT /a?prevExist=true value=x
        PUT /b?prevExist=true value=x
        PUT /a?prevValue=x value=y
        PUT /a?prevValue=x value=y
        DELETE /a?prevValue=x
        DELETE /a?prevValue=y
        DELETE /a
        DELETE /q?dir=true
        DELETE /q?recursive=true
        PUT / value=x
        DELETE /
        open GET /a?wait=true&stream=true
        GET /a?quorum=true
        GET /v2/stats/store
        leave
    """,
    "figures": """
        GET /v2/stats/self
        GET /v2/stats/leader
        GET /v2/stats/self/
        GET /v2/stats
        GET /v2/stats/none
        POST /v2/stats/self
        HEAD /v2/stats/store
        PUT /v2/stats/leader
    """,
    "users": """
        GET /v2/auth/users
        GET /v2/auth/users/
        GET /v2/auth/users/ann
        PUT /v2/auth/users/ann {"user": "ann"}
        PUT /v2/auth/users/ann {"user": "bob", "password": "pw"}
        PUT /v2/auth/users/ann {"user": "ann", "password": "pw"
        PUT /v2/auth/users/ann {"user": 1}
        PUT /v2/auth/users/ann value=x
        PUT /v2/auth/users/ann
        PUT /v2/auth/users/ann {"user": "ann", "password": "pw"}
        PUT /v2/auth/users/ann {"user": "ann", "password": "pw"}
        PUT /v2/auth/users/ann {"user": "ann", "password": "pw", "roles": ["r"]}
        PUT /v2/auth/users/ann {"user": "ann"}
        PUT /v2/auth/users/ann {"user": "ann"}
        PUT /v2/auth/users/ann {"USER": "ann", "Grant": ["r", "s"], "more": 1}
        PUT /v2/auth/users/ann {"user": "ann", "grant": ["r"]}
        PUT /v2/auth/users/ann {"user": "ann", "revoke": ["t"]}
        PUT /v2/auth/users/ann {"user": "ann", "revoke": ["s"], "grant": ["t"]}
        PUT /v2/auth/users/ann {"user": "ann", "roles": ["r"], "grant": ["t"]}
        GET /v2/auth/users/ann
        GET /v2/auth/users
        PUT /v2/auth/roles/r {"role": "r"}
        GET /v2/auth/users
        PUT /v2/auth/users/bob {"user": "bob", "password": "pw", "roles": ["r"]}
        GET /v2/auth/users/bob
        GET /v2/auth/users
        PUT /v2/auth/users/eve {"user": "eve", "grant": ["r"]}
        GET /v2/auth/users/ann/more
        DELETE /v2/auth/users
        POST /v2/auth/users/ann
        HEAD /v2/auth/users
        DELETE /v2/auth/users/ann
        DELETE /v2/auth/users/ann
        DELETE /v2/auth/users/bob
        DELETE /v2/auth/roles/r
    """,
    "roles": """
        GET /v2/auth/roles
        GET /v2/auth/roles/
        GET /v2/auth/roles/root
        GET /v2/auth/roles/r
        PUT /v2/auth/roles/root {"role": "root"}
        PUT /v2/auth/roles/root {"role": "root", "grant": {"kv": {"read": ["/a"]}}}
        DELETE /v2/auth/roles/root
        DELETE /v2/auth/roles/r
        PUT /v2/auth/roles/r {"role": "s"}
        PUT /v2/auth/roles/r []
        PUT /v2/auth/roles/r {"role": "r", "grant": {"kv": {"read": ["/a"]}}}
        PUT /v2/auth/roles/r {"role": "r", "permissions": {"kv": {"read": ["/b", "/a"], "write": []}}}
        PUT /v2/auth/roles/r {"role": "r"}
        GET /v2/auth/roles/r
        PUT /v2/auth/roles/r {"role": "r", "grant": {"kv": {"read": ["/a"]}}}
        PUT /v2/auth/roles/r {"role": "r", "grant": {"kv": {"write": ["/a/*", "/*"]}}}
        PUT /v2/auth/roles/r {"role": "r", "grant": {"kv": {"write": ["/*"]}}}
        PUT /v2/auth/roles/r {"role": "r", "revoke": {"kv": {"write": ["/*", "/x"], "read": ["/a"]}}}
        PUT /v2/auth/roles/r {"role": "r", "revoke": {"kv": {"write": ["/x"]}}}
        PUT /v2/auth/roles/r {"role": "r", "permissions": {"kv": {"read": ["/b"]}}, "revoke": {"kv": {"read": ["/x"]}}}
        PUT /v2/auth/roles/s {"role": "s", "grant": {}}
        GET /v2/auth/roles
        GET /v2/auth/roles/r/more
        POST /v2/auth/roles
        DELETE /v2/auth/roles/r
        DELETE /v2/auth/roles/s
    """,
    "rights": """
        GET /v2/auth/enable
        DELETE /v2/auth/enable
        PUT /v2/auth/enable
        POST /v2/auth/enable
        GET /v2/auth/enable/
        PUT /a/b value=x
        PUT /c value=x
        PUT /v2/auth/users/root {"user": "root", "password": "pw"}
        PUT /v2/auth/roles/r {"role": "r", "permissions": {"kv": {"read": ["/a/*", "/c"], "write": ["/a/b", "/d*"]}}}
        PUT /v2/auth/users/ann {"user": "ann", "password": "pw", "roles": ["r", "gone"]}
        PUT /v2/auth/enable
        GET /v2/auth/enable
        PUT /v2/auth/enable
        root:pw PUT /v2/auth/enable
        GET /a/b
        PUT /a/b value=guest
        root:no GET /a/b
        root:pw GET /a/b
        none:pw GET /a/b
        ann:pw GET /a
        ann:pw GET /a/b
        ann:pw GET /a/?recursive=true
        ann:pw GET /a/b?recursive=true
        ann:pw GET /c
        ann:pw GET /c?recursive=true
        ann:pw GET /?recursive=true
        ann:pw PUT /a/b value=ann
        ann:pw PUT /a/c value=ann
        ann:pw PUT /deep value=ann
        ann:pw DELETE /deep?recursive=true
        ann:pw HEAD /d
        ann:pw GET /a/b?wait=true&waitIndex=1
        ann:pw POST /a/b value=x
        ann:pw GET /v2/auth/users
        ann:pw GET /v2/auth/enable
        ann:pw DELETE /v2/auth/enable
        ann:pw GET /v2/members
        ann:pw DELETE /v2/members/1
        GET /v2/auth/roles
        GET /v2/stats/store
        DELETE /v2/members/1
        root:pw DELETE /v2/members/1
        root:pw GET /v2/auth/users
        root:pw PUT /v2/auth/roles/guest {"role": "guest", "revoke": {"kv": {"write": ["/*"]}}}
        GET /a/b
        GET /?recursive=true
        PUT /a/b value=guest
        root:pw DELETE /v2/auth/roles/guest
        GET /a/b
        root:pw DELETE /v2/auth/users/root
        root:pw PUT /v2/auth/users/root {"user": "root", "password": "new"}
        root:pw GET /a/b
        root:new DELETE /v2/auth/enable
        DELETE /v2/auth/users/root
        DELETE /v2/auth/users/ann
        DELETE /v2/auth/roles/r
    """,
}
