name: ci
on:
  push: {branches: [main]}
  pull_request:
  schedule: [{cron: "17 3 * * *"}]
  workflow_call:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && 240 || 90 }}
    container: # Debian, as root: the scripts install what they need
      image: golang:1.26-bookworm
      options: --init --shm-size 1g --cap-add SYS_PTRACE # a test reads the environment of its Postgres
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {fetch-depth: 0, persist-credentials: false}
      - run: chown -R root . # git and weir refuse files of other users
      - run: .ci/run
        env:
          WEIR_TEST_FULL: ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && '1' || '' }}

  torture:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: golang:1.26-bookworm
      options: --init --shm-size 1g
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {persist-credentials: false}
      - run: chown -R root . && make torture SEEDS=20

  nightly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        target: [scenarios, fuzz FUZZTIME=1m]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: golang:1.26-bookworm
      options: --init --shm-size 1g --cap-add SYS_ADMIN --security-opt apparmor=unconfined # a scenario mounts a small disk
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {fetch-depth: 0, persist-credentials: false}
      - run: chown -R root .
      - run: make ${{ matrix.target }}

  newest: # the first job has no micromamba, with which .ci/run would get this version
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: postgres:18
      options: --init --shm-size 1g
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates gcc git libc6-dev make
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {persist-credentials: false}
      - uses: actions/setup-go@4b73464bb391d4059bd26b0524d20df3927bd417 # v6.3.0
        with: {go-version-file: go.mod, cache: false}
      - run: chown -R root . && WEIR_TEST_FULL=1 make test-newest test-copies

  compose:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {persist-credentials: false}
      - run: docker compose up --build --detach --wait
      - run: docker compose logs
        if: failure()
