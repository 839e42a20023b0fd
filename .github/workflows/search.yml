name: Search

# These jobs can fail although nothing has changed, so they check no pull request.
on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  search:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm ci
      - run: npm run search -- --minutes 120
      - uses: actions/upload-artifact@v7
        if: failure() || cancelled()
        with:
          name: failures
          path: kvraft-search

  # In the same job, an advisory that stays open would hide a find of the search.
  audit:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # The inlined libraries are development packages, so the audit must not omit those.
      - run: npm audit
