# Runs the tests, checks for known vulnerabilities, and builds the release artifacts.
# For a tag, it then attaches them to a draft release. It publishes to no registry.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions: {}

env:
  CARGO_INCREMENTAL: "0"

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - if: github.ref_type == 'tag'
        run: ops/release/check-tag "$GITHUB_REF_NAME"

  tests:
    needs: version
    permissions:
      contents: read
    uses: ./.github/workflows/tests.yml

  advisories:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/micromamba
      - run: ci/github/install-rust
      - run: ci/lints/advisories

  image:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/micromamba
      - run: ops/release/image

  # Anyone who can read the repository can download a workflow's artifacts, so they too wait for the checks.
  # They are built without a cache.
  build:
    needs: [tests, advisories, image]
    strategy:
      fail-fast: false
      matrix:
        # The container decides the oldest glibc and OpenSSL that the Linux artifacts run with.
        include:
          - { name: linux-x86_64, runner: ubuntu-24.04, container: "rust:1-bookworm" }
          - { name: linux-aarch64, runner: ubuntu-24.04-arm, container: "rust:1-bookworm" }
          - { name: macos-x86_64, runner: macos-15-intel, container: "" }
          - { name: macos-arm64, runner: macos-15, container: "" }
    name: ${{ matrix.name }}
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 90
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install the tools for Linux
        if: runner.os == 'Linux'
        run: |
          apt-get update
          apt-get install -y --no-install-recommends dpkg-dev libssl-dev lintian python3-venv systemd zlib1g-dev
      - name: Install the tools for macOS
        if: runner.os == 'macOS'
        run: brew install openssl@3
      - run: ci/github/install-rust
      - name: Build
        env:
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
        run: ops/release/build tarball wheel ${{ runner.os == 'Linux' && 'deb' || '' }}
      - name: Install each artifact and run the demo
        run: ops/release/check target/dist
      - uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.name }}
          path: target/dist
          if-no-files-found: error

  # The clients are the same on every platform, so they are built once.
  clients:
    needs: [tests, advisories, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          package-manager-cache: false
      - name: Build
        run: ops/release/build python-client typescript-client
      - name: Install each package
        run: ops/release/check target/dist
      - uses: actions/upload-artifact@v6
        with:
          name: clients
          path: target/dist
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: [build, clients]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          path: platforms
      - name: Merge and verify the checksums
        run: ops/release/collect dist platforms/*
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "$GITHUB_REF_NAME" --notes "See CHANGELOG.md." dist/*
