# Grades each push, and reports the points to GitHub Classroom.
name: Autograding Tests

on: [push, workflow_dispatch, repository_dispatch]

permissions:
  checks: write
  actions: read
  contents: read

jobs:
  run-autograding-tests:
    runs-on: ubuntu-latest
    if: github.actor != 'github-classroom[bot]'
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - run: npm install --ignore-scripts --no-audit --no-fund
      - name: Run the labs
        id: labs
        # Name the assignment's parts, or replace --parts with --points points.json. Exit code 3 still comes with a result.
        run: |
          result=$(npx --no-install kvraft lab grade . --single --parts 2A,2B,2C,2D --format classroom) || [ $? -eq 3 ]
          echo "result=$result" >> "$GITHUB_OUTPUT"
      - name: Report the points
        uses: classroom-resources/autograding-grading-reporter@v1
        env:
          LABS_RESULTS: ${{ steps.labs.outputs.result }}
        with:
          runners: labs
