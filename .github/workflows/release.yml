# Builds and tests the packages. For a tag, it attaches them to a draft release. It uploads to no registry.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  advisories:
    uses: ./.github/workflows/advisories.yml

  build:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: checks
            run: .ci/release
          - name: linux-x86-64
            run: scripts/dist x86_64-unknown-linux-musl
          - name: linux-arm64
            debian: aarch64-unknown-linux-musl
            run: scripts/dist aarch64-unknown-linux-musl
          - name: linux-armv7
            debian: armv7-unknown-linux-musleabihf
            run: scripts/dist armv7-unknown-linux-musleabihf && scripts/checks/emulate qemu target/cross/armv7-*/dist/overlane
          - name: macos
            run: scripts/dist aarch64-apple-darwin
          - name: windows
            run: scripts/dist x86_64-pc-windows-gnu
          - name: debian
            run: scripts/packaging/package && cp target/release/package/*.deb dist
          - name: manual
            run: .ci/release papers && tar -czf dist/overlane-manual.tar.gz -C target book
          - name: sdist
            run: scripts/dist sdist
          - name: npm
            run: scripts/wasm package && cp target/wasm/npm/web-release/*.tgz dist
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$PWD"
          apt-get update -qq
          apt-get install -y -qq jq python3-venv
          mkdir dist
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.name == 'checks'
      - run: scripts/checks/tools cargo-nextest >>"$GITHUB_PATH"
        if: matrix.name == 'checks'
      - run: ${{ matrix.run }}
      - name: Build the Debian package for ARM
        if: matrix.debian
        run: |
          apt-get install -y -qq qemu-user
          scripts/packaging/package --for ${{ matrix.debian }}
          cp target/release/package/*.deb dist
      - uses: actions/upload-artifact@v6
        if: matrix.name != 'checks'
        with:
          name: ${{ matrix.name }}
          path: dist/overlane*
          if-no-files-found: error

  install:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: linux-x86-64, os: ubuntu-24.04 }
          - { name: linux-arm64, os: ubuntu-24.04-arm }
          - { name: macos, os: macos-15 }
          - { name: windows, os: windows-2025 }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/download-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: dist
      - run: python -m pip install dist/*.whl
      - run: overlane demo
      - run: python clients/python/first_message.py

  draft:
    if: github.ref_type == 'tag'
    needs: [advisories, ci, install]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - run: sha256sum overlane* >SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' overlane* SHA256SUMS
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
