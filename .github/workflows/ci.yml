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
    strategy:
      fail-fast: false
      matrix:
        part: [lint, short, releases, others] # short installs nothing but Postgres, as for a newcomer
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && 240 || 45 }}
    container: # Debian, as root: the scripts install what they need
      image: golang:1.27-bookworm
      options: --init --shm-size 1g --cap-add SYS_PTRACE # a test reads the environment of its Postgres
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {fetch-depth: 0, persist-credentials: false}
      - run: chown -R root . # git and weir refuse files of other users
      - run: .ci/run ${{ matrix.part }}
        env:
          WEIR_TEST_FULL: ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && '1' || '' }}

  tests: # all of them, in shares of about equal time
    strategy:
      fail-fast: false
      matrix:
        share: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && 240 || 45 }}
    container:
      image: golang:1.27-bookworm
      options: --init --shm-size 1g --cap-add SYS_PTRACE
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {fetch-depth: 0, persist-credentials: false}
      - run: chown -R root .
      - run: .ci/run tests ${{ matrix.share }}/${{ strategy.job-total }}
        env:
          WEIR_TEST_FULL: ${{ (github.event_name == 'schedule' || github.ref_type == 'tag') && '1' || '' }}
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with: # for .ci/record-times
          name: times-${{ matrix.share }}-${{ github.run_attempt }}
          path: bin/*-times.txt

  torture:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: golang:1.27-bookworm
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
        include:
          - {name: scenarios, command: make scenarios}
          - {name: fuzz, command: make fuzz FUZZTIME=1m}
          - {name: drill, command: make drill}
          - {name: torture, command: make torture}
          - {name: chaos, command: make chaos SEEDS=10}
          - {name: shards, command: make shards SEEDS=10}
          - {name: stories, command: make stories STORIES=1000000}
          - {name: invoices, command: make invoices SEEDS=50}
          - {name: invoices-metronome, command: make invoices SEEDS=50 METRONOME=1}
          - {name: year, command: make year SEEDS=4 EVERY=30}
          - {name: year-metronome, command: make year SEEDS=4 EVERY=30 METRONOME=1}
          - name: year-restless
            command: go run ./internal/lab/torture/cmd -year -restless -days 21 -every 30 -accounts 80 -seeds 4 -start "$START"
          - name: tables
            command: WEIR_TEST_FULL=1 go test -timeout 90m ./internal/billing/follow -seed "$START"
          - name: counting
            command: go test ./internal/billing/count/pass -run EveryRowOnce -seed "$START"
    name: nightly ${{ matrix.name }}
    env:
      START: ${{ github.run_number }}000000 # new seeds each night, and the same ones if the run is repeated
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: golang:1.27-bookworm
      options: --init --shm-size 1g --cap-add SYS_ADMIN --security-opt apparmor=unconfined # a scenario mounts a small disk
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with: {fetch-depth: 0, persist-credentials: false}
      - run: chown -R root . && make need-compiler
      - shell: bash
        env:
          COMMAND: ${{ matrix.command }}
        run: |
          mkdir -p bin/nightly
          echo "at commit $GITHUB_SHA: export START=$START; $COMMAND" | tee bin/nightly/command.txt
          bash -c "$COMMAND" 2>&1 | tee bin/nightly/output.txt
      - if: failure() || cancelled()
        run: test ! -e /tmp/weir-torture || tar -czf bin/nightly/seeds.tar.gz -C /tmp weir-torture
      - if: failure() || cancelled()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: nightly-${{ matrix.name }}-${{ github.run_attempt }}
          path: |
            bin/nightly
            **/testdata/fuzz

  newest: # the job checks has no micromamba, with which .ci/run would get this version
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
