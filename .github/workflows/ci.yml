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
    # The stages install Debian's packages, need root, and create network namespaces.
    container:
      image: node:20-bookworm
      # Without an init process, nothing would reap the orphans of the processes that tests kill.
      options: --privileged --init --tmpfs /dev/shm:exec,size=6g
    timeout-minutes: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 45 || 360 }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The release checks build earlier commits.
          fetch-depth: 0
      # The checkout belongs to the runner's user, so git would refuse it to root.
      - run: git config --system --add safe.directory '*'
      # .ci/run installs the newest Node, actionlint and Kubernetes with micromamba.
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/run ${{ matrix.stage }}
        env:
          # The weekly run blames no change, so it takes new seeds.
          TEST_SEED: ${{ github.event_name == 'schedule' && github.run_id || 1 }}
      - uses: actions/upload-artifact@v7
        if: failure() && matrix.stage == 'sweep'
        with:
          name: failing-plans
          path: build/sweep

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
