name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: clients
            run: make clients REPEAT=late
            packages: default-jdk-headless patroni postgresql python3-etcd python3-idna
          - name: etcd common
            run: make upstream TESTS=^common/ MORE=--with-tls
            packages: iproute2
          - name: etcd e2e
            run: make upstream TESTS=^e2e/
            packages: iproute2
          - name: etcd robustness
            run: make upstream TESTS=^robustness/
            packages: iproute2
          - name: long tests
            run: make test-long REPEAT=late
            packages: age
            conda: rclone # Debian's cannot serve S3
          - name: other seeds
            run: QUORATE_SEED="$GITHUB_RUN_NUMBER" make test-all REPEAT=late
          - name: simulation
            run: make sim SEEDS=2000
          - name: chaos
            run: make chaos RUNS=20 SECONDS=120 REPEAT=late
          - name: crashes
            run: make crash-images bit-flips SEED="$GITHUB_RUN_NUMBER"
          - name: fuzzing
            run: make fuzz MINUTES=60
          - name: advisories
            run: make audit
    container:
      image: python:3.11-bookworm
      options: --privileged --init --volume /dev:/dev # tests mount disks and trace processes
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests run earlier releases
      - uses: ./.github/actions/tools
      - run: .ci/prepare ${{ matrix.packages }}
      - if: matrix.conda
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-root-path: /tmp/micromamba
          environment-name: tools
          create-args: --channel conda-forge ${{ matrix.conda }}
      - if: matrix.conda
        run: ln -s /tmp/micromamba/envs/tools/bin/${{ matrix.conda }} /usr/local/bin
      - run: ${{ matrix.run }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}
          path: |
            /tmp/quorate-chaos-*/*.log
            /tmp/quorate-chaos-*/*.txt
            build/upstream/*.log
            harness/fuzzing/corpus

  containers:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: make containers REPEAT=late

  kubernetes:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # it runs the last release
      - uses: ./.github/actions/tools
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: kubernetes
          create-args: --channel conda-forge kubernetes-server
      - run: sudo env "PATH=$PATH" make kubernetes MORE="--megabytes 1000 --minutes 60"
        shell: bash -el {0}

  chart:
    runs-on: ubuntu-24.04 # has kind, kubectl and helm
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - run: kind create cluster --wait 5m
      - run: docker build --tag quorate:proof . && kind load docker-image quorate:proof
      - run: make chart-proof IMAGE=quorate:proof
      - if: failure()
        run: kind export logs /tmp/chart-logs
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: chart
          path: /tmp/chart-logs
