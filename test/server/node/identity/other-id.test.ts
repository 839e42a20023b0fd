// @module-tag slow

import { cpSync, mkdirSync, readdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { CLUSTER_FILE } from "../../../../server/config/find-cluster.js";
import { openStore, startNode } from "../../../../server/index.js";
import { kvraft } from "../../../harness/process/command-line.js";
import { addresses, scratch } from "../../../harness/process/nodes.js";

const refusal = (message: RegExp) => ({ code: "WRONG_DIRECTORY", message: expect.stringMatching(message) });

test("a lone node refuses to begin beside the data of another id, or inside it", async () => {
  const root = scratch();
  const startAs = async (myid: number, dataDir = root) =>
    (await startNode({ dataDir, myid, nodes: [{ id: myid, host: "127.0.0.1", port: 0 }] })).close();
  await startAs(11);
  await expect(startAs(1)).rejects.toMatchObject(refusal(/node-11 has the data of another node/));
  await expect(startAs(11, join(root, "node-11"))).rejects.toMatchObject(refusal(/inside a data directory/));
  await startAs(11);
});

test.each([false, true])("a store refuses the directory of a sharded store (shared: %s)", async (shared) => {
  const dataDir = scratch();
  mkdirSync(join(dataDir, "g1"));
  writeFileSync(join(dataDir, "g1", CLUSTER_FILE), "{}");
  await expect(openStore({ dataDir, shared })).rejects.toMatchObject(refusal(/holds a sharded store/));
});

test.each([false, true])("stores are nested on purpose as the error says (shared: %s)", async (shared) => {
  const dataDir = scratch();
  await (await openStore({ dataDir: join(dataDir, "sessions"), shared })).close();
  const { message } = await openStore({ dataDir, shared }).catch((error) => error);
  mkdirSync(/create the empty folder (.*)$/.exec(message)[1]);
  await using kv = await openStore({ dataDir, shared });
  expect(await kv.increment("visits")).toBe(1);
});

describe.each([
  ["one level too high", "node-1", "", /files in \S+data lie one level too high/],
  ["one level too deep", "", "restored", /files in \S+data.restored.node-1 lie one level too deep/],
  ["inside their own place", "node-1", "node-1/node-1", /files in \S+node-1.node-1 lie one level too deep/],
])("if a node's files lie %s", (_, from, to, expected) => {
  async function misplaced() {
    const source = scratch();
    const dataDir = join(scratch(), "data");
    await using kv = await openStore({ dataDir: source });
    await kv.put("kept", "yes");
    await kv.close();
    cpSync(join(source, from), join(dataDir, to), { recursive: true });
    return dataDir;
  }

  test.each([false, true])("a store refuses, and opens once they are moved as it says (shared: %s)", async (shared) => {
    const dataDir = await misplaced();
    const before = readdirSync(dataDir, { recursive: true });
    const error = await openStore({ dataDir, shared }).catch((caught) => caught);
    expect(error).toMatchObject(refusal(expected));
    expect(readdirSync(dataDir, { recursive: true })).toEqual(before);

    const [, found, place] = /files in (\S+) lie .* move them to (\S+node-1)/.exec(error.message);
    const names = readdirSync(found);
    mkdirSync(place, { recursive: true });
    for (const name of names) renameSync(join(found, name), join(place, name));
    await using kv = await openStore({ dataDir, shared });
    expect(await kv.get("kept")).toBe("yes");
  });

  test("a cluster's node refuses too, unless it joins", async () => {
    const options = { dataDir: await misplaced(), myid: 1, nodes: await addresses(3) };
    await expect(startNode(options)).rejects.toMatchObject(refusal(expected));
    // The files in deploy/ set this on all nodes, which begin a cluster if they are all empty.
    await expect(startNode({ ...options, replaceLostData: true })).rejects.toMatchObject(refusal(expected));
    await (await startNode({ ...options, join: true })).close();
  });
});

test("a node whose files were moved aside within its data directory gets a fresh copy as the error says", async () => {
  const dataDir = scratch();
  const nodes = await addresses(3);
  const start = (myid: number) => startNode({ dataDir, myid, nodes, replaceLostData: true });
  await using _second = await start(2);
  await using _third = await start(3);
  const first = await start(1);
  await first.clerk.put("kept", "yes");
  await first.close();
  mkdirSync(join(dataDir, "aside"));
  renameSync(join(dataDir, "node-1"), join(dataDir, "aside", "node-1"));

  const { message } = await start(1).catch((error) => error);
  mkdirSync(/fresh copy .* create the empty folder (.*)$/.exec(message)[1]);
  await using replaced = await start(1);
  expect(await replaced.clerk.get("kept")).toBe("yes");
});

test("a command names the folder in which a node's files belong, and sends nobody to a parent without a store", async () => {
  const source = scratch();
  const dataDir = join(scratch(), "kvraft");
  await (await openStore({ dataDir: source })).close();
  cpSync(join(source, "node-1"), dataDir, { recursive: true });
  const adviceFor = async (path: string) => (await kvraft(["get", "k", "--data-dir", path])).err;
  expect(await adviceFor(dataDir)).toContain(`move them to ${join(dataDir, "node-1")}, and name ${dataDir}`);
  expect(await adviceFor(join(source, "node-1"))).toContain(`name ${source} instead`);

  const above = scratch();
  cpSync(source, join(above, "restored"), { recursive: true });
  expect(await adviceFor(above)).toContain(`such as ${join(above, "restored")}`);
});

test.each(["", "g1"])("kvraft cluster refuses data one level too deep (%j)", async (group) => {
  const dataDir = scratch();
  await (await openStore({ dataDir: join(dataDir, "copy", group) })).close();
  const { err } = await kvraft(["cluster", "--data-dir", dataDir, "--port", "0"]);
  expect(readdirSync(dataDir)).toEqual(["copy"]);
  expect(err).toContain(
    `in ${join(dataDir, "copy", group, "node-1")}, they must lie in ${join(dataDir, group, "node-1")}`,
  );
});
