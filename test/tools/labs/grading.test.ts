import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

import { parse as parseCsv } from "csv-parse/sync";
import { afterEach, beforeEach, expect, onTestFinished, test } from "vitest";

import * as formats from "../../../tools/cli/grade-formats.js";
import { pointsText } from "../../../tools/cli/lab-grade.js";
import type { Grade } from "../../../tools/labs/grading/grade.js";
import { findHandIns } from "../../../tools/labs/grading/hand-ins.js";
import { defaultPoints, pointsOf, sum } from "../../../tools/labs/grading/points.js";
import * as labs from "../../../tools/labs/index.js";
import { watchedLabs } from "../../../tools/labs/student/shipped.js";
import { readText } from "../../harness/documents.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { edited, SOLUTIONS } from "./solutions-2025.js";
import { STYLE_FILES, STYLE_IMPORTS, STYLES } from "./styles.js";

test("the printed points file gives the default points", () => {
  expect(pointsOf(JSON.parse(pointsText(undefined)), "p.json")).toEqual(defaultPoints());
});

test("a part has a total, or the points of the tests that are to run", () => {
  const points = pointsOf({ "2b": 30, "2A": { "initial election (2A)": 0.5 } }, "p.json");
  expect([...points.keys()]).toEqual(["2A", "2B"]);
  expect([...points.get("2A")!]).toEqual([["initial election (2A)", 0.5]]);
  expect(sum(points.get("2B")!.values())).toBeCloseTo(30);
});

test.each([
  [{}, "names no part"],
  [{ "2E": 1 }, 'there is no part "2E"'],
  [{ "2A": 1, "2a": 2 }, "has the part 2A twice"],
  [{ "2A": -1 }, "p.json: 2A must be a number from 0"],
  [{ "2A": [] }, "a number, or an object"],
  [{ "2A": { "initial election (2A)": "5" } }, "without quotes"],
  [{ "2A": { "inital election (2A)": 5 } }, 'did you mean "initial election (2A)"?'],
])("the points file %j is refused", (content, message) => {
  expect(() => pointsOf(content, "p.json")).toThrow(message);
});

test("a folder is one hand-in if it holds a lab's file, and otherwise holds hand-ins", () => {
  const root = mkdtempSync(join(tmpdir(), "kvraft-class-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const files = [
    "s10/raft.ts",
    "s9/src/raft.ts",
    "s9/docs/a.md",
    "s9.tar.gz",
    "late.zip",
    "roster.csv",
    ".git/x",
    "__MACOSX/x",
  ];
  for (const file of files) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), "");
  }
  const strays: string[] = [];
  const namesIn = (folder: string) => findHandIns([folder], false, (path) => strays.push(path)).map(({ name }) => name);
  expect(namesIn(root)).toEqual(["late.zip", "s9", "s10"]);
  expect(namesIn(join(root, "s9"))).toEqual(["s9"]);
  expect(strays).toEqual([join(root, "roster.csv"), join(root, "s9.tar.gz")]);
});

test("each shipped solution of kvraft/labs reports its use", () => {
  const watched = watchedLabs(() => {});
  const factories = Object.keys(labs).filter((name) => /^(make|start)/.test(name) && name !== "makeService");
  expect(factories.filter((name) => watched[name] === Reflect.get(labs, name))).toEqual([]);
});

function gradeOf(name: string, status: "failed" | "skipped" | "not graded", message: string): Grade {
  const tests = [
    { title: "one", status: "passed", points: 2, maxPoints: 2 },
    { title: "two", status, message, points: 0, maxPoints: 3 },
  ] as const;
  const score = { points: 2, maxPoints: 5 };
  const parts = [{ part: "2A", ...score, shipped: [], tests }] as const;
  return { name, path: name, status: status === "not graded" ? status : "graded", ...score, parts };
}

const ODD = gradeOf('=SUM(1,"2")', "failed", "<b>&\u001b[2J\u202e\ud800\r\nx;@y");

test("CSV quotes, disarms formulas, and leaves points empty that are not final", () => {
  expect(formats.gradeCsv([gradeOf('=SUM(1,"2")', "failed", "a\nb;@c"), gradeOf("-b", "not graded", "slow")])).toBe(
    "hand-in,status,points,max points,note,2A,one,two\r\n" +
      `"'=SUM(1,""2"")",graded,2,5,"1 failed: a b;'@c",2,2,0\r\n` +
      "'-b,not graded,,5,1 not graded: slow,,2,\r\n",
  );
});

test("no format passes on a student's control characters", () => {
  const { gradeTable, gradeCsv, gradeJson, gradeJunit, gradescopeResults } = formats;
  const texts = [gradeTable([ODD]), gradeTable([ODD, ODD]), gradeCsv([ODD]), gradeJson([ODD]), gradeJunit([ODD])];
  for (const text of [...texts, formats.gradeHints([ODD]), gradescopeResults(ODD)]) {
    expect(text).not.toContain("\u001b");
    expect(text).not.toContain("\u202e");
  }
  expect(JSON.parse(gradeJson([ODD])).handIns).toEqual([ODD]);
  expect(gradeJunit([ODD])).toContain('<failure message="&#60;b&#62;&#38;\\u001b[2J\\u202e\ufffd');
});

test("Gradescope and GitHub Classroom get their own fields, and no points for a skipped test", () => {
  const grade = gradeOf("a", "skipped", "other names");
  expect(JSON.parse(formats.gradescopeResults(grade))).toMatchObject({
    score: 2,
    tests: [
      { name: "one", score: 2, max_score: 2, status: "passed" },
      { name: "two", score: 0, max_score: 3, status: "failed", output: "skipped: other names\n" },
    ],
  });
});

let folder = "";

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "kvraft-grade-"));
});

afterEach(() => rmSync(folder, { recursive: true, force: true }));

function write(files: Record<string, string>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
}

/** Starts the command in a process group of its own. */
function start(...args: string[]) {
  const child = spawn(process.execPath, [PROGRAM, "lab", ...args], { cwd: folder, detached: true });
  let out = "";
  child.stdout.setEncoding("utf8").on("data", (text) => (out += text));
  child.stderr.resume();
  return { child, ended: once(child, "close").then(([status]) => ({ status, out })) };
}

const lab = (...args: string[]) => start(...args).ended;

const CORRECT = edited(readText("tools/labs/project/kvsrv.ts"), SOLUTIONS["kvsrv.ts"]).replace(
  "../index.js",
  "kvraft/labs",
);

/** The correct solution, whose first line runs `code` when the server of a test starts. */
function startingWith(code: string): string {
  const renamed = CORRECT.replace("export function startKVSrv", "function startServer");
  return `export function startKVSrv(options: any) { ${code}; return startServer(options); }\n${renamed}`;
}

const TITLES: string[] = [];
async function firstTitles(count: number): Promise<Record<string, number>> {
  if (TITLES.length === 0) TITLES.push(...Object.keys(JSON.parse((await lab("points", "--parts", "kvsrv")).out).kvsrv));
  return Object.fromEntries(TITLES.slice(0, count).map((title) => [title, 2]));
}

/** Grades the folder class/ on the first tests of kvsrv, and returns the hand-ins by name. */
async function gradeClass(tests: number, ...flags: string[]) {
  write({ "points.json": JSON.stringify({ kvsrv: await firstTitles(tests) }) });
  const { status, out } = await lab("grade", "class", "--points", "points.json", "--json", ...flags);
  const handIns = JSON.parse(out).handIns.map((each) => [
    each.name,
    { ...each, ...each.parts[0].tests[0], total: each.points },
  ]);
  return { status, handIns: Object.fromEntries(handIns) };
}

/** Statements that would change the tester or get around it, with the errors that they cause. */
const REFUSED = {
  "process.send({ passed: 4, isOver: true })": "process.send is not a function",
  "process.exit(0)": "process.exit is not a function",
  "Promise.race = async () => {}": "read only property 'race'",
  "Array.prototype.toString = () => ''": "redefine property: toString",
  'require("node:events").EventEmitter.prototype.emit = () => {}': "redefine property: emit",
  'require("node:util").getCallSites()': "getCallSites is not a function",
  '(() => {}).constructor("return process")()': "Code generation from strings disallowed",
  'require(["node", "fs"].join(":"))': '"node:fs" cannot be loaded',
  "options.runtime.clock.heap.clearAll()": "clearAll",
};

test("each hand-in of a class gets its own verdict, whatever the others do", { tags: "slow" }, async () => {
  const attempts = Object.keys(REFUSED).map((code) => `(() => { try { ${code} } catch (e) { return e } })()`);
  write({
    "class/Zoë O'Neil, 2nd try/upload/my-raft/kvsrv.ts": CORRECT,
    "class/Zoë O'Neil, 2nd try/upload/my-raft/node_modules/typescript/index.js": "throw new Error('not this one')",
    "class/Zoë O'Neil, 2nd try/upload/my-raft/tsconfig.json": "{ broken",
    "class/syntax/kvsrv.ts": "let x = ;",
    "class/empty/notes.txt": "",
    "class/two/a/kvsrv.ts": CORRECT,
    "class/two/b/kvsrv.ts": CORRECT,
    "class/packed.zip": "",
    "class/memory/kvsrv.ts": startingWith("Array.from({ length: 16 }, () => new Uint8Array(2 ** 28).fill(1))"),
    "class/forged/kvsrv.ts": startingWith(`throw new Error([${attempts.join()}].join())`),
    "class/node/kvsrv.ts": `import "node:fs";\n${CORRECT}`,
    "class/shipped/kvsrv.ts": 'export * from "./other.js";',
    "class/shipped/other.ts": 'export { startKVSrv, makeKVSrvClerk } from "kvraft/labs";',
    "class/vendored/kvsrv.ts": 'export * from "./node_modules/kvraft/solution.js";',
    "class/vendored/node_modules/kvraft/solution.ts": CORRECT,
    "class/neighbour/kvsrv.ts": 'export * from "../two/a/kvsrv.js";',
    "class/linked/notes.txt": "",
  });
  symlinkSync(join(folder, "class/two/a/kvsrv.ts"), join(folder, "class/linked/kvsrv.ts"));
  const { status, handIns } = await gradeClass(1, "--out", "results");
  const failed = (text: string) => ({ status: "failed", total: 0, message: expect.stringContaining(text) });
  expect(handIns).toMatchObject({
    "Zoë O'Neil, 2nd try": { status: "passed", total: 2 },
    syntax: failed("kvsrv.ts:1:9  Expression expected"),
    empty: failed("has no file kvsrv.ts"),
    two: { status: "not graded", message: expect.stringContaining("remove one") },
    "packed.zip": { status: "not graded", message: expect.stringContaining("unpack") },
    ...(process.platform === "linux" && { memory: failed("ran out of memory") }),
    forged: { status: "failed", total: 0 },
    node: failed('imports "node:fs"'),
    shipped: failed("is the shipped solution of kvsrv"),
    vendored: failed("not one of the hand-in's own files"),
    neighbour: failed("not one of the hand-in's own files"),
    linked: failed("not one of the hand-in's own files"),
  });
  for (const error of Object.values(REFUSED)) expect(handIns.forged.message).toContain(error);
  expect(status).toBe(3);
  const read = (path: string) => readFileSync(join(folder, "results", path), "utf8");
  const rows = parseCsv(read("grades.csv"), { bom: true }).map((row) => row.slice(0, 4));
  expect(rows).toContainEqual(["Zoë O'Neil, 2nd try", "graded", "2", "2"]);
  expect(JSON.parse(read("gradescope/Zoë O'Neil, 2nd try/results.json")).score).toBe(2);
  expect(read("junit.xml")).toContain('<testsuite name="forged.kvsrv" tests="1" failures="1"');
});

test("honest code of many styles passes in an ordinary run and in grading", { tags: "slow" }, async () => {
  const [title] = Object.keys(await firstTitles(1));
  write({ "class/a/KVSrv.ts": `\ufeff${STYLE_IMPORTS}\n${startingWith(STYLES)}` });
  for (const [path, text] of Object.entries(STYLE_FILES)) write({ [`class/a/${path}`]: text });
  const [{ out }, { handIns }] = await Promise.all([
    lab(title!, "class/a/KVSrv.ts", "--seeds", "2", "--json"),
    gradeClass(1, "--seeds", "2"),
  ]);
  expect(handIns.a.message).toBeUndefined();
  expect(handIns.a.status).toBe("passed");
  expect(JSON.parse(out)).toMatchObject({ tests: [{ status: "passed" }], notes: [] });
});

test("endless code is stopped by count, at its line", { tags: "slow" }, async () => {
  write({
    "class/loop/kvsrv.ts": startingWith("\nfor (;;) try { for (;;); } catch {}"),
    "class/recursion/kvsrv.ts": startingWith("\nconst f = (): number => f() + 1; try { f(); } catch {}"),
    "class/microtasks/kvsrv.ts": startingWith("\nconst f = async () => { await null; void f(); }; void f()"),
    "class/timers/kvsrv.ts": startingWith("\nfor (;;) options.runtime.clock.sleep(1)"),
  });
  const { status, handIns } = await gradeClass(1);
  const stopped = (kind: string) => ({
    message: expect.stringContaining(`an endless ${kind}?`),
    report: expect.stringMatching(/kvsrv\.ts:2:/),
  });
  const loop = stopped("loop");
  expect(handIns).toMatchObject({ loop, recursion: stopped("recursion"), microtasks: loop, timers: loop });
  expect(status).toBe(0);
});

/** Nothing counts the steps inside a regular expression. */
const HANGING = startingWith('/(a+)+b/.test("a".repeat(99))');

test("a hand-in that reaches the backstop is not graded", { tags: "slow" }, async () => {
  write({ "class/hangs/kvsrv.ts": HANGING });
  const { status, handIns } = await gradeClass(2, "--timeout", "1s");
  expect(handIns.hangs.parts[0].tests.map((each) => each.status)).toEqual(["not graded", "not graded"]);
  expect(status).toBe(3);
});

test("an interrupted run reports what it has, and leaves no process", { tags: "slow" }, async () => {
  write({ "class/a/kvsrv.ts": "", "class/b/kvsrv.ts": HANGING, "class/c/kvsrv.ts": HANGING });
  const { child, ended } = start("grade", "class", "--parts", "kvsrv", "--workers", "2", "--format", "csv");
  await once(child.stderr, "data");
  child.kill("SIGINT");
  const { status, out } = await ended;
  expect(out).toMatch(/\na,graded,0,.*\r\nb,not graded,,.*\r\nc,not graded,,/);
  expect(status).toBe(130);
  expect(() => process.kill(-child.pid!, 0)).toThrow("ESRCH");
});

test(
  "in an ordinary run, code that ends its process fails one test, and the later ones run",
  { tags: "slow" },
  async () => {
    const crash = 'if (!fs.existsSync("crashed")) { fs.writeFileSync("crashed", ""); process.exit(0); }';
    write({ "kvsrv.ts": `import fs from "node:fs";\n${startingWith(`console.log("{"); ${crash}`)}` });
    const { status, out } = await lab("until a server replies (kvsrv)", "--json");
    const { tests, notes } = JSON.parse(out);
    expect(tests.map((each) => each.status)).toEqual(["failed", "passed"]);
    expect(tests[0].message).toBe("your code ended the test process (exit code 0)");
    expect(notes).toEqual([expect.stringContaining('imports "node:fs"; grading accepts only')]);
    expect(status).toBe(1);
  },
);

test(
  "each run starts with new variables, and says that it has used the shipped solution",
  { tags: "slow" },
  async () => {
    const [title] = Object.keys(await firstTitles(1));
    write({
      "kvsrv.ts": `import * as labs from "kvraft/labs";
      export const { makeKVSrvClerk } = labs;
      let starts = 0;
      export const startKVSrv = (options: any) => (++starts === 1 ? labs.startKVSrv(options) : null);`,
    });
    const { status, out } = await lab(title!, "--seeds", "2");
    expect(out).toContain('Note: this run used the shipped startKVSrv of "kvraft/labs"; grading refuses it in kvsrv.');
    expect(status).toBe(0);
    expect(existsSync(join(folder, "kvraft-lab"))).toBe(false);
  },
);
