import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { Client, makeRaft, Network, Persister, Server, simulate, startService } from "../../index.js";
import { engines } from "../../server/node/group/engines.js";
import { backupFromDirectory, type KvNode, PaxosClient, PaxosNode, restore, startNode } from "../../server/index.js";
import { openStorage } from "../../storage/index.js";
import { ROOT } from "../harness/documents.js";
import { freePorts, scratch } from "../harness/process/nodes.js";
import { SEED } from "../harness/runner/depth.js";

// test/fixtures/0.1 holds the data directories of three clusters that version 0.1.0 wrote: a store and a state machine
// on each engine, and groups with callbacks. All have a snapshot followed by a log, several terms, and open sessions.

const OLD = `${ROOT}test/fixtures/0.1`;
const IDS = [3, 5, 9];

/** A copy of the old directory, and addresses for its nodes. */
async function copyOf(name: string) {
  const dataDir = scratch();
  cpSync(join(OLD, name), dataDir, { recursive: true });
  const ports = await freePorts(IDS.length);
  const nodes = IDS.map((id, i) => ({ id, host: "127.0.0.1", port: ports[i] as number }));
  const expected: unknown = JSON.parse(readFileSync(join(OLD, `${name}.json`), "utf8"));
  return { dataDir, nodes, expected, common: { clusterId: "old", electionTimeout: 300, heartbeatInterval: 50 } };
}

/** Counts and adds up numbers. */
class Sum {
  #count = 0;
  #total = 0;

  apply(value: number): readonly number[] {
    this.#total += value;
    return [++this.#count, this.#total];
  }

  query(): number {
    return this.#total;
  }

  snapshot(): Uint8Array[] {
    return [Buffer.from(JSON.stringify([this.#count, this.#total]))];
  }

  restore([state]: Iterable<Uint8Array>): void {
    [this.#count, this.#total] = JSON.parse(Buffer.from(state!).toString()) as [number, number];
  }
}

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
  const { hardState, snapshot, entries: rows } = await convert("paxos");
  expect(hardState).toEqual([500_003, 3, 26]);
  expect(snapshot).toMatchObject({ index: 17, metadata: [100_003] });
  const ballots = rows.map((row) => [row?.[0], row?.[1]]);
  expect(ballots).toContainEqual([400_005, 300_003]);
  expect(ballots.flat().every((ballot) => IDS.includes((ballot as number) % 100_000))).toBe(true);
  const [, vote] = (await convert("raft")).hardState as [number, number];
  expect(IDS).toContain(vote);
});

test("a service opens the bare commands and the one-piece snapshot that startRsm stored", () =>
  simulate({ seed: SEED, limitMs: 600_000 }, async (runtime) => {
    const network = new Network(runtime);
    const servers = [network.makeEnd("self", "server")];
    const persister = new Persister();
    const log = makeRaft({ peers: servers, me: 0, persister, runtime });
    await runtime.clock.sleep(3000);
    log.start(10);
    const { value: applied } = await log.applyCh[Symbol.asyncIterator]().next();
    log.snapshot(applied.index, Buffer.from("[1,10]"));
    log.start(1);
    await runtime.clock.sleep(1000);
    log.kill();

    const common = { name: "Sum", servers, runtime };
    const own = { me: 0, persister: persister.copy(), maxRaftState: -1, stateMachine: new Sum() };
    network.addServer("server", new Server(startService({ ...common, ...own }).service));
    expect(await new Client(common).submit(100)).toEqual([3, 111]);
  }));

test("groups with callbacks that 0.1 wrote are called for the same items", { tags: "slow" }, async () => {
  const { dataDir, nodes, expected, common } = await copyOf("groups");
  const { clusterId, electionTimeout: timeout, heartbeatInterval: learningInterval } = common;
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
    return new PaxosNode(
      { timeout, learningInterval, nodes, myid, dataDir },
      { clusterId, groups: { ...others, ...groups } },
    );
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

test("only one of two transactions takes a key of 0.1", { tags: "slow" }, async () => {
  const { dataDir, nodes, common } = await copyOf("raft");
  const running = await Promise.all(IDS.map((myid) => startNode({ ...common, nodes, myid, dataDir })));
  onTestFinished(async () => void (await Promise.all(running.map((node) => node.close()))));
  const [node] = running as [KvNode];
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
});

test.each(["raft", "paxos"] as const)(
  "a cluster that 0.1 wrote on %s serves what it held",
  { tags: "slow" },
  async (engine) => {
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
  },
);
