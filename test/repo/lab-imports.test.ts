// @module-tag slow
// In a fresh clone, a lab spends most of its time on loading modules. These tests list those that a run loads.

import { execFileSync } from "node:child_process";

import { expect, test } from "vitest";

import { ROOT } from "../harness/documents.js";

/**
 * Runs one test as `vitest ARGS` would, and returns its lines of output and the modules that vitest has loaded for it.
 */
function run(file: string, title: string, args = ["-t", "2A/2B/3A"]): { output: string; modules: string[] } {
  const script = `
    import { startVitest } from "vitest/node";
    const options = { watch: false, testNamePattern: "${title}", reporters: [{}] };
    const vitest = await startVitest("test", ["${file}"], options);
    const { idToModuleMap } = vitest.getRootProject().vite.environments.ssr.moduleGraph;
    const loaded = [...idToModuleMap.values()].filter(({ transformResult }) => transformResult !== null);
    console.log(JSON.stringify(loaded.map(({ url }) => url.slice(1))));`;
  const output = execFileSync(process.execPath, ["--input-type=module", "--eval", script, "vitest", ...args], {
    cwd: ROOT,
    encoding: "utf8",
  });
  return { output, modules: JSON.parse(output.trim().split("\n").at(-1)!) };
}

const IN_NO_LAB = /^(etcd|paxos|server|shards|transport|sim\/record|storage\/log|tools\/visualizer)\//;

test.each([
  ["test/2a.test.ts", "initial election", 350, "raft/raft.ts"],
  ["test/2b.test.ts", "basic agreement", 350, "raft/raft.ts"],
  ["test/3a.test.ts", "on a missing key", 600, "kvraft/internal.ts"],
])("%s loads only what it tests", (file, title, limit, subject) => {
  const { output, modules } = run(file, title);
  expect(output).toContain("... Passed --");
  expect(modules).toContain(subject);
  expect(modules.filter((path) => IN_NO_LAB.test(path))).toEqual([]);
  expect(modules.length).toBeLessThanOrEqual(limit);
});

test("a failure's report loads the recorder only if it writes a page", () => {
  const file = "test/tools/labs/failure.test.ts";
  const { modules } = run(file, "without a journal", [file]);
  expect(modules).toContain("tools/labs/student/failure.ts");
  expect(modules).not.toContain("tools/labs/reports/recording.ts");
});
