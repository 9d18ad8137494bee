"""Command lines of etcdctl 3.4 with ETCDCTL_API=2, in their order. `{1}` is an index, see `harness.callers.v2`."""

from typing import Final

COMMANDS: Final = """
    ls
    set /a one
    set /a two --ttl 100
    set /a three --swap-with-value one
    set /a three --swap-with-value two
    set /a four --swap-with-index {1}
    set /a four --swap-with-index {3}
    get /a
    get /missing
    -o extended get /a
    -o json get --quorum /a
    mk /a x
    mk /b x
    mk --in-order /q x
    mkdir /d
    mkdir /d
    mkdir --ttl 100 /e
    setdir /d/f
    setdir --ttl 100 /d/f
    set /d x
    update /a five
    update /missing x
    updatedir --ttl 300 /d/f
    updatedir /missing
    ls --sort
    ls --sort -p -r /
    ls /missing
    get /d
    rm /d
    rmdir /a
    rmdir /d
    rmdir /d/f
    rm --dir /d
    rm --recursive /e
    rm --with-value no /a
    rm --with-value five /a
    rm --with-index 3 /b
    rm /b
    rm
    watch --after-index {1} /a
    watch --after-index {1} --recursive /
    -o extended watch --after-index {2} /b
    member list
    member remove 1
    member update 1 http://127.0.0.1:1
    cluster-health
    user list
    user add ann:pw
    user add ann:pw
    user get ann
    role add r
    role grant r --path /a/* --readwrite
    role grant r --path /b --read
    role revoke r --path /b --read
    role get r
    role list
    user grant ann --roles r
    user get ann
    user revoke ann --roles r
    user revoke ann --roles r
    auth enable
    user add root:pw
    auth enable
    --username ann:pw set /a x
    --username root:pw role remove guest
    get /q
    --username root:pw set /a x
    --username root:no set /a x
    --username root:pw auth disable
    auth disable
    role remove r
    role remove r
    user remove ann
    user remove root
"""
