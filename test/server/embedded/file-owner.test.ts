// @module-tag slow
// Root runs in a directory of another user.

import * as fs from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { openStore, restore, startNode } from "../../../server/index.js";
import { needs } from "../../harness/platform.js";
import { addresses, scratch } from "../../harness/process/nodes.js";

const USER = 1234;
const LOG = "node-1/kv/wal-0000000000000001.log";

function directoryOfUser() {
  needs("root");
  const dataDir = scratch();
  fs.chownSync(dataDir, USER, USER);
  return dataDir;
}

async function increment(options) {
  const store = await openStore(options);
  return store.increment("n").finally(() => store.close());
}

/** Moves a file or directory to a place of root's, and leaves a symbolic link. */
function moveBehindLink(path) {
  const target = join(scratch(), "target");
  fs.renameSync(path, target);
  fs.chownSync(target, 0, 0);
  fs.symlinkSync(target, path);
  return target;
}

test.each(["a node", "a restore"])("%s leaves only files of the user", async (program) => {
  const dataDir = directoryOfUser();
  const nodes = await addresses(1);
  if (program === "a node") {
    await (await startNode({ dataDir, nodes, myid: 1 })).close();
  } else {
    const source = await openStore();
    await restore(source.backup(), { dataDir, nodes }).finally(() => source.close());
  }
  const names = fs.readdirSync(dataDir, { recursive: true, encoding: "utf8" });
  expect(names).toEqual(expect.arrayContaining([".gitignore", "node-1/node.json"]));
  expect(names.filter((name) => fs.lstatSync(join(dataDir, name)).uid !== USER)).toEqual([]);
});

test.each([
  [LOG, false],
  ["node-1/kv", false],
  ["node-1/kv", true],
  ["node-1", true],
])("a store follows a link at %s, whose target stays root's (shared: %s)", async (name, shared) => {
  const dataDir = directoryOfUser();
  await increment({ dataDir });
  const target = moveBehindLink(join(dataDir, name));
  expect([await increment({ dataDir, shared }), fs.statSync(target).uid]).toEqual([2, 0]);
});

test("a shared store refuses a log that is a link", async () => {
  const dataDir = directoryOfUser();
  await increment({ dataDir });
  moveBehindLink(join(dataDir, LOG));
  await expect(increment({ dataDir, shared: true })).rejects.toThrow("ELOOP");
});

test.each(["linkSync", "symlinkSync"])("a new file neither changes nor gives away the target of %s", async (link) => {
  const dataDir = directoryOfUser();
  const target = join(scratch(), "target");
  fs.writeFileSync(target, "kept");
  fs.mkdirSync(join(dataDir, "node-1"));
  fs.chownSync(join(dataDir, "node-1"), USER, USER);
  for (const name of [".gitignore", "node-1/node.json.tmp"]) fs[link](target, join(dataDir, name));
  await increment({ dataDir });
  expect([fs.readFileSync(target, "utf8"), fs.statSync(target).uid]).toEqual(["kept", 0]);
});
