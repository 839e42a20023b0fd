// @module-tag slow
// The backup of a store whose directory a node has served before.

import { cpSync, readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { readBackup } from "../../../server/backup/format.js";
import { connect, inspectBackup, openStore, restore, startNode } from "../../../server/index.js";
import type { BackupProgress, KvNode, NodeOptions, Store, StoreBackupOptions } from "../../../server/index.js";
import { LinkNetwork, SimDisk, simulate } from "../../../sim/index.js";
import { socketsOf } from "../../../sim/internal.js";
import { collect, contentsOf } from "../../harness/backups.js";
import { needs } from "../../harness/platform.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { SEED } from "../../harness/runner/depth.js";
import { describeVariants } from "../../harness/runner/variants.js";
import { until } from "../../harness/waiting.js";

const secret = "the secret of the nodes";

function counter() {
  let count = 0;
  return {
    apply: (more: number) => (count += more),
    snapshot: () => [Buffer.from(String(count))],
    restore: (chunks: Iterable<Uint8Array>) => void (count = Number(Buffer.concat([...chunks]))),
  };
}

/** The settings of a node that has a group of each kind. */
const withGroups = (): Partial<NodeOptions> => ({ groups: ["kv", "orders"], stateMachines: { counter: counter() } });
const NAMED = { groups: ["orders"], customGroups: ["counter"] };

/** Returns the directory of a stopped node that has the restricted user "web", and something in each group. */
async function formerNode(settings: Partial<NodeOptions> = {}, use?: (node: KvNode) => Promise<void>): Promise<string> {
  const nodes = await TestNodes.prepare(1, { secret, ...settings });
  const node = await nodes.start(1);
  await node.clerk.put("payroll/ada", "9000");
  await using operator = connect({ nodes: nodes.addresses, secret });
  await operator.users.set("web", { read: ["app/"] });
  if (settings.groups?.includes("orders")) {
    await using orders = connect({ nodes: nodes.addresses, secret, group: "orders" });
    await orders.clerk.put("order/1", "a replaced value");
    await orders.clerk.put("order/1", "paid");
  }
  if (settings.stateMachines !== undefined) await node.rsm("counter").submit(5);
  await use?.(node);
  await operator.close();
  await nodes.stop(1);
  return nodes.dataDir;
}

const groupsOf = async (backup: Buffer): Promise<string[]> =>
  (await readBackup([backup])).groups.map(({ name, kind }) => `${name}:${kind}`);

/** Restores a backup for one node, which refuses to start without a secret. */
async function restoreRestricted(backup: Buffer): Promise<TestNodes> {
  const nodes = await TestNodes.prepare(1);
  await restore([backup], { dataDir: nodes.dataDir, nodes: nodes.addresses, engine: "raft" });
  await expect(nodes.start(1)).rejects.toMatchObject({ code: "CONFIG", field: "secret" });
  return nodes;
}

describeVariants([
  { shared: false, engine: "raft" },
  { shared: true, engine: "paxos" },
] as const)("with shared: $shared, on $engine", ({ shared, engine }) => {
  test("the backup has the users without being asked, and so has that of its restore", async () => {
    await using store = await openStore({ dataDir: await formerNode({ engine }), shared, engine });
    const dataDir = scratch();
    await restore(store.backup(), { dataDir });
    await using copy = await openStore({ dataDir, shared });
    const backup = await collect(copy.backup());
    expect(await inspectBackup([backup])).toMatchObject({ users: ["default", "web"] });
    await restoreRestricted(backup);
  });

  test("the backup fails until each other group is named, and then restores them", async () => {
    await using store = await openStore({ dataDir: await formerNode({ engine, ...withGroups() }), shared, engine });
    const refusal = (names: string) => ({ code: "CONFIG", message: expect.stringMatching(`: ${names};.*omitGroups`) });
    await expect(store.backup()[Symbol.asyncIterator]().next()).rejects.toMatchObject(refusal("counter, orders"));
    await expect(collect(store.backup({ groups: ["orders"] }))).rejects.toMatchObject(refusal("counter"));
    const partial = await collect(store.backup({ omitGroups: ["orders", "counter"] }));
    expect(await groupsOf(partial)).toEqual(["kv:kv", "users:system"]);

    await store.put("since", "the node has stopped");
    const progress: BackupProgress[] = [];
    const backup = await collect(store.backup({ ...NAMED, onProgress: (each) => progress.push(each) }));
    expect(new Set(progress.map(({ group }) => group))).toEqual(new Set(["kv", "counter", "orders", "users"]));
    expect(progress[0]?.totalBytes).toBeGreaterThanOrEqual(progress.at(-1)!.bytes - progress[0]!.bytes);
    expect(await groupsOf(backup)).toEqual(["kv:kv", "counter:custom", "orders:kv", "users:system"]);
    expect(await contentsOf([backup], "orders")).toEqual({ "order/1": "paid" });
    expect(backup.includes("a replaced value")).toBe(false);

    const node = await (await restoreRestricted(backup)).start(1, { secret, ...withGroups() });
    expect(await node.clerk.get("since")).toBe("the node has stopped");
    expect(await node.rsm("counter").submit(1)).toBe(6);
  });

  test("an ordinary store's backup has only its keys, even beside a copy of its files", async () => {
    const dataDir = scratch();
    await (await openStore({ dataDir })).close();
    cpSync(join(dataDir, "node-1", "kv"), join(dataDir, "node-1", "kv.copy"), { recursive: true });
    await using store = await openStore({ dataDir, shared });
    expect(await groupsOf(await collect(store.backup()))).toEqual(["kv:kv"]);
  });

  const damageLog = (node: string): void => {
    const log = readdirSync(join(node, "users")).find((name) => name.startsWith("wal-"))!;
    const bytes = readFileSync(join(node, "users", log));
    bytes[bytes.indexOf("app/")]! ^= 1;
    writeFileSync(join(node, "users", log), bytes);
  };
  const moveAway = async (node: string, store: Store): Promise<void> => {
    renameSync(node, join(scratch(), "moved"));
    await until(60_000, "the store has noticed it", () =>
      store.get("k").then(
        () => false,
        () => true,
      ),
    );
  };
  test.each<[string, (node: string, store: Store) => unknown]>([
    ["are damaged", damageLog],
    ["are gone with all other files", moveAway],
  ])("if the users %s, only a salvage saves the keys, and opens them to no caller", async (_, harm) => {
    needs("openFiles");
    const dataDir = await formerNode({ engine });
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    await using store = await openStore({ dataDir, shared, engine, logger });
    await store.get("payroll/ada");
    await harm(join(dataDir, "node-1"), store);
    await expect(collect(store.backup())).rejects.toThrow("set salvage (--salvage)");

    const losses: string[] = [];
    const backup = await collect(store.backup({ salvage: true, onLoss: (loss) => losses.push(loss) }));
    expect(losses[0]).toMatch(/^group "users" lacks/);
    expect(await contentsOf([backup])).toEqual({ "payroll/ada": "9000" });
    await restoreRestricted(backup);
  });
});

test("the backup of a node that never had credentials restores into a node without any", async () => {
  const former = await TestNodes.start(1);
  const restored = await TestNodes.prepare(1);
  await former.node(1).clerk.put("k", "v");
  await former.stop(1);
  await using store = await openStore({ dataDir: former.dataDir });
  await restore(store.backup(), { dataDir: restored.dataDir, nodes: restored.addresses });
  expect(await (await restored.start(1)).clerk.get("k")).toBe("v");
});

test("the command names its flags, also beside a running store, and etcd's format needs none", async () => {
  const dataDir = await formerNode(withGroups());
  const folder = scratch();
  const file = join(folder, "kv.backup");
  const backUp = (...flags: string[]) => kvraft(["backup", ...flags, "--data-dir", dataDir, "--timeout", "30s"]);
  expect(await backUp(file)).toMatchObject({ code: 2, err: expect.stringMatching(/counter, orders.*--omit-groups/) });
  expect(readdirSync(folder)).toEqual([]);
  expect(await backUp(folder, "--format", "etcd", "--keep", "1")).toMatchObject({ code: 0 });

  await using _owner = await openStore({ dataDir, shared: true });
  expect(await backUp(file, "--groups", "kv,orders", "--omit-groups", "counter")).toMatchObject({ code: 0, err: "" });
  expect(await groupsOf(readFileSync(file))).toEqual(["kv:kv", "orders:kv", "users:system"]);
});

test("a group of a sharded store is refused, because its restore needs the other clusters", async () => {
  const dataDir = await formerNode({ groups: ["kv", "map"] }, async (node) => {
    await using client = connect({ nodes: [{ id: 1, ...node.address }], secret, group: "map" });
    await client.shards.init({ count: 4 });
  });
  await using store = await openStore({ dataDir });
  for (const salvage of [false, true]) {
    await expect(collect(store.backup({ groups: ["map"], salvage }))).rejects.toMatchObject({
      code: "BACKUP_UNSUPPORTED",
    });
  }
  expect(await groupsOf(await collect(store.backup({ omitGroups: ["map"] })))).toEqual(["kv:kv", "users:system"]);
});

test("the groups are read from the store's own disk, and a cancellation ends that", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const onDisk = { runtime, dataDir: "/data", disk: new SimDisk(runtime).mount() };
    const sockets = socketsOf(new LinkNetwork(runtime).host("s0"));
    const node = await startNode({ ...onDisk, ...withGroups(), nodes: "1=s0:7001", myid: 1, secret, sockets });
    await node.rsm("counter").submit(5);
    await node.close();

    await using store = await openStore(onDisk);
    expect(await groupsOf(await collect(store.backup(NAMED)))).toHaveLength(4);
    const mistaken = store.backup({ groups: ["orders", "counter"] });
    await expect(collect(mistaken)).rejects.toThrow('group "counter"');
    const stop = new AbortController();
    const onProgress = ({ group }: BackupProgress): void => void (group === "counter" && stop.abort());
    const cancelled = store.backup({ ...NAMED, signal: stop.signal, onProgress });
    await expect(collect(cancelled)).rejects.toMatchObject({ code: "ABORTED" });
  }));

test.each<[StoreBackupOptions, string]>([
  [{ omitGroups: ["users"] }, "always has"],
  [{ omitGroups: ["kv"] }, "always has"],
  [{ customGroups: ["kv"] }, "always has"],
  [{ groups: ["orders"], omitGroups: ["orders"] }, "and so does groups"],
  [{ groups: ["orders"], customGroups: ["orders"] }, "and so does groups"],
  [{ groups: ["orders"], format: "etcd" }, "leave out groups"],
  [{ omitGroups: "orders" as never }, "must be a list"],
])("%j is refused at once", async (options, message) => {
  await using store = await openStore();
  expect(() => store.backup(options)).toThrow(message);
});
