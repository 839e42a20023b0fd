name: CI

on:
  push:
    branches: [main]
  pull_request:
  # These two are deep runs.
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

env:
  TEST_DEPTH: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 'shallow' || 'deep' }}

permissions:
  contents: read

jobs:
  stages:
    runs-on: ubuntu-latest
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        run: echo "names=$(.ci/run --list | jq -cnR '[inputs]')" >>"$GITHUB_OUTPUT"

  stage:
    name: ${{ matrix.stage }}
    needs: stages
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.stages.outputs.names) }}
    runs-on: ubuntu-latest
    # The judges and Wine are Debian's packages. Wine runs in a network namespace, which needs the privilege.
    container:
      image: ${{ (matrix.stage == 'etcd' || matrix.stage == 'windows') && 'node:20-bookworm' || '' }}
      options: ${{ matrix.stage == 'windows' && '--privileged' || '' }}
    timeout-minutes: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 45 || 360 }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The release checks build earlier commits.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 20
      # .ci/run installs actionlint and Kubernetes with micromamba.
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/run ${{ matrix.stage }}
        if: matrix.stage != 'host'
      # On Ubuntu, only root may create namespaces.
      - run: sudo env "PATH=$PATH" "TEST_DEPTH=$TEST_DEPTH" .ci/run host
        if: matrix.stage == 'host'

  quick:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    env:
      TEST_DEPTH: shallow
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 20
      - run: npm ci
      - run: npm run build
      - run: npm run test:quick
      - run: npx vitest run platforms.test node-disk lock-command system/processes
