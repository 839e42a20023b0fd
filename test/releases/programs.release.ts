// The programs of the latest release's manual and examples compile and run on the current code.

import { readFileSync } from "node:fs";
import { join } from "node:path";

import ts from "@typescript/typescript6";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";

import { current, latest, type Damage } from "./build.js";
import { ManualProject } from "./manual-project.js";
import { examplesOf } from "./manual.js";

const EXAMPLES = "node_modules/kvraft/examples";

const released = new ManualProject(latest);
const upgraded = new ManualProject(current);
afterAll(() => [released, upgraded].forEach((project) => project.remove()));

const releasedErrors = released.typeErrors();

function newTypeErrors(project: ManualProject): string[] {
  const errors = [...project.typeErrors()].filter(([place]) => !releasedErrors.has(place));
  return errors.map(([place, message]) => `${place}: ${message}`);
}

/** Returns what the first program under a heading prints. */
async function runPrinted(project: ManualProject, page: string, heading: string): Promise<string> {
  project.write("program.mjs", project.printed(page, heading)[0]);
  return await project.run("program.mjs");
}

test("every program compiles as it did", () => {
  expect(newTypeErrors(upgraded)).toEqual([]);
});

describe("the manual", () => {
  test.each([
    ["README.md", "Use it in Node"],
    ["docs/learn/paxos.md", "Registers: single-decree Paxos"],
    ["docs/use/layers.md", "Raft alone"],
    ["docs/use/layers.md", "Restore a snapshot"],
    ["docs/use/layers.md", "Shut down"],
    ["docs/use/your-protocol.md", "A complete example"],
  ])("%s, %s, prints what it did", async (page, heading) => {
    expect(await runPrinted(upgraded, page, heading)).toBe(await runPrinted(released, page, heading));
  });

  test.each([
    ["README.md", "Write your own harness"],
    ["docs/use/cluster.md", "In your own program"],
    ["docs/use/layers.md", "labrpc, Raft and the Clerk"],
    ["docs/use/locks-and-jobs.md", "Locks that survive crashes"],
    ["docs/use/simulated-cluster.md", "Test the service"],
    ["docs/use/simulated-cluster.md", "Run a function"],
    ["docs/use/unit-tests.md", "A unit test"],
    ["docs/use/unit-tests.md", "Time in a test"],
  ])("%s, %s, succeeds", async (page, heading) => {
    upgraded.write("server.mjs", upgraded.printed("docs/use/simulated-cluster.md", "Run a service")[0]);
    await expect(runPrinted(upgraded, page, heading)).resolves.toBeDefined();
  });

  // These programs of the release put the fragments of a page together, and check their results.
  test.each(["guide.mjs", "recipes.mjs", "state-machine-guide.mjs"])("passes the release's %s", async (file) => {
    await expect(upgraded.run(file)).resolves.toBeDefined();
  });

  test.each(["guide", "recipes", "fastify-session"])("has recipes for adapters that pass %s.test.mjs", async (name) => {
    const output = await upgraded.run(
      "../node_modules/vitest/vitest.mjs",
      "run",
      "--testTimeout=100000",
      `${name}.test`,
    );
    expect(output).toContain("passed");
  });
});

// Each example checks its own result.
describe("the example", () => {
  const singleFiles = [...examplesOf(latest).keys()].flatMap((path) => /^examples\/([^/]+)$/.exec(path)?.[1] ?? []);

  test.each(singleFiles)("%s succeeds", async (name) => {
    // Node 20 runs no TypeScript.
    const source = readFileSync(join(upgraded.directory, EXAMPLES, name), "utf8");
    const compilerOptions = { module: ts.ModuleKind.ESNext, target: ts.ScriptTarget.ES2023 };
    upgraded.write(
      "example.mjs",
      name.endsWith("ts") ? ts.transpileModule(source, { compilerOptions }).outputText : source,
    );
    await expect(upgraded.run("example.mjs")).resolves.toBeDefined();
  });

  test.each([
    ["paxos-groups/example.mjs", []],
    ["billing/check.mjs", ["--seeds", "3"]],
    ["shop/check.mjs", ["--seeds", "3"]],
  ])("%s succeeds", async (path, args) => {
    await expect(upgraded.run(`${EXAMPLES}/${path}`, ...args)).resolves.toBeDefined();
  });
});

test("the checks fail if a name that the manual uses is gone", async () => {
  const damages: Damage[] = [
    { files: /^bundle.esm.index\.js$/, from: /^export \{.*\bmakeClerk\b/gm, to: "$& as newClerk" },
    { files: /\.d\.ts$/, from: /\bputJSON\b/g, to: "setJSON" },
  ];
  const damaged = new ManualProject(current.damaged(...damages));
  onTestFinished(() => damaged.remove());
  await expect(runPrinted(damaged, "docs/use/layers.md", "labrpc, Raft and the Clerk")).rejects.toThrow(
    "does not provide an export named 'makeClerk'",
  );
  expect(newTypeErrors(damaged)).toContainEqual(expect.stringMatching(/^docs\/use\/node\.md.*'putJSON'/));
});
