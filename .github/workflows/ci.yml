name: ci

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    name: Python ${{ matrix.python }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.15"] # the oldest, and the newest, which is that of the image
    container:
      image: python:${{ matrix.python }}-bookworm
      options: --privileged --init --volume /dev:/dev # tests mount disks and trace processes
    env:
      PYTHON: /usr/local/bin/python3
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests run earlier releases
      - uses: ./.github/actions/tools
      - run: .ci/run

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - run: docker compose up --build --detach --wait
      - run: curl --fail --request PUT --data hello http://127.0.0.1:2379/v1/keys/greeting
      - run: curl --fail http://127.0.0.1:22379/v1/keys/greeting
      - if: failure()
        run: docker compose logs
