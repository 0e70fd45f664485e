# An advisory can appear without any commit, so this is no part of .ci/run.
name: Advisories

on:
  schedule:
    - cron: "17 5 * * *"
  pull_request:
    paths: [Cargo.lock, deny.toml]
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - run: scripts/checks/tools cargo-deny >>"$GITHUB_PATH"
      - run: cargo deny --locked check advisories
