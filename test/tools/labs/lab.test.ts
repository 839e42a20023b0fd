// @module-tag slow

import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterEach, beforeEach, expect, test } from "vitest";

import { ROOT } from "../../harness/documents.js";
import { lastScreenOf } from "../../harness/labs/screen.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { labIn, skeletonOf } from "./project-folder.js";

let folder = "";
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "kvraft-lab-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const lab = (...args: string[]) => labIn(folder, args);

/** The skeleton with a change, and whether its tests pass. */
function labOf(part: string, from: string, to: string): ReturnType<typeof lab> {
  const skeleton = skeletonOf("raft.ts");
  expect(skeleton).toContain(from);
  writeFileSync(join(folder, "raft.ts"), skeleton.replace(from, to));
  return lab(part);
}

test("a new project fails, with instructions on how to begin", () => {
  expect(lab("init", "my-raft").output).toContain("npx kvraft lab 2A");
  const manifest = JSON.parse(readFileSync(join(folder, "my-raft/package.json"), "utf8")) as Record<string, object>;
  expect(Object.keys(manifest["devDependencies"]!)).toEqual(["@types/node", "kvraft", "typescript"]);
  // Version 7 cannot be called from JavaScript: the first `kvraft lab` would fail.
  expect(manifest["devDependencies"]).toMatchObject({ typescript: expect.stringMatching(/^\^6\./) });
  for (const file of readdirSync(join(ROOT, "tools/labs/project")).filter((name) => name.endsWith(".ts"))) {
    expect(readFileSync(join(folder, "my-raft", file), "utf8")).toBe(skeletonOf(file));
  }
  // CI checks this template with actionlint.
  expect(readFileSync(join(folder, "my-raft/.github/workflows/grade.yml"))).toEqual(
    readFileSync(join(ROOT, "tools/labs/project/grade.yml")),
  );
  const { status, output } = lab("2A", "my-raft/raft.ts");
  expect(status).toBe(1);
  expect(output).toContain("expected one leader, got none in 5 s");
  expect(output).toContain("FAILED: S1 sent no RequestVote in 5 s");
  expect(output.match(/Rule broken.*:$/gm)).toEqual([expect.stringContaining("Figure 2")]);
  expect(lastScreenOf(output)).toMatch(
    /First failure: (.*)\n {2}S1 sent no RequestVote.*\n {2}Rule broken \(Figure 2[^]*lab "\1" \\\n {4}my-raft\/raft.ts --seed 1\n/,
  );
  expect(output).toMatch(/\n0 of \d+ tests passed\n/);
  const alone = lab("initial election", "my-raft/raft.ts").output;
  expect(alone).toContain("Promise broken: A majority of servers that reach each other elects a leader");
  expect(lastScreenOf(alone)).toMatch(/First failure[^]*Promise broken[^]*Look here first: No server has called/);
  expect(output).not.toMatch(/at .*labs\//);
  expect(lab("init", "my-raft")).toMatchObject({ status: 2 });
});

test("the bundled Raft passes when given as a file", () => {
  const { status, output } = lab("initial election", join(ROOT, "raft/index.ts"));
  expect(output).toContain("... Passed --");
  expect(status).toBe(0);
});

test("a safety violation is explained with its hint, although the student's code was running", () => {
  const correct = readFileSync(join(ROOT, "examples/minimal/raft.ts"), "utf8");
  writeFileSync(join(folder, "raft.ts"), correct.replace(" || this.currentTerm !== args.term) return;", ") return;"));
  const { status, output } = lab("a term late");
  expect(status).toBe(1);
  expect(output).toContain("FAILED: S0 leads term 2 with at most 1 of 3 votes");
  expect(output).toMatch(/Look here first:\n.*\n.*stale vote/);
});

test("other names skip the rule tests with one notice, and an exported mapping restores them", () => {
  const correct = readFileSync(join(ROOT, "examples/minimal/raft.ts"), "utf8");
  const source = correct.replaceAll("voteGranted", "yes");
  writeFileSync(join(folder, "raft.ts"), source);
  const { status, output } = lab("2A");
  expect(output.match(/paperNames = .*/g)).toEqual(['paperNames = { voteGranted: "yourName" };']);
  expect(output).toMatch(/7 of \d+ tests passed; \d+ skipped/);
  expect(status).toBe(0);
  writeFileSync(join(folder, "raft.ts"), `${source}export const paperNames = { voteGranted: "yes" };`);
  expect(lab("rule: ").output).toMatch(/all \d+ tests passed/);
});

test("an exception names the student's own line", () => {
  const { output } = labOf("2A", "await clock.sleep(random.int(50, 350));", "await clock.sleep(Date.now());");
  expect(output).toContain("use runtime.clock.now() instead");
  expect(output).toMatch(/>\s+\d+ \|\s+await clock\.sleep\(Date\.now\(\)\);/);
});

test("the last screen has the line of an exception, however long its message is", () => {
  const { output } = labOf("2A", "// TODO 2A: no word", 'throw new Error("x".repeat(9000) + "\\n".repeat(99));\n//');
  expect(lastScreenOf(output)).toMatch(
    /First failure.*\n {2}xxx[^]* in the setup[^]*Thrown at raft\.ts:\d+\n.*\n {2}npx/,
  );
});

test("after a crash, the command on the last screen replays all seeds", () => {
  writeFileSync(join(folder, "raft.ts"), skeletonOf("raft.ts").replace("// TODO 2A: no word", "process.exit(3);\n//"));
  const { output } = lab("initial election", "--seed", "5", "--seeds", "3");
  expect(lastScreenOf(output)).toMatch(
    /First failure.*\n {2}your code ended the test process[^]* --seed 5 --seeds 3\n/,
  );
});

test("an infinite loop is stopped, and its line is reported", () => {
  const { status, output } = labOf("initial election", "// TODO 2A: no word", "for (;;) this.isKilled = false;\n//");
  expect(status).toBe(1);
  expect(output).toContain("an endless loop?");
  expect(output).toMatch(/raft\.ts:\d+:\d+ {2}in ticker\n[^>]*>\s+\d+ \|\s+for \(;;\)/);
});

test.each([
  ["lacks a function", "export const x = 1;", "must export the function makeRaft"],
  ["throws", 'throw new Error("too early");', "too early"],
  ["exits", "process.exit(3);", "while it was loading"],
])("if a file %s as it loads, the last screen says so and blames no test", (_, source, cause) => {
  writeFileSync(join(folder, "raft.ts"), source);
  const screen = lastScreenOf(lab("2A").output);
  expect(screen).toContain(cause);
  expect(screen).not.toContain("rule:");
});

test("the first of many syntax errors stays on the screen", () => {
  writeFileSync(join(folder, "raft.ts"), "let a = ;\n".repeat(30));
  expect(lastScreenOf(lab("2A").output)).toMatch(/^raft\.ts:1:\d+ [^]*\nand 20 more$/);
});

test("a syntax error, a missing function, a missing file, and an unknown test", () => {
  expect(labOf("2A", "isKilled = false;", "isKilled = ;").output).toMatch(/raft\.ts:\d+:\d+ {2}Expression expected/);
  expect(labOf("2A", "export function makeRaft", "export function make").output).toContain(
    "must export the function makeRaft",
  );
  expect(lab("2A", "other.ts")).toMatchObject({ status: 2 });
  expect(lab("9Z").output).toContain('there is no part and no test "9Z"');
  expect(existsSync(join(folder, "kvraft-lab"))).toBe(false);
});

test("the workflow of a new project prints the table and the hints, and fails", () => {
  lab("init", "my-raft");
  const cwd = join(folder, "my-raft");
  const [, step] = readFileSync(join(cwd, ".github/workflows/grade.yml"), "utf8").split("run: |\n");
  const script = step!.replace("npx --no-install kvraft", '"$0" "$1"').replace("2A,2B,2C,2D", "2A");
  const { status, stdout } = spawnSync("bash", ["-ec", script, process.execPath, PROGRAM], {
    cwd,
    encoding: "utf8",
  });
  expect(stdout).toMatch(/^TEST +POINTS[^]*total of my-raft[^]*Rule broken/);
  expect(status).toBe(1);
});

test("a points file that is not JSON gets advice about points", () => {
  writeFileSync(join(folder, "points.json"), "{ total: 10 }");
  const { status, output } = lab("grade", ".", "--points", "points.json");
  expect(output).toContain('in double quotes, as in { "2A": 10 }');
  expect(status).toBe(2);
});
