# Builds the packages for each system, installs them, and runs load tests with them. It publishes nothing.
name: packages
on:
  schedule:
    - cron: "43 3 * * 0"
  workflow_dispatch:
  workflow_call:
permissions: { contents: read }
jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ ubuntu-24.04, ubuntu-24.04-arm, macos-15, windows-2025 ]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with: { python-version: "3.13" }
      - run: rustup toolchain install --no-self-update
      # Each binary knows its own image. Image names are lower case; repository names need not be.
      - name: Name the image
        shell: bash
        run: |
          repository=ghcr.io/$(tr '[:upper:]' '[:lower:]' <<< "$GITHUB_REPOSITORY")
          echo "HYPERSCALE_IMAGE_REPOSITORY=$repository" >> "$GITHUB_ENV"
          [[ $GITHUB_REF_TYPE != tag ]] || echo "IMAGE=$repository:$GITHUB_REF_NAME" >> "$GITHUB_ENV"
      # Maturin finds zig only through the Python of its environment, which pipx would keep out of PATH.
      - if: runner.os != 'Windows'
        run: |
          python -m pip install --requirement packaging/requirements.txt
          rustup component add llvm-tools
          packaging/build wheel
          packaging/build archive
      # Git's Bash would put its own Perl first, which cannot configure OpenSSL for MSVC.
      - if: runner.os == 'Windows'
        shell: pwsh
        run: python packaging/windows.py
      - run: python packaging/check
      - uses: mamba-org/setup-micromamba@v2
        if: runner.os == 'Linux'
      - name: Build the packages that only Linux has
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update && sudo apt-get install --yes ca-certificates tzdata busybox-static
          cargo install --locked 'cargo-deb@^3'
          packaging/build deb
          packaging/build image
          packaging/build python-image
          packaging/build k6-image
      - name: Install the Debian package on Debian 12
        if: runner.os == 'Linux'
        run: |
          docker run --rm --volume "$PWD/target/packages:/packages:ro" debian:12 \
            sh -c 'apt-get update && apt-get install --yes /packages/*.deb && hyperscale demo --duration 3s'
      - uses: actions/upload-artifact@v6
        with: { name: "packages-${{ matrix.runner }}", path: target/packages/*, if-no-files-found: error, retention-days: 7 }

  # What a user with a Mac does to get a binary for Linux workers.
  linux-from-macos:
    runs-on: xcode-27
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install --no-self-update
      - run: packaging/build linux x86_64
      - uses: actions/upload-artifact@v6
        with: { name: linux-from-macos, path: target/packages/*, if-no-files-found: error, retention-days: 1 }

  run-linux-from-macos:
    needs: linux-from-macos
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/download-artifact@v7
        with: { name: linux-from-macos }
      - run: chmod +x hyperscale-linux-x86_64 && ./hyperscale-linux-x86_64 demo --duration 3s
