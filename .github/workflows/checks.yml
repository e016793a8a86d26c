# The first tier of .ci/run guards each change. All stages run each night, in the groups of .ci/nightly.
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
  plan:
    runs-on: ubuntu-24.04
    outputs:
      groups: ${{ steps.nightly.outputs.groups || '["first-tier"]' }}
    steps:
      - uses: actions/checkout@v5
      - id: nightly
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        shell: bash
        run: |
          groups=$(.ci/nightly --groups | jq --raw-input --null-input --compact-output '[inputs]')
          echo "groups=$groups" >> "$GITHUB_OUTPUT"

  checks:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.plan.outputs.groups) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      # .ci/install needs Debian 12.
      image: node:26-bookworm
      # Tests create namespaces and cgroups, start browsers, and open many connections.
      options: --privileged --init --cgroupns host --shm-size 2g --ulimit nofile=1048576
      volumes:
        # Kubernetes keeps its containers here, and cannot put them on the overlay file system of this one.
        - /tmp:/tmp
        - /lib/modules:/lib/modules:ro
        - /usr/local/lib/android:/unused/android
        - /usr/local/.ghcup:/unused/haskell
        - /usr/share/dotnet:/unused/dotnet
        - /usr/share/swift:/unused/swift
    defaults:
      run: { shell: bash }
    steps:
      # GitHub promises only 14 GB.
      - name: Free disk space
        if: runner.environment == 'github-hosted'
        run: find /unused -mindepth 2 -delete && df --human-readable .
      # Without it, a pod's response to another pod bypasses the address translation of services.
      - name: Load the kernel module for Kubernetes
        if: matrix.group == 'kubernetes'
        run: apt-get update && apt-get install --yes kmod && modprobe br_netfilter
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # Firefox refuses to run as root in another user's home.
      - run: chown root "$HOME"
      - uses: actions-rust-lang/setup-rust-toolchain@v1
        with: { cache: false, rustflags: "" }
      - uses: mamba-org/setup-micromamba@v2
        with: { micromamba-binary-path: /usr/local/bin/micromamba, init-shell: none }
      - if: matrix.group == 'first-tier'
        run: .ci/run
      - if: matrix.group != 'first-tier'
        run: .ci/nightly "$GROUP"
        env: { GROUP: "${{ matrix.group }}" }
      # It reads a database that changes by itself, so it guards no single change.
      - name: Look for known vulnerabilities
        if: ${{ !cancelled() && matrix.group == 'static' }}
        run: source target/tools/env && cargo deny --locked check advisories
