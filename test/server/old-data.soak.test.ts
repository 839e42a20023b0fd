import { expect, onTestFinished, test } from "vitest";

import { type KvNode, PaxosClient, PaxosNode, startNode } from "../../server/index.js";
import { copyOf, IDS, Sum } from "./old-data.shared.js";

test("groups with callbacks that 0.1 wrote are called for the same items", async () => {
  const { dataDir, nodes, expected, common } = await copyOf("groups");
  const { clusterId, ...settings } = common;
  const bare: string[] = [];
  let items: string[] = [];
  const keeping = {
    apply: (bytes: Uint8Array) => items.push(Buffer.from(bytes).toString()),
    snapshot: () => Buffer.from(JSON.stringify(items)),
    restore: (bytes: Uint8Array) => void (items = JSON.parse(Buffer.from(bytes).toString()) as string[]),
  };
  const running = IDS.map((myid, i) => {
    const groups = i === 0 ? { 1: (bytes: Uint8Array) => bare.push(Buffer.from(bytes).toString()), 2: keeping } : {};
    const others = { 1: () => 0, 2: { apply: () => 0, snapshot: () => new Uint8Array(0), restore: () => {} } };
    return new PaxosNode({ ...settings, nodes, myid, dataDir }, { clusterId, groups: { ...others, ...groups } });
  });
  const client = new PaxosClient({ nodes, clusterId });
  onTestFinished(async () => {
    await client.close();
    await Promise.all(running.map((node) => node.close()));
  });
  await Promise.all(running.map((node) => node.start()));
  await Promise.all([client.submit("new", 1), client.submit("new", 2)]);
  const { 1: one, 2: two } = expected as Record<string, string[]>;
  await expect
    .poll(() => [bare, items])
    .toEqual([
      [...(one as string[]), "new"],
      [...(two as string[]), "new"],
    ]);
});

test.each([1, 2])(
  "only one of two transactions takes a key of 0.1, in cluster version %i",
  async (maxClusterVersion) => {
    const { dataDir, nodes, common } = await copyOf("raft");
    const running = await Promise.all(
      IDS.map((myid) => startNode({ ...common, nodes, myid, dataDir, maxClusterVersion })),
    );
    onTestFinished(async () => void (await Promise.all(running.map((node) => node.close()))));
    const [node] = running as [KvNode];
    await expect
      .poll(() => running.map((each) => each.status().clusterVersion), { timeout: 20_000 })
      .toEqual(IDS.map(() => maxClusterVersion));
    const [voucher, other] = (await node.clerk.list("")).entries.filter(({ key }) => key !== "");
    let readers = 0;
    const take = (): Promise<boolean> =>
      node.clerk.transaction(async (tx) => {
        const found = await tx.entry(voucher!.key);
        readers++;
        await expect.poll(() => readers, { timeout: 20_000 }).toBeGreaterThan(1);
        tx.delete(voucher!.key);
        return found !== null;
      });
    expect((await Promise.all([take(), take()])).filter(Boolean)).toHaveLength(1);
    if (maxClusterVersion === 1) return;
    const { key, created, modified } = other!;
    expect([created, modified]).toEqual([1, 1]);
    const holds = async (field: "created" | "modified", revision: number): Promise<boolean> =>
      (await node.clerk.compare([[key, field, "=", revision]], [])).ok;
    expect(await Promise.all([holds("created", 0), holds("modified", 0), holds("modified", 1)])).toEqual([
      false,
      false,
      true,
    ]);
    await node.clerk.put(key, "new");
    expect(await Promise.all([holds("created", 1), holds("modified", 1)])).toEqual([true, false]);
  },
);

test.each(["raft", "paxos"] as const)("a cluster that 0.1 wrote on %s serves what it held", async (engine) => {
  const { dataDir, nodes, expected, common } = await copyOf(engine);
  const running: KvNode[] = await Promise.all(
    IDS.map((myid) => startNode({ ...common, engine, nodes, myid, dataDir, stateMachines: { sum: new Sum() } })),
  );
  onTestFinished(async () => void (await Promise.all(running.map((node) => node.close()))));
  const [node] = running as [KvNode];
  const found = Object.entries(expected as object).map(async ([key]) => [key, await node.clerk.read(key)]);
  expect(Object.fromEntries((await Promise.all(found)) as [string, unknown][])).toEqual(expected);
  await node.clerk.append("text", "third life;");
  expect(await node.clerk.get("text")).toContain("second life;third life;");
  expect(await node.rsm("sum").submit(1000)).toEqual([7, 1115]);
});
