// @module-tag slow

import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { beforeEach, describe, expect, test } from "vitest";

import { readText, ROOT } from "../harness/documents.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";

beforeEach(() => needs("shell"));

describe("each kind of step can fail", () => {
  function count(line: string): string {
    const script = `set -uo pipefail; source "$0"; scratch=$PWD passed=0 failed=0; ${line}; echo "$passed/$failed"`;
    const { stdout } = spawnSync("bash", ["-c", script, `${ROOT}.ci/steps.sh`], { cwd: scratch(), encoding: "utf8" });
    return stdout.trim().split("\n").at(-1);
  }
  const node = `"${dirname(process.execPath)}" ${process.versions.node}`;

  test.each([
    ["an exit code", "exits_with 1 wrong sh -c 'echo wrong; exit 1'", "exits_with 1 wrong echo wrong"],
    ["a crash with the expected code", "exits_with 0 a echo a", "exits_with 1 wrong sh -c 'echo crash; exit 1'"],
    ["a page", "writes_page p sh -c 'echo \"</script>\" >p'", "writes_page p true"],
    ["equal output", "same_output command echo a", "same_output command sh -c 'echo $$'"],
    ["no output at all", "same_output env echo a", "same_output env true"],
    ["printed text", "prints /dev/null true", "prints /dev/null echo a"],
    ["a missing file", "lacks a /dev/null", "lacks a missing"],
    ["an empty list of programs", "runs_all /dev/null", "runs_all"],
    ["a program with a timeout", "timeout 60 true", "timeout 60 false"],
    ["a hang", "exits_with 124 'look for a hang' timeout 0.2 sleep 600", "timeout 0.2 sleep 600"],
    ["a command whose output is kept", "keeping_output log true", "keeping_output log false"],
    ["a Node that is not installed", `with_node ${node} true`, "with_node missing 0.0.1 true"],
  ])("%s", (_, good, bad) => {
    expect(count(`step name ${good}`)).toBe("1/0");
    expect(count(`step name ${bad}`)).toBe("0/1");
  });

  test.each([
    ["echo '  Tests  3 passed (3)'", "3/0"],
    ["sh -c 'echo \"  Tests  12 failed | 3 passed (15)\"; exit 1'", "3/12"],
    ["sh -c 'echo \"  Tests  3 passed (3)\"; exit 1'", "3/1"],
    ["echo '  Tests  3 passed | 1 skipped (4)'", "3/1"],
    ["true", "0/1"],
  ])("a test run: %s", (command, counts) => {
    expect(count(`count_tests name ${command}`)).toBe(counts);
  });

  test("the end of the output names a failed step or test", () => {
    const last = (line: string) => count(`${line}; print_failures; exit`);
    expect(last("step one false; step other true")).toMatch(/^FAILED: one /);
    expect(last("count_tests name printf '  Tests  1 failed (1)\\n FAIL  a.test.ts > b\\n'")).toBe(
      " FAIL  a.test.ts > b",
    );
  });

  test("a stage, or one that ends its shell", () => {
    const stages = "stage_a() { step one true; }; stage_b() { step other false; }; stage_c() { exit 0; }";
    expect(count(`${stages}; run_stages a b`)).toBe("1/1");
    expect(count(`${stages}; run_stages c a`)).toBe("1/1");
  });

  test("each variant of a matrix, or the pick itself", () => {
    const matrix = (variants: string) => `one() { step name "$1"; }; for_variants name "${variants}" one`;
    expect(count(`TEST_DEPTH=full; ${matrix("true false true")}`)).toBe("2/1");
    expect(count(`TEST_DEPTH=full; ${matrix("")}`)).toBe("0/1");
    expect(count(`TEST_DEPTH=shallow; on_newest() { echo true; }; ${matrix("true false")}`)).toBe("1/0");
    expect(count(`TEST_DEPTH=shallow; on_newest() { echo true; false; }; ${matrix("true false")}`)).toBe("0/1");
  });

  test("a step in the background, or one that ends its shell", () => {
    expect(count("beside step name false; await_beside")).toBe("0/1");
    expect(count("beside exit 0; await_beside")).toBe("0/1");
    expect(count("beside step one false; beside step other true; await_beside; await_beside")).toBe("1/1");
  });
});

test("in a source archive, a stage runs on the fixed seed, or says that it needs git", () => {
  const cwd = scratch();
  for (const name of [".ci", "package-lock.json"]) cpSync(ROOT + name, join(cwd, name), { recursive: true });
  mkdirSync(join(cwd, "bin"));
  for (const name of ["npm", "actionlint"]) writeFileSync(join(cwd, "bin", name), "#!/bin/sh\n", { mode: 0o755 });
  const env = { PATH: `${cwd}/bin:${process.env.PATH}` };
  const run = (...args: string[]) => spawnSync(".ci/run", args, { cwd, env, encoding: "utf8" });
  expect(run("check")).toMatchObject({ status: 0, stdout: expect.stringMatching(/TEST_SEED=1\n.* 0 failed\n$/s) });
  expect(run("apps")).toMatchObject({ status: 2, stderr: expect.stringContaining("the stage apps needs git") });
  expect(run().status).toBe(2);
});

test("each project that CI installs has a lock file, which names no host", () => {
  const projects = readdirSync(`${ROOT}test/package`).filter((name) =>
    existsSync(`${ROOT}test/package/${name}/package.json`),
  );
  for (const name of [...projects, "next"]) expect(readText(`test/package/${name}/bun.lock`)).not.toContain("://");
});

test.each([
  ["SIGKILL", 'process.kill(process.pid, "SIGKILL")'],
  ["exit code 0", "process.reallyExit(0)"],
])("a worker that ends with %s is reported with its test", (end, code) => {
  const cwd = scratch();
  const plugin = JSON.stringify(`${ROOT}test/harness/runner/worker-deaths.ts`);
  const config = `import { workerDeaths } from ${plugin}; export default { plugins: [workerDeaths()] };`;
  writeFileSync(join(cwd, "vitest.config.mjs"), config);
  writeFileSync(join(cwd, "a.test.mjs"), `test("dies", () => ${code});`);
  const args = [`${ROOT}node_modules/vitest/vitest.mjs`, "run", "--globals"];
  const { status, stderr } = spawnSync(process.execPath, args, { cwd, encoding: "utf8" });
  expect(stderr).toContain(` FAIL  a.test.mjs > dies\nits worker has ended with ${end}`);
  expect(status).toBe(1);
});
