// @module-tag slow

import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";

import { expect, onTestFinished, test } from "vitest";

import { suite2A } from "../../tools/labs/suites/2a.js";
import { ROOT } from "../harness/documents.js";
import { lastScreenOf } from "../harness/labs/screen.js";
import { scratch } from "../harness/process/nodes.js";

const AS_TERMINAL = ["--import", "data:text/javascript,process.stdout.isTTY=true"];

const { PATH, NODE_COMPILE_CACHE, NODE_OPTIONS = "" } = process.env;
/** vitest picks a reporter by variables, so it gets a student's, apart from CI's compile cache and startup snapshot. */
const ENVIRONMENT = { PATH, NODE_COMPILE_CACHE, NODE_OPTIONS };

/** Returns the output of `vitest run`. */
function outputOf(nodeFlags: readonly string[], ...args: string[]): string {
  const command = [...nodeFlags, join(ROOT, "node_modules/vitest/vitest.mjs"), "run", "--maxWorkers", "1", ...args];
  const { stdout, stderr } = spawnSync(process.execPath, command, { cwd: ROOT, encoding: "utf8", env: ENVIRONMENT });
  return stripVTControlCharacters(stdout + stderr);
}

test("in a terminal, labs print only Raft's lines, end on the totals, and list no test again", () => {
  const output = outputOf(AS_TERMINAL, "-t", "2A/2B");
  expect(output.match(/^\w+(?= +seconds)/gm)).toEqual(["Raft", "Raft"]);
  expect(output).not.toContain("Paxos");
  expect(output.split(/^Raft +seconds/m)[0]).not.toContain("Test: ");
  expect(output).toMatch(/\(2B\) \.\.\.\n {2}\.\.\. Passed --.*\n\n Test Files {2}2 passed \(2\)/);
  expect(output).not.toMatch(/✓.*\(2[AB]/);
  for (const { title } of suite2A.tests) expect(output.split(`Test: ${title} ...`)).toHaveLength(2);
});

test("a lab without Raft heads its table with its label", () => {
  expect(outputOf([], "-t", "kvsrv").match(/^\w+(?= +seconds)/gm)).toEqual(["kvsrv"]);
});

test("in a terminal, --reporter wins", () => {
  const output = outputOf(AS_TERMINAL, "-t", "2A", "--reporter", "verbose");
  expect(output).toContain("✓ test/2a.test.ts > initial election (2A)");
  expect(output).toContain("Test: initial election (2A) ...\n  ... Passed --");
});

test("a pipe gets vitest's own report, and the course's lines in the order of the tests", () => {
  const output = outputOf([], "-t", "2A");
  expect(output).toMatch(/^Raft +seconds.*^Test: initial election.*^Test: multiple elections/ms);
  expect(output).toMatch(/^ ✓ test\/2a.test.ts \(\d+ tests\)/m);
});

test("in a pipe, the earlier lab's lines come first although its file ends last", () => {
  const directory = scratch();
  const from = (path: string): string => `from ${JSON.stringify(join(ROOT, path))};`;
  const fileOf = (label: string, padding: string): string => `
    import { Suite } ${from("tools/labs/test.js")}
    import { runSuite } ${from("test/harness/runner/runner.js")}
    const suite = new Suite("${label}");
    suite.test("nothing (${label})", async () => {});
    runSuite(suite);${padding}`;
  mkdirSync(join(directory, "test"));
  writeFileSync(join(directory, "test/2a.test.ts"), fileOf("2A", ""));
  // vitest begins with the largest file.
  writeFileSync(join(directory, "test/2b.test.ts"), fileOf("2B", "\n".repeat(1000)));

  const output = outputOf([], "-t", "2A/2B", "--dir", directory);
  expect(output).toMatch(/✓.*2b\.test\.ts.*✓.*2a\.test\.ts/s);
  expect(output.match(/(?<=^Test: nothing \()2[AB]/gm)).toEqual(["2A", "2B"]);
});

/** If the titles below had the label literally, `-t 2A` would load this file. */
const LABEL = "2A";
const OWN_TESTS = `
  import { expect, test } from "vitest";
  import { Suite } from ${JSON.stringify(join(ROOT, "tools/labs/test.js"))};
  import { runSuite } from ${JSON.stringify(join(ROOT, "test/harness/runner/runner.js"))};

  test("my check (${LABEL})", () => console.log("my own line"));
  test("my wrong check (${LABEL})", () => expect(1).toBe(2));
  const suite = new Suite("${LABEL}");
  suite.test("my lab test (${LABEL})", async () => {});
  suite.test("my broken lab test (${LABEL})", () => Promise.reject(new Error("my own error")));
  runSuite(suite);`;

test("in a terminal, failures and a user's own tests keep their output", () => {
  // The file lies outside test/, where other runs would find it.
  const directory = mkdtempSync(join(tmpdir(), "kvraft-reporter-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  mkdirSync(join(directory, "test"));
  writeFileSync(join(directory, "test/2a.test.ts"), OWN_TESTS);

  const output = outputOf(AS_TERMINAL, "-t", "2A", "--dir", directory);
  expect(output).toContain("my own line");
  expect(output).toContain("✓ my check (2A)");
  expect(output).toContain("AssertionError: expected 1 to be 2");
  expect(output).toContain("Test: my lab test (2A) ...\n  ... Passed --");
  expect(output).toContain("× my broken lab test (2A)");
  expect(output).toMatch(/FAILED with seed \d+: my own error/);
  expect(output).toContain("2 failed | 2 passed (4)");
});

/** Writes a lab whose first test has `body`, and whose many later tests fail too. Returns vitest's flags for it. */
function failingLab(body: string): string[] {
  const directory = scratch();
  const from = (path: string): string => `from ${JSON.stringify(join(ROOT, path))};`;
  const lines = [
    `import { LabError } ${from("tools/labs/lab.js")}`,
    `import { Suite } ${from("tools/labs/test.js")}`,
    `import { runSuite } ${from("test/harness/runner/runner.js")}`,
    `const suite = new Suite("${LABEL}");`,
    `suite.test("the first, whose title is too long for one row (${LABEL})", async () => { ${body} });`,
    `for (let i = 0; i < 30; i++) suite.test(i + " later (${LABEL})", () => Promise.reject(new LabError("later")));`,
    "runSuite(suite);",
  ];
  mkdirSync(join(directory, "test"));
  writeFileSync(join(directory, "test/2a.test.ts"), lines.join("\n"));
  return ["--dir", directory];
}

/** Runs a command line as a shell does, with both streams in the order in which a terminal gets them. */
function shellOutputOf(command: string, flags: readonly string[], environment: object = {}): string {
  const env = { ...ENVIRONMENT, ...environment };
  const script = `${command} --maxWorkers 1 "$@" 2>&1`;
  const { stdout } = spawnSync("sh", ["-c", script, "sh", ...flags], { cwd: ROOT, encoding: "utf8", env });
  return stripVTControlCharacters(stdout);
}

test.each([
  ["a terminal", { NODE_OPTIONS: [NODE_OPTIONS, ...AS_TERMINAL].join(" ") }],
  ["a pipe", {}],
])("in %s, a failed lab ends on its first broken rule and on a command that replays it", (_, environment) => {
  const flags = failingLab('throw new LabError("two votes " + "and more\\n".repeat(500), "oneVote");');
  const output = shellOutputOf("LAB_SEED=7 npx vitest run -t 2A", flags, environment);
  const screen = lastScreenOf(output);
  expect(screen).toMatch(/31 failed[^]*First failure: the first, .* \(2A\)\n {2}two votes and more/);
  expect(screen).toContain("Promise broken: A server votes for at most one candidate");
  expect(output).not.toContain("Serialized Error");

  const command = output.split("To replay it:\n").at(-1)!.trimEnd();
  expect(command).toMatch(/ \\\n {4}-t "the first, [a-z ]+\\\(2A\\\)"$/);
  const replayed = shellOutputOf(command, flags, environment);
  expect(replayed).toContain("FAILED with seed 7: two votes");
  expect(lastScreenOf(replayed)).toMatch(/1 failed \| 30 skipped[^]*Promise broken/);
});

test("a lab that fails with an exception ends on the exception's line", () => {
  const output = shellOutputOf("npx vitest run -t 2A", failingLab("null.term;"));
  expect(lastScreenOf(output)).toMatch(/reading 'term'\)\n {2}Thrown at\s+\S*2a\.test\.ts:5\n/);
});

test("a lab whose worker is killed ends on the watchdog's recap", () => {
  // This does what the watchdog does, without its minute of waiting.
  const complain = 'process.getBuiltinModule("fs").writeSync(2, "First failure: it hangs\\n");';
  const output = shellOutputOf("npx vitest run -t 2A", failingLab(`${complain} process.kill(process.pid, "SIGKILL");`));
  expect(output).toMatch(/its worker has ended with SIGKILL\nFirst failure: it hangs\n$/);
});
