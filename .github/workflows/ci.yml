name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  stage:
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        stage:
          [
            check,
            test,
            package,
            docs,
            deploy,
            host,
            newest,
            slow,
            sweep,
            simulated,
            tools,
            soak,
            browser,
            releases,
            etcd,
            mutants,
          ]
    runs-on: ubuntu-latest
    # The judges are Debian's packages.
    container: ${{ matrix.stage == 'etcd' && 'node:20-bookworm' || '' }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          # The release checks build earlier commits.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      # .ci/run installs actionlint and Kubernetes with micromamba.
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run ${{ matrix.stage }}
        if: matrix.stage != 'host'
      # On Ubuntu, only root may create namespaces.
      - run: sudo env "PATH=$PATH" .ci/run host
        if: matrix.stage == 'host'

  quick:
    strategy:
      fail-fast: false
      matrix:
        os: [macos-latest, windows-latest]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - run: npm ci
      - run: npm run build
      - run: npm run test:quick
      - run: npx vitest run platforms.test node-disk lock-command system/processes
        env:
          FULL_SOAK: "1"
