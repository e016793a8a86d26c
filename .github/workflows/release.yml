# A tag such as v0.2.0 builds what people install, and attests where it came from.
name: release
on:
  push:
    tags: [ "v*" ]
permissions: {}
jobs:
  # The action finds its release by the version in Cargo.toml.
  version:
    runs-on: ubuntu-24.04
    permissions: { contents: read }
    steps:
      - uses: actions/checkout@v4
      - name: Compare the tag with the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

  build:
    needs: version
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: x86_64 }
          - { runner: ubuntu-24.04-arm, arch: aarch64 }
    runs-on: ${{ matrix.runner }}
    permissions: { contents: read, id-token: write, attestations: write }
    steps:
      - uses: actions/checkout@v4
      - run: sudo apt-get update && sudo apt-get install --yes musl-tools
      - run: rustup target add ${{ matrix.arch }}-unknown-linux-musl
      - run: cargo install --locked 'cargo-deb@^3' && pipx install 'maturin[patchelf,zig]>=1.9,<2'
      - run: packaging/build archive
      - run: packaging/build deb
      # Old enough for every distribution that is still maintained.
      - run: packaging/build wheel --zig --compatibility manylinux2014
      - uses: actions/attest-build-provenance@v2
        with: { subject-path: target/packages/* }
      - uses: actions/upload-artifact@v4
        with: { name: "packages-${{ matrix.arch }}", path: target/packages/* }

  image:
    needs: version
    runs-on: ubuntu-24.04
    permissions: { contents: read, packages: write, id-token: write, attestations: write }
    steps:
      - uses: actions/checkout@v4
      # Image names are lower case; repository names need not be.
      - id: image
        run: echo "name=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_OUTPUT"
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - id: push
        uses: docker/build-push-action@v6
        with:
          file: packaging/Dockerfile
          push: true
          tags: "${{ steps.image.outputs.name }}:${{ github.ref_name }}"
      - uses: actions/attest-build-provenance@v2
        with:
          subject-name: "${{ steps.image.outputs.name }}"
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true

  publish:
    needs: [ build, image ]
    runs-on: ubuntu-24.04
    permissions: { contents: write }
    steps:
      # The image job leaves a build record among the artifacts, which cannot be downloaded.
      - uses: actions/download-artifact@v4
        with: { pattern: packages-*, path: packages, merge-multiple: true }
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --generate-notes packages/*
        env: { GH_TOKEN: "${{ github.token }}" }
