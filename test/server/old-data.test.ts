import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { engines } from "../../server/group/engines.js";
import { backupFromDirectory, restore, startNode } from "../../server/index.js";
import { openStorage } from "../../storage/index.js";
import { scratch } from "../harness/process/nodes.js";
import { copyOf, IDS, Sum } from "./old-data.shared.js";

test.each([
  ["raft", "paxos"],
  ["paxos", "raft"],
] as const)("one node that 0.1 wrote on %s is restored as a cluster on %s", async (from, engine) => {
  const { dataDir: old, nodes, expected, common } = await copyOf(from);
  const options = { dataDir: scratch(), nodes: nodes.slice(0, 1), engine };
  const { revision } = await restore(backupFromDirectory(join(old, "node-3"), { customGroups: ["sum"] }), options);
  const node = await startNode({ ...common, ...options, myid: 3, stateMachines: { sum: new Sum() } });
  onTestFinished(() => node.close());
  const { text } = expected as { text: { value: string } };
  expect(await node.clerk.read("text")).toEqual({ value: text.value, version: revision });
  expect((await node.clerk.putIf("new", "x", 0)).version).toBe(revision + 1);
  expect(await node.rsm("sum").submit(1000)).toEqual([7, 1115]);
});

test("the upgrade names servers by id: ballots keep their order and proposers, and a vote its candidate", async () => {
  const convert = async (engine: "raft" | "paxos") => {
    const { dataDir } = await copyOf(engine);
    const upgrade = (old: Parameters<typeof engines.raft.upgrade>[0]) => engines[engine].upgrade(old, IDS);
    await using storage = await openStorage({ dir: join(dataDir, "node-3", "kv"), upgrade });
    return storage.load();
  };
  // Of three servers: 15 was the fifth round of the first, 13 the fourth of the second, 9 the third of the first.
  const { head, snapshot, rows } = await convert("paxos");
  expect(head).toEqual([500_003, 3, 26]);
  expect(snapshot).toMatchObject({ index: 17, about: [100_003] });
  const ballots = rows.map((row) => [row?.[0], row?.[1]]);
  expect(ballots).toContainEqual([400_005, 300_003]);
  expect(ballots.flat().every((ballot) => IDS.includes((ballot as number) % 100_000))).toBe(true);
  const [, vote] = (await convert("raft")).head as [number, number];
  expect(IDS).toContain(vote);
});
