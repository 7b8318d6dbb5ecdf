# Runs .ci/run, which holds every check, and the README's commands on macOS. Each night it also runs
# the stage `nightly`, and checks the dependencies for security advisories.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  # release.yml publishes only what has passed these checks.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 150 || 90 }}
    container:
      # Debian 12 has nats-server 2.9, the oldest server that the tests cover.
      image: rust:1.95-bookworm
      # The tests mount small file systems, create user namespaces and trace system calls.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: azure/setup-helm@v4
        with:
          version: v4.2.0
      - uses: azure/setup-kubectl@v4
        with:
          version: v1.34.3
      # With helm, kubectl, cargo-deny and actionlint on PATH, tests/tools.sh needs no micromamba.
      - name: Install the other prerequisites
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends python3-pip
          rustup component add clippy rustfmt
          cargo install --locked --version 0.19.0 cargo-deny
          GOBIN=/usr/local/bin go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
      # A release and the nightly run start from nothing, since a cache can hide a missing prerequisite.
      - uses: actions/cache@v4
        if: github.ref_type != 'tag' && github.event_name != 'schedule'
        with:
          path: ~/.cache/jetsink-ci
          key: ci-${{ hashFiles('Cargo.*', '.github/workflows/ci.yml', 'tests/tools.sh', 'tests/nats_server.py', 'tests/harness/servers/*.java') }}
          restore-keys: ci-
      - run: .ci/run
      # SeaweedFS and Java 21 come from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        if: github.event_name == 'schedule'
        with:
          init-shell: none
      - run: tests/run.sh --built --install nightly
        if: github.event_name == 'schedule'
      # A new advisory can appear at any time, so it must not fail an unrelated change.
      - run: cargo deny check advisories
        if: ${{ !cancelled() && github.event_name == 'schedule' }}

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    # macOS is for trying jetsink, so a failure there does not stop a release.
    continue-on-error: ${{ github.ref_type == 'tag' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Use the oldest supported Rust
        run: rustup default 1.90
      - run: deploy/quickstart.sh
      - run: tests/run.sh
