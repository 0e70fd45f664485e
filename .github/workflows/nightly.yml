# The checks that need an optimised build or seldom fail, and the simulator on new seeds.
name: Nightly

on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  thorough:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -qq
          apt-get install -y -qq jq python3-venv
      - run: KEEP_GOING=1 .ci/release thorough
