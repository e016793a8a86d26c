# The first tier of .ci/run guards each change. Both tiers run each night.
name: checks
on:
  push:
    branches: [ main ]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions: { contents: read }
jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # .ci/install needs Debian 12, and some tests create namespaces.
    container: { image: "node:20-bookworm", options: --privileged --init }
    defaults:
      run: { shell: bash }
    steps:
      # The upgrades build earlier releases.
      - uses: actions/checkout@v5
        with: { fetch-depth: 0 }
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions-rust-lang/setup-rust-toolchain@v1
        with: { cache: false, rustflags: "" }
      - uses: mamba-org/setup-micromamba@v2
        with: { micromamba-binary-path: /usr/local/bin/micromamba, init-shell: none }
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run --all
      # It reads a database that changes by itself, so it guards no single change.
      - name: Look for known vulnerabilities
        if: ${{ !cancelled() && (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') }}
        run: source target/tools/env && cargo deny --locked check advisories

  # Tests that need Linux or a missing program report themselves as ignored.
  macos:
    runs-on: macos-15
    timeout-minutes: 120
    env: { CARGO_INCREMENTAL: "0", CARGO_PROFILE_DEV_DEBUG: "0" }
    steps:
      - uses: actions/checkout@v5
      - uses: actions-rust-lang/setup-rust-toolchain@v1
        with: { cache: false, rustflags: "" }
      - run: cargo test --workspace --exclude hyperscale-accuracy-bench --exclude hyperscale-sim --no-fail-fast
