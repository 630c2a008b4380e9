name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # From release-checks.yml
    inputs:
      stages:
        description: The stages of .ci/run, as a JSON array
        type: string
        required: true

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(inputs.stages || '["lints", "tests", "wide", "extras"]') }}
    runs-on: ubuntu-24.04
    # The release tier repeats the Python suite on four more Pythons.
    timeout-minutes: ${{ matrix.stage == 'release-tests' && 240 || 90 }}
    container:
      # .ci/install uses Debian's package names. The release is pinned, because each new clippy adds lints, and warnings are errors here.
      image: rust:1.100.1-bookworm
      # Tests that switch users or create namespaces need root and its capabilities. --init reaps orphaned processes.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # The upgrade tests build the previous release.
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Let the kernel write core files, which the release tier requires
        if: matrix.stage == 'release-tests'
        run: echo core >/proc/sys/kernel/core_pattern
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/cache@v6
        with:
          path: |
            /usr/local/cargo/registry
            ~/.cache/ccache
            ~/.cache/zhit
            target/debug
          key: ${{ matrix.stage }}-${{ hashFiles('.github/workflows/ci.yml', '.ci/install', 'Cargo.lock', 'tests/requirements.txt') }}
      - run: .ci/run ${{ matrix.stage }}
