# Runs the README's two commands and some load tests on each system, without emulation.
name: systems
on:
  push:
    branches: [ main ]
  pull_request:
  workflow_dispatch:
  workflow_call:
permissions: { contents: read }
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # `xcode-27` is the runner with macOS 27.
        runner: [ ubuntu-24.04, ubuntu-24.04-arm, macos-15, xcode-27, windows-2025 ]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.13" }
      # The toolchain action of checks.yml would install a newer Bash on macOS.
      - run: rustup toolchain install --no-self-update
      - name: Check that scripts get Apple's Bash
        if: runner.os == 'macOS'
        run: env bash --version | grep --fixed-strings 'version 3.2.'
      - name: Hide the Unix tools that come with Git
        if: runner.os == 'Windows'
        shell: pwsh
        run: |
          $directories = $env:PATH -split ';' | Where-Object { -not [IO.File]::Exists("$_\sh.exe") }
          "PATH=$($directories -join ';')" >> $env:GITHUB_ENV
      - name: Choose a time zone with daylight saving time, for the test of dates
        if: runner.os == 'Windows'
        run: tzutil /s "Eastern Standard Time"
      - id: demo
        run: cargo run --locked -- demo
      - run: python testing/platforms/run.py --hyperscale target/debug/hyperscale${{ runner.os == 'Windows' && '.exe' || '' }}
      - if: ${{ !cancelled() && steps.demo.outcome == 'success' }}
        run: cargo test --no-fail-fast
      # Tests that need Linux or a missing program report themselves as ignored.
      - name: Run the end-to-end tests, with all features
        if: runner.os == 'macOS'
        run: cargo test --workspace --exclude hyperscale-accuracy-bench --exclude hyperscale-lab --exclude hyperscale-sim --no-fail-fast
