# Grades each push. The log has the points of each test, and hints on the failures.
name: Labs

on: [push, workflow_dispatch]

permissions:
  contents: read

jobs:
  grade:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm install --ignore-scripts --no-audit --no-fund
      - name: Run the labs
        # Name the assignment's parts, or replace --parts with --points points.json.
        run: |
          npx --no-install kvraft lab grade . --single --parts 2A,2B,2C,2D --hints --out kvraft-lab/grades
          # Grading succeeds whatever the points, so this line fails the job unless every test has passed.
          if grep -qE '<(failure|skipped) ' kvraft-lab/grades/junit.xml; then exit 1; fi
