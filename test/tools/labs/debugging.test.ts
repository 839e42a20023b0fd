// @module-tag slow
// These tests check what a student sees in a debugger, and after a failure under vitest.
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import inspector from "node:inspector";
import { SourceMap } from "node:module";
import { dirname, join } from "node:path";

import { expect, onTestFinished, test, vi } from "vitest";

import { LabError } from "../../../tools/labs/lab.js";
import { runTest } from "../../../tools/labs/run.js";
import { RAFT } from "../../../tools/labs/subjects.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { readText, ROOT } from "../../harness/documents.js";
import { freePorts, scratch } from "../../harness/process/nodes.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { SEED } from "../../harness/runner/depth.js";
import { runSeeds } from "../../harness/runner/lab-seeds.js";
import { withinRunLimit } from "../../harness/runner/run-limit.js";

/** Prints the inspector's address at each pause, and the source line that the script's inline map gives. */
const DEBUGGER = `
  const inspector = require("node:inspector");
  const { SourceMap } = require("node:module");
  const session = new inspector.Session();
  const mapUrls = {};
  session.connect();
  session.on("Debugger.scriptParsed", ({ params }) => (mapUrls[params.scriptId] = params.sourceMapURL));
  session.on("Debugger.paused", ({ params: { callFrames: [{ location }] } }) => {
    const map = JSON.parse(Buffer.from(mapUrls[location.scriptId].split(",")[1], "base64"));
    const { originalLine } = new SourceMap(map).findEntry(location.lineNumber, location.columnNumber);
    console.log(map.sources[0], map.sourcesContent[0].split("\\n")[originalLine].trim(), inspector.url());
  });
  session.post("Debugger.enable");`;

test("under node --inspect, the student's code gets the port and stops at the right line", async () => {
  const cwd = scratch();
  const [port] = await freePorts(1);
  const raft = readText("examples/minimal/raft.ts").replace("this.currentTerm++;", "debugger; $&");
  writeFileSync(join(cwd, "raft.ts"), raft);
  writeFileSync(join(cwd, "debugger.cjs"), DEBUGGER);
  const args = [`--inspect=${port}`, "--require=./debugger.cjs", PROGRAM, "lab", "initial election"];
  const { status, stdout } = spawnSync(process.execPath, args, { cwd, encoding: "utf8" });
  expect(stdout).toContain(`raft.ts debugger; this.currentTerm++; ws://127.0.0.1:${port}/`);
  expect(status).toBe(0);
});

test.each([
  ["the tour", "build/examples/minimal/raft.js", "this.currentTerm++;"],
  ["the demo", "dist/raft/core/follower.js", "log.termAt(prevLogIndex) !== prevLogTerm"],
])("the code of %s maps to the lines of its source", (_, file, statement) => {
  execFileSync(process.execPath, ["scripts/build.mjs", "build", "examples/minimal"], { cwd: ROOT, stdio: "pipe" });
  const code = readText(file);
  const [, name] = /sourceMappingURL=(.*)/.exec(code);
  const map = new SourceMap(JSON.parse(readText(join(dirname(file), name))));
  const before = code.slice(0, code.indexOf(statement)).split("\n");
  const { originalSource, originalLine } = map.findEntry(before.length - 1, before.at(-1).length);
  expect(readText(join(dirname(file), originalSource)).split("\n")[originalLine]).toContain(statement);
});

test("a pause under a debugger is no timeout", async () => {
  const url = vi.spyOn(inspector, "url").mockReturnValue("ws://127.0.0.1:9229/");
  onTestFinished(() => url.mockRestore());
  const pause = () => new Promise((resolve) => setTimeout(resolve, 300, "done"));
  expect(await withinRunLimit(20, pause)).toBe("done");
});

test("a failure under vitest shows the servers, the last messages and a page", async () => {
  const election = SUITES["2A"].tests.find(({ title }) => title.startsWith("initial election"));
  const make = (options) => {
    const raft = RAFT.make(options);
    raft.getState = () => ({ term: 1, isLeader: false });
    return raft;
  };
  const write = vi.spyOn(process.stdout, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const failing = runSeeds({ ...election, title: "a hidden leader" }, { ...RAFT, make }, "test/2a.test.ts");
  await expect(failing).rejects.toThrow("expected one leader");
  const output = write.mock.calls.join("");
  expect(output).toMatch(/The servers after[^]*The last messages[^]*S\d → S\d/);
  expect(output).toMatch(/Heartbeat \{term: \d+, .*prevLogIndex: 0.* ⇒ \{term: \d+, success: true/);
  const [, page] = /in a browser: (.*)/.exec(output);
  expect(readFileSync(page, "utf8")).toContain("</script>");
  rmSync(page);
});

test("under vitest, a title and its report are one write, and only a file's first failure has a report", async () => {
  const write = vi.spyOn(process.stdout, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const body = async () => {
    throw new LabError("no leader", "elects");
  };
  const fail = (title, file) => runSeeds({ title, body }, RAFT, file).catch((error) => error);
  const first = await fail("first", "test/one.test.ts");
  const later = [await fail("second", "test/one.test.ts"), await fail("third", "test/one.test.ts")];
  await fail("other", "test/other.test.ts");
  expect(write.mock.calls.map(([text]) => text)).toEqual([
    expect.stringMatching(/^Test: first [^]*no leader[^]*Promise broken/),
    expect.stringMatching(/^Test: second .*\n.*no leader\n {2}Explain it: .*second.*\n$/),
    expect.stringMatching(/^Test: third .*\n.*no leader\n {2}Explain it: .*third.*\n$/),
    expect.stringMatching(/^Test: other [^]*no leader[^]*Promise broken/),
  ]);
  expect(first.message).toMatch(/^no leader\nfailed with seed/);
  // vitest would dump the fields of the error and of its cause.
  expect([Object.keys(first), first.cause]).toEqual([[], undefined]);
  // vitest merges errors with equal stacks.
  expect(later[0].stack).toBe(later[1].stack);
  expect(later[0].cause).toBeUndefined();
});

test("under vitest, a term that is undefined is not blamed on a restart, and the run has a page", async () => {
  const election = SUITES["2A"].tests.find(({ title }) => title.startsWith("initial election"));
  const make = (options) => Object.assign(RAFT.make(options), { getState: () => ({ isLeader: false }) });
  const write = vi.spyOn(process.stdout, "write").mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const failing = runSeeds({ ...election, title: "no term" }, { ...RAFT, make }, "test/no-term.test.ts");
  await expect(failing).rejects.toThrow("expected one leader");
  const monitored = runTest(election, { ...RAFT, make }, { seed: SEED, time: "virtual", onLab() {} });
  await expect(monitored).rejects.toThrow(/the term of S\d is not an integer/);
  const output = write.mock.calls.join("");
  expect(output).not.toMatch(/restart|Persist|TypeError/);
  rmSync(/in a browser: (.*)/.exec(output)[1]);
});

test("without the development packages, the build says what to run", () => {
  const cwd = scratch();
  for (const path of ["scripts", "package.json"]) cpSync(join(ROOT, path), join(cwd, path), { recursive: true });
  writeFileSync(join(cwd, "main.ts"), "");
  for (const args of [["--package"], ["build", "main.ts"]]) {
    const { status, stderr } = spawnSync(process.execPath, ["scripts/build.mjs", ...args], { cwd, encoding: "utf8" });
    expect([status, stderr]).toEqual([1, expect.stringMatching(/^kvraft: .* run "npm ci --include=dev" in .*\n$/)]);
  }
});
