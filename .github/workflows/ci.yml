name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: rust:1.95-bookworm
      # The tests create network namespaces, and need an init process to reap their daemons.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/cache@v5
        with:
          path: /var/cache/overlane-ci
          key: linux-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
          restore-keys: linux-
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -qq
          apt-get install -y -qq jq python3-venv
          rustup component add clippy rustfmt
          CARGO_TARGET_DIR=/var/cache/overlane-ci scripts/checks/tools cargo-nextest >>"$GITHUB_PATH"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run

  # The end-to-end tests need Linux.
  other-systems:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, windows-2025]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 120
    steps:
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - run: rustup toolchain install stable --profile minimal --no-self-update
      - run: >
          cargo test --locked --profile thorough -p overlane-os -p overlane-core -p overlane-delivery -p overlane-peer
          -p overlane-storage-native --tests -- --include-ignored
      - run: >
          cargo test --locked --profile thorough -p overlane-os -p overlane-core -p overlane-delivery -p overlane-peer
          -p overlane-storage-native --doc
      - run: python -m pip install .
        env:
          OVERLANE_WHEEL_PROFILE: dev
      - run: overlane demo
      - run: python clients/python/first_message.py

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - name: Check with the manifest's rust-version
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal --no-self-update
          cargo "+$version" check --locked --workspace --exclude overlane-benches
