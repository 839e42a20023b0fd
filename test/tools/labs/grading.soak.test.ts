import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

import { afterEach, beforeEach, expect, test } from "vitest";

import { readText } from "../../harness/documents.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { edited, SOLUTIONS } from "./solutions-2025.js";
import { STYLE_FILES, STYLE_IMPORTS, STYLES } from "./styles.js";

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

test("each hand-in of a class gets its own verdict, whatever the others do", async () => {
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
  expect(read("grades.csv")).toContain(`"Zoë O'Neil, 2nd try",graded,2,2,`);
  expect(JSON.parse(read("gradescope/Zoë O'Neil, 2nd try/results.json")).score).toBe(2);
  expect(read("junit.xml")).toContain('<testsuite name="forged.kvsrv" tests="1" failures="1"');
});

test("honest code of many styles passes in an ordinary run and in grading", async () => {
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

test("endless code is stopped by count, at its line", async () => {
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

test("a hand-in that reaches the backstop is not graded", async () => {
  write({ "class/hangs/kvsrv.ts": HANGING });
  const { status, handIns } = await gradeClass(2, "--timeout", "1s");
  expect(handIns.hangs.parts[0].tests.map((each) => each.status)).toEqual(["not graded", "not graded"]);
  expect(status).toBe(3);
});

test("an interrupted run reports what it has, and leaves no process", async () => {
  write({ "class/a/kvsrv.ts": "", "class/b/kvsrv.ts": HANGING, "class/c/kvsrv.ts": HANGING });
  const { child, ended } = start("grade", "class", "--parts", "kvsrv", "--workers", "2", "--format", "csv");
  await once(child.stderr, "data");
  child.kill("SIGINT");
  const { status, out } = await ended;
  expect(out).toMatch(/\na,graded,0,.*\r\nb,not graded,,.*\r\nc,not graded,,/);
  expect(status).toBe(130);
  expect(() => process.kill(-child.pid!, 0)).toThrow("ESRCH");
});

test("in an ordinary run, code that ends its process fails one test, and the later ones run", async () => {
  const crash = 'if (!fs.existsSync("crashed")) { fs.writeFileSync("crashed", ""); process.exit(0); }';
  write({ "kvsrv.ts": `import fs from "node:fs";\n${startingWith(`console.log("{"); ${crash}`)}` });
  const { status, out } = await lab("until a server replies (kvsrv)", "--json");
  const { tests, notes } = JSON.parse(out);
  expect(tests.map((each) => each.status)).toEqual(["failed", "passed"]);
  expect(tests[0].message).toBe("your code ended the test process (exit code 0)");
  expect(notes).toEqual([expect.stringContaining('imports "node:fs"; grading accepts only')]);
  expect(status).toBe(1);
});

test("each run starts with new variables, and says that it has used the shipped solution", async () => {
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
});
