# Runs .ci/run and further parts of ./test full as parallel jobs, with Apache Kafka for the cluster:: tests.
# The release and nightly workflows call this one.
name: Tests

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
    inputs:
      full:
        description: Run all of ./test full in one job
        type: boolean
        default: false

permissions:
  contents: read

# A push to a pull request cancels its previous run.
concurrency:
  group: tests-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  tests:
    strategy:
      fail-fast: false
      matrix:
        # "ci" is .ci/run, and "all" is the whole of ./test full. The others are parts of it.
        part: >-
          ${{ fromJSON(inputs.full && '["all"]'
          || '["ci", "backlogs", "readme", "examples", "released-programs", "fault-repeats", "client-repeats",
          "features", "traces", "kafka", "cloud"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.full && 360 || 180 }}
    # ./test installs its servers and Chromium as root from Debian's packages, so it runs in a container.
    container:
      image: rust:1-bookworm
      # --init reaps the servers that tests kill. The servers keep their data in /dev/shm if it is large and allows programs.
      # RabbitMQ allocates memory in proportion to the limit of open files.
      options: --init --tmpfs /dev/shm:rw,exec,size=8g,mode=1777 --ulimit nofile=65536:65536
      # The first step deletes these SDKs from the runner, to make room for the builds.
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    services:
      kafka:
        image: apache/kafka:4.1.1
        # The default configuration advertises localhost. Setting one property discards all of that configuration.
        env:
          KAFKA_NODE_ID: "1"
          KAFKA_PROCESS_ROLES: broker,controller
          KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
          KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
          KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
          KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
          KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
          KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "1"
        # The check repeats throughout the job, so it avoids Kafka's tools, which each start a JVM.
        options: >-
          --health-cmd "bash -c ': <>/dev/tcp/127.0.0.1/9092'"
          --health-interval 5s --health-timeout 5s --health-retries 36
    env:
      CARGO_INCREMENTAL: "0"
      LANG: C.UTF-8
      POSTHASTE_TEST_KAFKA: kafka:9092
    steps:
      - name: Free disk space
        if: runner.environment == 'github-hosted'
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The last release's programs and binary come from the history.
          fetch-depth: 0
      - run: ci/github/require-kafka
      # Debian's Node.js is too old.
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - uses: ./.github/actions/micromamba
      - run: ci/github/install-rust
      - id: prepare
        run: ci/github/prepare
      - run: ci/lints/workflows
      # An entry cannot be replaced. It is saved only after a successful run, which has compiled every dependency.
      - if: matrix.part == 'ci'
        uses: actions/cache@v5
        with:
          path: ~/.cache/posthaste-dependencies
          key: ${{ steps.prepare.outputs.cache-key }}
      - if: matrix.part == 'ci'
        run: .ci/run
      - if: matrix.part != 'ci' && matrix.part != 'all'
        run: ./test full ${{ matrix.part }}
      - if: matrix.part == 'all'
        run: ./test full
