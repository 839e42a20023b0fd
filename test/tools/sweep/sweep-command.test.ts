// @module-tag slow

import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, beforeEach, describe, expect, test } from "vitest";

import { EntryKind } from "../../../service/internal.js";
import { describeEntry } from "../../../sim/record/describe.js";
import { saveAsPage, saveResults, readPlan } from "../../../tools/cli/sweep/files.js";
import { readLesson } from "../../../tools/visualizer/lesson-files.js";
import { planOfLesson } from "../../../tools/visualizer/lesson.js";
import { generatePlan, runPlan, testOfPlan, type Plan } from "../../../tools/sweep/index.js";
import { ROOT } from "../../harness/documents.js";
import { isWindows, needs, UNCREATABLE } from "../../harness/platform.js";
import { kvraft, type Outcome } from "../../harness/process/command-line.js";
import { runSavedTest } from "./saved-test.js";

const root = mkdtempSync(join(tmpdir(), "kvraft-sweep-command-"));
afterAll(() => rmSync(root, { recursive: true, force: true }));

let folder = root;
const inFolder = (...names: string[]): string => join(folder, ...names);
const command = (...words: string[]): Promise<Outcome> => kvraft(["sweep", ...words]);

/** So few events are allowed in it that every run breaks a rule, at once. */
const failing: Plan = { ...generatePlan(5), limits: { livenessMs: 10_000, eventsPerSecond: 10 } };

beforeEach(() => {
  folder = mkdtempSync(join(root, "test-"));
  writeFileSync(inFolder("plan.json"), JSON.stringify(failing));
  writeFileSync(inFolder("file"), "what was there\n");
});

/** Said in one line, and nothing was run. */
function expectRefusal({ code, out, err }: Outcome, reason: string): void {
  expect([code, out]).toEqual([2, ""]);
  expect(err).toContain(reason);
  expect(err).toMatch(/^kvraft: .* \[INVALID_ARGUMENT\]\n$/);
}

describe("unwritable output paths are detected before the first run", () => {
  test("--dir: a file is in the way", async () => {
    const small = ["--seeds", "2", "--workers", "1"];
    expectRefusal(
      await command(...small, "--dir", inFolder("file")),
      `--dir ${inFolder("file")} cannot be written: EEXIST`,
    );
    const below = inFolder("file", "below");
    expectRefusal(
      await command(...small, "--dir", below),
      `--dir ${below} cannot be written: ${isWindows ? "E" : "ENOTDIR"}`,
    );
    // No folder can be made there, by nobody.
    expectRefusal(await command(...small, "--dir", UNCREATABLE), `--dir ${UNCREATABLE} cannot be written: E`);
    mkdirSync(inFolder("taken", "summary.json"), { recursive: true });
    const taken = inFolder("taken", "summary.json");
    expectRefusal(
      await command(...small, "--dir", inFolder("taken")),
      `--dir ${taken} cannot be written: ${isWindows ? "E" : "EISDIR"}`,
    );
    const { out } = await command(...small, "--json", "--dir", inFolder("file"));
    expect(JSON.parse(out)).toMatchObject({ error: { code: "INVALID_ARGUMENT" } });
  });

  test("--dir is created, with its parent directories", async () => {
    const { code } = await command("--seeds", "1", "--workers", "1", "--dir", inFolder("a", "b"));
    expect(code).toBe(0);
    expect(readdirSync(inFolder("a", "b"))).toEqual(["summary.json"]);
  });

  test("a sweep's findings are saved even if its directory is removed meanwhile", async () => {
    const keepIn = (dir: string) =>
      saveResults(
        inFolder(dir),
        { engine: "raft" },
        { seeds: 1 },
        [],
        () => Promise.reject(new Error("no seed has failed")),
        () => {},
      );
    expect(await keepIn("gone")).toBeNull();
    expect(readdirSync(inFolder("gone"))).toEqual(["summary.json"]);
    expect((await keepIn("file"))?.message).toContain(`${inFolder("file", "summary.json")} cannot be written: E`);
  });

  test("the page of each failure is named", async () => {
    const failure = { ...(await runPlan(generatePlan(5))), ok: false };
    const pages: [number, string | null, string][] = [];
    const unwritten = await saveResults(
      folder,
      { engine: "raft" },
      {},
      [failure],
      saveAsPage({ engine: "raft" }),
      (...page) => pages.push(page),
    );
    expect([unwritten, pages]).toEqual([null, [[5, inFolder("seed-5.html"), inFolder("seed-5.json")]]]);
    expect(readFileSync(inFolder("seed-5.html"), "utf8")).toContain("--replay 5");
    const replayed = await command("--replay", inFolder("seed-5.json"), "--json");
    expect(JSON.parse(replayed.out).hash).toBe((await runPlan(readPlan("5"))).hash);
  });

  test("--replay: the page", async () => {
    const page = inFolder("file", "run.html");
    expectRefusal(await command("--replay", "3", "--inspect", page), `--inspect ${page} cannot be written: E`);
    expectRefusal(await command("--replay", "3", "--inspect", folder), `--inspect ${folder} cannot be written: EISDIR`);
  });

  test("--replay creates the folders of its page", async () => {
    await command("--replay", inFolder("plan.json"), "--quiet", "--inspect", inFolder("a", "b", "run.html"));
    expect(readdirSync(inFolder("a", "b"))).toEqual(["run.html"]);
  });

  test("--shrink: test, plan and page", async () => {
    const plan = inFolder("plan.json");
    const shrink = (...words: string[]): Promise<Outcome> => command("--shrink", plan, ...words);
    const away = inFolder("file", "x.test.ts");
    expectRefusal(await shrink("--to", away), `--to ${away} cannot be written: E`);
    mkdirSync(inFolder("x.json"));
    const blocked = `the plan ${inFolder("x.json")} cannot be written: EISDIR`;
    expectRefusal(await shrink("--to", inFolder("x.test.ts")), blocked);
    const page = inFolder("file", "run.html");
    const refused = await shrink("--to", inFolder("new", "deep", "y.test.ts"), "--inspect", page);
    expectRefusal(refused, `--inspect ${page} cannot be written: E`);
    const same = await shrink("--to", inFolder("y.test.ts"), "--inspect", inFolder("y.json"));
    expectRefusal(same, `--inspect ${inFolder("y.json")}: the test and the plan go to`);
    // Asking leaves nothing behind.
    expect(readdirSync(folder).sort()).toEqual(["file", "plan.json", "x.json"]);
  });
});

test("a replay prints the limits of whole nodes without their basis", () => {
  const basis = { reports: [], keepsOldLimit: false, heapNode: 1, memoryNode: 1 };
  expect(describeEntry([EntryKind.settings, 16, 10, 20, 0, 0, 30, basis])).toBe("time 16 ms, limits 10/20/0/0/30");
});

describe("--shrink", () => {
  test("writes the smallest plan so far if it is interrupted", () => {
    needs("signals");
    // The command gets its signal when it first reports a smaller plan.
    const preload = inFolder("interrupt.cjs");
    writeFileSync(
      preload,
      'process.stderr.write = () => { process.stderr.write = () => {}; process.kill(process.pid, "SIGINT"); };',
    );
    const to = inFolder("small.json");
    const args = [
      "--require",
      preload,
      join(ROOT, "kvraft.cjs"),
      "sweep",
      "--shrink",
      inFolder("plan.json"),
      "--to",
      to,
    ];

    const { status, stdout } = spawnSync(process.execPath, args, { encoding: "utf8" });
    expect(stdout).toContain(`before all was tried; to go on from here: npx kvraft sweep --shrink ${to}\n`);
    expect(status).toBe(1);
    expect(readPlan(to).faults.length).toBeLessThan(failing.faults.length);
  });

  test("writes the smaller plan and a test of it", async () => {
    const to = inFolder("small.test.ts");
    const { code, out } = await command("--shrink", inFolder("plan.json"), "--to", to);
    expect(code).toBe(1);
    expect(out).toMatch(/^seed \d+ violated "no message storm"/);
    expect(out).toMatch(/\n\d+ runs; what is left: .*faults: none/);
    expect(out).not.toContain("stopped after");
    expect(readPlan(inFolder("small.json")).faults).toEqual([]);
    const { status, output } = runSavedTest(readFileSync(to, "utf8"), "project", "vitest");
    expect(output).toContain(out.split("\n")[0]);
    expect(status).toBe(1);
  });

  test("a saved test of whole nodes passes in a clone, whatever its finding says", () => {
    const plan: Plan = { ...planOfLesson(readLesson("figure-8")), nodes: true, faults: [], interventions: [] };
    const violation = { rule: "a rule", message: "one\rtwo words\u2028`${three}`", atMs: 0, seq: 0 };
    const { status, output } = runSavedTest(testOfPlan(plan, 'a "name"', { violation, hash: "0" }), "clone", "vitest");
    expect(output).toContain("1 passed");
    expect(status).toBe(0);
  });

  test("keeps the plan if there is nothing to shrink", async () => {
    const to = inFolder("small.test.ts");
    writeFileSync(to, "an older one\n");
    const { code, out } = await command("--shrink", "3", "--to", to);
    expect([code, out]).toEqual([0, "seed 3 violates no invariant, so there is nothing to shrink\n"]);
    expect(readFileSync(to, "utf8")).toBe("an older one\n");
    expect(existsSync(inFolder("small.json"))).toBe(false);
  });

  test("its test option requires a test file name", async () => {
    const refused = await command("--shrink", inFolder("plan.json"), "--to", inFolder("x.txt"));
    expectRefusal(refused, "the name must end in .json for a plan, or in .ts for a test");
  });
});

describe("options that would have no effect are refused", () => {
  test.each([
    [["--inspect", "x.html"], "--inspect requires --replay or --shrink"],
    [["--to", "x.test.ts"], "--to requires --shrink"],
    [["--about", "x"], "--about requires --shrink"],
    [["--plans", "x", "--engine", "paxos"], "--engine cannot be used with --plans"],
    [["--plans", "x", "--replay", "3"], "--plans cannot be used with --replay"],
    [["--quiet"], "--quiet requires --replay"],
    [["--replay", "3", "--seeds", "5"], "--seeds cannot be used with --replay"],
    [["--replay", "3", "--from", "5"], "--from cannot be used with --replay"],
    [["--replay", "3", "--today"], "--today cannot be used with --replay"],
    [["--replay", "3", "--also", "x.txt"], "--also cannot be used with --replay"],
    [["--replay", "3", "--coverage"], "--coverage cannot be used with --replay"],
    [["--replay", "3", "--workers", "2"], "--workers cannot be used with --replay"],
    [["--replay", "3", "--seconds", "2"], "--seconds cannot be used with --replay"],
    [["--replay", "3", "--max-failures", "2"], "--max-failures cannot be used with --replay"],
    [["--replay", "3", "--dir", "x"], "--dir cannot be used with --replay"],
    [["--replay", "3", "--to", "x.test.ts"], "--to cannot be used with --replay"],
    [["--replay", "3", "--check-determinism", "--inspect", "x"], "--inspect cannot be used with --check-determinism"],
    [["--shrink", "3", "--seeds", "5"], "--seeds cannot be used with --shrink"],
    [["--shrink", "3", "--check-determinism"], "--check-determinism cannot be used with --shrink"],
    [["--shrink", "3", "--quiet"], "--quiet cannot be used with --shrink"],
    // Even where it is what it would be anyway.
    [["--shrink", "3", "--from", "1"], "--from cannot be used with --shrink"],
  ])("%j", async (words, reason) => {
    expectRefusal(await command(...words), `kvraft: ${reason} [`);
  });

  test("--json with --shrink, reported as JSON", async () => {
    const { code, out } = await command("--shrink", "3", "--json");
    expect(code).toBe(2);
    expect(JSON.parse(out)).toMatchObject({ error: { message: "--json cannot be used with --shrink" } });
  });

  test("--engine with a plan for another one", async () => {
    const paxos = inFolder("paxos.json");
    writeFileSync(paxos, JSON.stringify(generatePlan(3, "paxos")));
    const reason = `--engine raft cannot be used with ${paxos}, which is a plan for paxos`;
    expectRefusal(await command("--replay", paxos, "--engine", "raft"), reason);
    const raft = inFolder("plan.json");
    expectRefusal(await command("--shrink", raft, "--engine", "paxos"), `${raft}, which is a plan for raft`);
    for (const words of [[], ["--engine", "paxos"]]) {
      expect((await command("--replay", paxos, "--quiet", ...words)).code).toBe(0);
    }
  });

  test("options that have an effect are accepted", async () => {
    expect((await command("--replay", "3", "--quiet", "--check-determinism")).code).toBe(0);
    expect((await command("--replay", "3", "--json", "--engine", "paxos")).code).toBe(0);
  });
});

test.each([
  ["sweep", true],
  ["check", false],
])("the process of %s turns V8's fast calls off: %s", (name, isOff) => {
  writeFileSync(inFolder("spy.cjs"), 'require("node:v8").setFlagsFromString = console.log;');
  const args = ["--require", inFolder("spy.cjs"), join(ROOT, "kvraft.cjs"), name, "--help"];
  expect(execFileSync(process.execPath, args, { encoding: "utf8" }).includes("--no-turbo-fast-api-calls")).toBe(isOff);
});
