// @module-tag slow

import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { openStore, restore } from "../../server/index.js";
import { prepareDirectory } from "../../tools/cli/cluster/plan.js";
import { scratch } from "../harness/process/nodes.js";

/** Returns the path of a data directory in a new repository. */
function inRepository(): string {
  const project = scratch();
  execFileSync("git", ["init", "--quiet"], { cwd: project });
  mkdirSync(join(project, "data"));
  return join(project, "data");
}

/** Returns the files that `git add -A` would stage. */
function seenByGit(dataDir: string): string[] {
  const args = ["ls-files", "--others", "--exclude-per-directory=.gitignore"];
  return execFileSync("git", args, { cwd: dataDir, encoding: "utf8" }).split("\n").filter(Boolean);
}

async function runStore(dataDir: string): Promise<void> {
  await using kv = await openStore({ dataDir });
  await kv.increment("visits");
}

async function restoreInto(dataDir: string): Promise<void> {
  await using kv = await openStore();
  await restore(kv.backup(), { dataDir });
}

async function planCluster(dataDir: string, shardGroups?: number): Promise<void> {
  const flags = { size: 1, port: 0, etcdPort: undefined, engine: undefined, logLevel: "info" } as const;
  await prepareDirectory({ ...flags, dataDir, shardGroups });
}

describe.each([
  ["a store", runStore],
  ["a restore", restoreInto],
])("%s", (_, write) => {
  test("hides its directory", async () => {
    const dataDir = inRepository();
    await write(dataDir);
    expect(seenByGit(dataDir)).toEqual([]);
  });

  test.each(["notes.txt", "cluster.json", ".gitignore"])("hides only the node beside the user's %s", async (name) => {
    const dataDir = inRepository();
    writeFileSync(join(dataDir, name), "mine");
    await write(dataDir);
    expect([seenByGit(dataDir), readFileSync(join(dataDir, name), "utf8")]).toEqual([[name], "mine"]);
  });
});

describe.each([
  ["a store", runStore],
  ["a cluster", planCluster],
  ["a sharded store", (dataDir: string) => planCluster(dataDir, 2)],
])("%s", (_, write) => {
  test("hides the directory that an earlier release has created", async () => {
    const dataDir = inRepository();
    await write(dataDir);
    expect(seenByGit(dataDir)).toEqual([]);
    rmSync(join(dataDir, ".gitignore"));
    expect(seenByGit(dataDir)).not.toEqual([]);
    await write(dataDir);
    expect(seenByGit(dataDir)).toEqual([]);
  });

  test("never hides a file of the user's", async () => {
    const dataDir = inRepository();
    writeFileSync(join(dataDir, "notes.txt"), "");
    await write(dataDir);
    expect(seenByGit(dataDir)).toContain("notes.txt");
  });
});

test("a node's directory with a file of the user's is not hidden either", async () => {
  const dataDir = inRepository();
  const files = ["node-1/notes.txt", "notes.txt"];
  mkdirSync(join(dataDir, "node-1"));
  for (const file of files) writeFileSync(join(dataDir, file), "");
  await runStore(dataDir);
  expect(seenByGit(dataDir)).toEqual(expect.arrayContaining(files));
});

test("a restore takes a node's directory with only the ignore file for empty", async () => {
  const dataDir = inRepository();
  mkdirSync(join(dataDir, "node-1"));
  writeFileSync(join(dataDir, "node-1", ".gitignore"), "*\n");
  await restoreInto(dataDir);
  expect(readFileSync(join(dataDir, "node-1", ".gitignore"), "utf8")).toBe("*\n");
});
