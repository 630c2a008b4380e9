# Publishes a release when its tag is pushed. CONTRIBUTING.md lists what the owner must set up first.
name: Publish

on:
  push:
    tags: ["v*"]
  workflow_dispatch: # A rehearsal, which checks, builds and installs, but publishes nothing

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/ci.yml
    with:
      stages: '["lints", "tests", "wide", "extras"]'

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The keys in .ci/passed include the compiler's version, so this must be the very Rust that ran .ci/release, patch release included.
    container: rust:1.100.1-bookworm
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check the tag, the changelog and the recorded release checks
        if: github.event_name == 'push'
        run: .ci/release --verify "$GITHUB_REF"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: .ci/install --no-release
      - run: apt-get update && apt-get install -y binutils-aarch64-linux-gnu && rustup target add aarch64-unknown-linux-gnu
      - run: ZHIT_REPOSITORY=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY packaging/release && mv target/package/[0-9]* dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist
          if-no-files-found: error

  install:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    container:
      image: rust:1.100.1-bookworm
      options: --init # Reaps orphaned processes.
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: apt-get update && apt-get install -y --no-install-recommends cmake composer default-jdk-headless php-zip python3-venv
      - run: packaging/check-packages dist
      - name: Install the Debian package with its scripts
        run: apt-get install -y ./dist/*_"$(dpkg --print-architecture)".deb && packaging/check-cluster /usr/bin/zhit

  release:
    if: github.event_name == 'push'
    needs: [checks, install]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes-file dist/notes.md dist/*
        env:
          GH_TOKEN: ${{ github.token }}

  # Each registry has its own job, so that "Re-run failed jobs" repeats only the one that refused. They use trusted publishing, so the
  # repository stores no secrets.
  pypi:
    if: contains(vars.REGISTRIES, 'pypi')
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: publish
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: all
      - run: mkdir dist && mv all/*.whl "all/zhit-${GITHUB_REF_NAME#v}.tar.gz" dist
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          skip-existing: true

  nuget:
    if: contains(vars.REGISTRIES, 'nuget')
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: publish
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
      - uses: NuGet/login@v1
        id: login
        with:
          user: ${{ vars.NUGET_USER }}
      # dotnet's default configuration has a source with this name.
      - run: dotnet nuget push ./*.nupkg --source nuget.org --api-key "$KEY" --skip-duplicate
        env:
          KEY: ${{ steps.login.outputs.NUGET_API_KEY }}
          DOTNET_CLI_TELEMETRY_OPTOUT: 1

  npm:
    if: contains(vars.REGISTRIES, 'npm')
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: publish
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm publish ./zhit-*.tgz
