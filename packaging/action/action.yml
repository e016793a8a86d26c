# Runs a load test in a workflow, and shows its summary in the pull request:
#
#   permissions: { pull-requests: write }
#   steps:
#     - uses: actions/checkout@v5
#     - uses: OWNER/hyperscale/packaging/action@v0.4.0
#       with: { test: load/checkout.yaml }
name: Hyperscale
description: Run a load test, and show its summary in the pull request
inputs:
  test:
    description: Test file, or a URL
    required: true
  arguments:
    description: More arguments of `hyperscale run`, such as `--set vars.rate=50`
    default: ""
  version:
    description: Release to use; by default the one that this action belongs to
    default: v0.4.0
  comment:
    description: Whether the summary becomes a comment of the pull request
    default: "true"
  artifact:
    description: Name of the artifact with the HTML report; if the name is taken, a suffix is added
    default: hyperscale-report
runs:
  using: composite
  steps:
    - name: Install
      shell: bash
      env:
        GH_TOKEN: ${{ github.token }}
        VERSION: ${{ inputs.version }}
        REPOSITORY: ${{ github.action_repository }}
      run: |
        directory=$RUNNER_TEMP/hyperscale
        mkdir -p "$directory"
        gh release download --repo "$REPOSITORY" --clobber \
          --pattern "hyperscale-*-$(uname -m)-unknown-linux-gnu.tar.gz" --output "$directory.tar.gz" \
          -- "$VERSION"
        tar -xzf "$directory.tar.gz" --strip-components 1 -C "$directory"
        echo "$directory" >> "$GITHUB_PATH"
    - name: Run
      id: run
      shell: bash
      env:
        TEST: ${{ inputs.test }}
        ARGUMENTS: ${{ inputs.arguments }}
      run: '"$GITHUB_ACTION_PATH/run"'
    - name: Comment
      if: ${{ !cancelled() && steps.run.outcome != 'skipped' && inputs.comment == 'true' && github.event_name == 'pull_request' }}
      # The token of a pull request from a fork cannot write. The summary is on the job's page too.
      continue-on-error: true
      shell: bash
      env:
        GH_TOKEN: ${{ github.token }}
        NUMBER: ${{ github.event.pull_request.number }}
      run: |
        gh pr comment "$NUMBER" --repo "$GITHUB_REPOSITORY" --edit-last --create-if-none \
          --body-file "$RUNNER_TEMP/hyperscale.md"
    - name: Keep the report
      id: keep
      if: ${{ !cancelled() }}
      # A workflow run cannot have two artifacts with one name.
      continue-on-error: true
      uses: actions/upload-artifact@v6
      with: { name: "${{ inputs.artifact }}", path: hyperscale.html, if-no-files-found: ignore }
    - name: Choose a suffix
      id: suffix
      if: ${{ !cancelled() && steps.keep.outcome == 'failure' }}
      shell: bash
      run: echo "value=$(od -An -N4 -tx4 /dev/urandom | tr -d ' ')" >> "$GITHUB_OUTPUT"
    - name: Keep the report under another name
      if: ${{ !cancelled() && steps.keep.outcome == 'failure' }}
      uses: actions/upload-artifact@v6
      with: { name: "${{ inputs.artifact }}-${{ steps.suffix.outputs.value }}", path: hyperscale.html }
