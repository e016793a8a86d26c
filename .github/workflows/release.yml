# A tag such as v0.4.0 builds what people install, and attests where it came from.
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
    outputs: { repository: "${{ steps.image.outputs.repository }}" }
    steps:
      - uses: actions/checkout@v5
      # Image names are lower case; repository names need not be.
      - id: image
        run: echo "repository=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_OUTPUT"
      - name: Compare the tag with the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Check that `cargo binstall` will find this release
        run: grep --fixed-strings --line-regexp "repository = \"$GITHUB_SERVER_URL/$GITHUB_REPOSITORY\"" crates/cli/Cargo.toml
      # Otherwise, the first attestation would fail after the image has been pushed.
      - name: Check that the repository can have attestations
        if: github.event.repository.private && vars.HAS_ENTERPRISE_CLOUD != 'true'
        run: echo "::error::Make the repository public first; see packaging/README.md" && exit 1

  test:
    needs: version
    permissions: { contents: read }
    uses: ./.github/workflows/systems.yml

  build:
    needs: version
    permissions: { contents: read }
    uses: ./.github/workflows/packages.yml

  image:
    needs: [ version, test, build ]
    strategy:
      matrix:
        include: [ { suffix: "", files: oci }, { suffix: -python, files: python-oci }, { suffix: -k6, files: k6-oci } ]
    runs-on: ubuntu-24.04
    permissions: { contents: read, packages: write, id-token: write, attestations: write }
    env:
      HYPERSCALE_IMAGE_REPOSITORY: ${{ needs.version.outputs.repository }}
      IMAGE: ${{ needs.version.outputs.repository }}:${{ github.ref_name }}${{ matrix.suffix }}
    steps:
      - uses: actions/checkout@v5
      - run: sudo apt-get update && sudo apt-get install --yes skopeo
      - uses: actions/download-artifact@v7
        with: { pattern: packages-*, path: packages, merge-multiple: true }
      - run: packaging/image.py --name "$IMAGE" --out index.tar join packages/*.${{ matrix.files }}.tar
      # Skopeo and the attestation read Docker's credentials.
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ secrets.GITHUB_TOKEN }}
      - id: push
        run: |
          skopeo copy --all --preserve-digests --digestfile digest oci-archive:index.tar "docker://$IMAGE"
          echo "digest=$(cat digest)" >> "$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@v2
        with:
          subject-name: ${{ env.HYPERSCALE_IMAGE_REPOSITORY }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true

  # After the image, so that no published chart lacks it.
  chart:
    needs: [ version, image ]
    runs-on: ubuntu-24.04
    permissions: { contents: read, packages: write }
    env: { HYPERSCALE_IMAGE_REPOSITORY: "${{ needs.version.outputs.repository }}" }
    steps:
      - uses: actions/checkout@v5
      - uses: azure/setup-helm@v4
        with: { version: v4.2.0 }
      - run: packaging/build chart
      - run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$TOKEN"
          helm push target/packages/*.tgz "oci://${HYPERSCALE_IMAGE_REPOSITORY%/*}/charts"
        env: { TOKEN: "${{ secrets.GITHUB_TOKEN }}" }
      - uses: actions/upload-artifact@v6
        with: { name: packages-chart, path: target/packages/* }

  # GitHub creates new packages as private. The binaries use the image by default, and pods have no credentials.
  anonymous-pull:
    needs: [ version, chart ]
    runs-on: ubuntu-24.04
    env: { REPOSITORY: "${{ needs.version.outputs.repository }}" }
    steps:
      - run: sudo apt-get update && sudo apt-get install --yes skopeo
      - name: Pull without credentials (if this fails, see packaging/README.md)
        run: |
          skopeo inspect --raw --no-creds "docker://$REPOSITORY:$GITHUB_REF_NAME"
          skopeo inspect --raw --no-creds "docker://${REPOSITORY%/*}/charts/hyperscale:${GITHUB_REF_NAME#v}"

  publish:
    needs: [ build, anonymous-pull ]
    runs-on: ubuntu-24.04
    permissions: { contents: write, id-token: write, attestations: write }
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v7
        with: { pattern: packages-*, path: packages, merge-multiple: true }
      - run: packaging/build installer packages "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
      - uses: actions/attest-build-provenance@v2
        with: { subject-path: packages/* }
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --generate-notes packages/*
        env: { GH_TOKEN: "${{ github.token }}" }

  # This comes last, because PyPI never accepts a version twice. PyPI trusts this workflow, so it needs no token.
  pypi:
    needs: publish
    runs-on: ubuntu-24.04
    environment: pypi
    permissions: { id-token: write }
    steps:
      - uses: actions/download-artifact@v7
        with: { pattern: packages-*, path: packages, merge-multiple: true }
      - run: mkdir dist && mv packages/*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1
