// @module-tag slow

import { cpSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { realRuntime } from "../../../runtime/index.js";
import { openStore, startNode } from "../../../server/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { addresses, scratch } from "../../harness/process/nodes.js";

test("a lone node warns if it starts an empty store beside the data of another id, or inside it", async () => {
  const root = scratch();
  const warningsAs = async (myid: number, dataDir = root): Promise<string[]> => {
    const warnings: string[] = [];
    const runtime = { ...realRuntime(), warn: (message: string) => void warnings.push(message) };
    const node = await startNode({ dataDir, myid, nodes: [{ id: myid, host: "127.0.0.1", port: 0 }], runtime });
    await node.close();
    return warnings;
  };
  expect(await warningsAs(11)).toEqual([]);
  expect(await warningsAs(1)).toEqual([expect.stringMatching(/node 1 starts an empty store beside .*node-11;/)]);
  expect(await warningsAs(11)).toEqual([]);
  expect(await warningsAs(1, `${root}/node-1`)).toEqual([expect.stringMatching(/empty store inside .*node-1;/)]);
});

describe.each([
  ["one level too high", "node-1", "", /files in \S+data lie one level too high/],
  ["one level too deep", "", "restored", /files in \S+data.restored.node-1 lie one level too deep/],
  ["inside their own place", "node-1", "node-1/node-1", /files in \S+node-1.node-1 lie one level too deep/],
])("if a node's files lie %s", (_, from, to, expected) => {
  async function misplaced() {
    const source = scratch();
    const dataDir = join(scratch(), "data");
    await (await openStore({ dataDir: source })).close();
    cpSync(join(source, from), join(dataDir, to), { recursive: true });
    const warnings: string[] = [];
    const runtime = { ...realRuntime(), warn: (message: string) => void warnings.push(message) };
    return { dataDir, runtime, warnings };
  }

  test("a store warns, names the right place, and opens", async () => {
    const { dataDir, runtime, warnings } = await misplaced();
    await (await openStore({ dataDir, runtime })).close();
    expect(warnings).toEqual([expect.stringMatching(expected)]);
    expect(warnings[0]).toContain(`move them to ${join(dataDir, "node-1")},`);

    // A program may nest its stores on purpose, so a store that has a log stays silent.
    await (await openStore({ dataDir, runtime })).close();
    expect(warnings).toHaveLength(1);
  });

  test("a cluster's node warns too", async () => {
    const { dataDir, runtime, warnings } = await misplaced();
    await (await startNode({ dataDir, myid: 1, nodes: await addresses(3), runtime })).close();
    expect(warnings).toEqual([expect.stringMatching(expected)]);
  });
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

test.each(["", "g1"])("kvraft cluster warns on its terminal of data one level too deep (%j)", async (group) => {
  const dataDir = scratch();
  await (await openStore({ dataDir: join(dataDir, "copy", group) })).close();
  // These flags exclude each other, so the command ends before it starts a node.
  const { err } = await kvraft(["cluster", "--data-dir", dataDir, "--shard-groups", "2", "--etcd-port", "2379"]);
  expect(err).toContain(
    `in ${join(dataDir, "copy", group, "node-1")}, they must lie in ${join(dataDir, group, "node-1")}`,
  );
});
