// @module-tag slow

import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { realRuntime } from "../../runtime/index.js";
import { openStore, restore } from "../../server/index.js";
import { hideClusterFromGit, hideNodeFromGit } from "../../storage/index.js";
import { prepareDirectory } from "../../tools/cli/cluster/plan.js";
import { scratch } from "../harness/process/nodes.js";

const OF_RELEASE_0_5 = "# kvraft wrote this file, because its data does not belong in git.\n*\n";
const DATA = ["node-1/node.json", "node-1/kv/wal-0000000000000001.log"];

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

/** Resolves to the store's warnings. */
async function runStore(dataDir: string): Promise<string[]> {
  const warnings: string[] = [];
  await using kv = await openStore({
    dataDir,
    runtime: { ...realRuntime(), warn: (text) => void warnings.push(text) },
  });
  await kv.increment("visits");
  return warnings;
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

  test("hides no data beneath the user's ignore file", async () => {
    const dataDir = inRepository();
    writeFileSync(join(dataDir, ".gitignore"), "mine");
    await write(dataDir);
    expect(seenByGit(dataDir)).toEqual(expect.arrayContaining(DATA));
    expect(readFileSync(join(dataDir, ".gitignore"), "utf8")).toBe("mine");
  });

  test.each(["notes.txt", "cluster.json"])("hides only the node beside the user's %s", async (name) => {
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
  test("shows a file that the user adds later", async () => {
    const dataDir = inRepository();
    await write(dataDir);
    writeFileSync(join(dataDir, "products.json"), "");
    expect(seenByGit(dataDir)).toEqual(["products.json"]);
  });

  test("stays hidden when it replaces the file of 0.5.0", async () => {
    const dataDir = inRepository();
    await write(dataDir);
    writeFileSync(join(dataDir, ".gitignore"), OF_RELEASE_0_5);
    await write(dataDir);
    expect(readFileSync(join(dataDir, ".gitignore"), "utf8")).not.toBe(OF_RELEASE_0_5);
    expect(seenByGit(dataDir)).toEqual([]);
  });

  test("never hides a file of the user's", async () => {
    const dataDir = inRepository();
    writeFileSync(join(dataDir, "notes.txt"), "");
    await write(dataDir);
    expect(seenByGit(dataDir)).toContain("notes.txt");
  });
});

test("a store that had no ignore file hides only the lock and the secret", async () => {
  const dataDir = inRepository();
  await runStore(dataDir);
  rmSync(join(dataDir, ".gitignore"));
  await runStore(dataDir);
  const seen = seenByGit(dataDir);
  expect(seen).toEqual(expect.arrayContaining([...DATA, ".gitignore", "node-1/.gitignore"]));
  for (const file of ["secret", "node-1/kv/lock-1-0123456789ab.sock"]) writeFileSync(join(dataDir, file), "");
  expect(seenByGit(dataDir)).toEqual(seen);
});

test.each([
  ["the data directory", { ".gitignore": OF_RELEASE_0_5 }, false],
  ["the node's directory", { "node-1/.gitignore": OF_RELEASE_0_5 }, false],
  ["the node's directory, beneath the user's", { ".gitignore": "", "node-1/.gitignore": OF_RELEASE_0_5 }, true],
])("replacing the file of 0.5.0 in %s warns once of what git now sees", async (_, files, showsData) => {
  const dataDir = inRepository();
  await runStore(dataDir);
  rmSync(join(dataDir, ".gitignore"));
  for (const [file, text] of Object.entries({ ...files, "node-1/notes.txt": "" })) {
    writeFileSync(join(dataDir, file), text);
  }
  const warnings = await runStore(dataDir);
  expect(warnings).toEqual([expect.stringContaining("notes.txt")]);
  expect(warnings[0]!.includes("node.json")).toBe(showsData);
  expect(seenByGit(dataDir)).toEqual(showsData ? expect.arrayContaining(DATA) : ["node-1/notes.txt"]);
  expect(await runStore(dataDir)).toEqual([]);
});

test("a node's directory with a file of the user's is not hidden either", async () => {
  const dataDir = inRepository();
  const files = ["node-1/notes.txt", "notes.txt"];
  mkdirSync(join(dataDir, "node-1"));
  for (const file of files) writeFileSync(join(dataDir, file), "");
  await runStore(dataDir);
  expect(seenByGit(dataDir)).toEqual(expect.arrayContaining(files));
});

test("a shard group's full file becomes minimal if the cluster's directory has a file of the user's", () => {
  const dataDir = inRepository();
  const group = join(dataDir, "g1");
  mkdirSync(group);
  hideClusterFromGit(dataDir, [group]);
  writeFileSync(join(group, "members.json"), "");
  expect(seenByGit(group)).toEqual([]);

  writeFileSync(join(dataDir, ".gitignore"), "mine\n");
  hideClusterFromGit(dataDir, [group]);
  expect(seenByGit(group)).toEqual([".gitignore", "members.json"]);
});

test("a file of release 0.5.0 that cannot be replaced causes no warning, and no file below it", () => {
  const clusterDir = inRepository();
  const group = join(clusterDir, "g1");
  const node = join(inRepository(), "node-1");
  mkdirSync(group);
  for (const directory of [clusterDir, node]) {
    // A directory takes the name of the temporary file.
    mkdirSync(join(directory, `.gitignore.${process.pid}.tmp`), { recursive: true });
    writeFileSync(join(directory, ".gitignore"), OF_RELEASE_0_5);
  }

  hideClusterFromGit(clusterDir, [group]);
  expect(readdirSync(group)).toEqual([]);

  const warnings: string[] = [];
  hideNodeFromGit(node, { warn: (text) => void warnings.push(text) });
  expect([warnings, readFileSync(join(node, ".gitignore"), "utf8")]).toEqual([[], OF_RELEASE_0_5]);
});

test("a restore takes a node's directory with only the ignore file for empty", async () => {
  const dataDir = inRepository();
  mkdirSync(join(dataDir, "node-1"));
  writeFileSync(join(dataDir, "node-1", ".gitignore"), "*\n");
  await restoreInto(dataDir);
  expect(readFileSync(join(dataDir, "node-1", ".gitignore"), "utf8")).toBe("*\n");
});
