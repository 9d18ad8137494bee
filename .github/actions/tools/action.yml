name: tools
description: Go and Node.js in a container of Debian 12

runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version-file: tests/conformance/go/etcd/go.mod
        cache-dependency-path: tests/conformance/go/*/go.sum
    - uses: actions/setup-node@v5
      with:
        node-version: 22
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE" # the checkout belongs to the runner's user
      shell: bash
