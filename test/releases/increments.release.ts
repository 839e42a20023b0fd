// `incrementOnCommit` needs cluster version 5, which release 0.9.0 does not support. A store must stay open to that
// release until its first such commit, and wherever the version cannot rise, the results must be the same. The
// commit raises the store no further than 5, so 0.10.0 can still open it.
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";

import { describe, expect, onTestFinished, test } from "vitest";

import { incrementOnCommit, type Clerk } from "../../kvraft/index.js";
import type * as Server from "../../server/index.js";
import { ROOT } from "../harness/documents.js";
import { scratch } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";
import { Build, current, RELEASE_0_10, RELEASE_0_9 } from "./build.js";
import { awaitClusterVersion, LIMIT, makeLeader, MixedCluster, WAIT_MS } from "./cluster.js";

const old = Build.of(RELEASE_0_9);
const firstWithIncrements = Build.of(RELEASE_0_10);
const TOO_NEW = "needs cluster version 5, and this server supports up to 4";
/** So many writes make `close` replace the log with a snapshot. */
const VISITS = 20_000;

/** Starts a process of that build, and opens a store in it. `call` runs one function of programs/shop.mjs at a time. */
async function openShop(build: Build, options: Server.StoreOptions) {
  const program = join(ROOT, "test/releases/programs/shop.mjs");
  const child = fork(program, { cwd: build.directory, execArgv: ["--no-warnings"] });
  const ended = once(child, "exit");
  const kill = async (): Promise<void> => {
    child.kill("SIGKILL");
    await ended;
  };
  onTestFinished(kill);
  const call = async (...message: unknown[]): Promise<unknown> => {
    child.send(message);
    const [{ result, error }] = await once(child, "message");
    if (error !== undefined) throw Object.assign(new Error(error.message), error);
    return result;
  };
  await call("open", { ...options, ...LIMIT });
  return { call, kill, close: () => call("close").then(kill) };
}

/** Makes these calls in a process of their own, and resolves to the store's contents. */
async function visit(build: Build, options: Server.StoreOptions, ...calls: unknown[][]): Promise<unknown> {
  const shop = await openShop(build, options);
  try {
    for (const call of calls) await shop.call(...call);
    return await shop.call("contents");
  } finally {
    await shop.close();
  }
}

describe("a directory of openStore", () => {
  test.each([
    ["raft", "log", 1],
    ["paxos", "snapshot", VISITS],
  ] as const)("opens in 0.9.0 until its first increment on commit (%s, %s)", async (engine, source, visits) => {
    const store = { dataDir: scratch(), engine };
    await visit(old, store, ["put", "stock", "3"]);
    await visit(current, store, ["touch", "stock", 3_600_000], ["fill", visits]);
    expect(await current.run("put", "note", "new", "--data-dir", store.dataDir)).toMatchObject({ exit: 0 });
    const before = { note: "new", stock: "3", visits: String(visits) };
    expect(await visit(old, store)).toEqual(before);

    // `close` gives up its snapshot after three seconds, so the log's limit asks for one too.
    await visit(current, { ...store, maxRaftState: 64 << 10 }, ["sell"], ["fill", visits]);
    await expect(visit(old, store)).rejects.toThrow(new RegExp(`${source === "log" ? "entry" : source}.* ${TOO_NEW}`));
    const { exit, stderr } = await old.run("put", "note", "old", "--data-dir", store.dataDir);
    expect([exit === 0, stderr]).toEqual([false, expect.stringContaining(TOO_NEW)]);

    const after = { ...before, revenue: "1000", stock: "1", visits: String(2 * visits) };
    expect(await visit(current, store, ["sell"])).toEqual(after);
  });

  test("opens in 0.9.0 if the current build or its command has created it", async () => {
    const byProgram = scratch();
    const byCommand = join(scratch(), "data");
    await visit(current, { dataDir: byProgram }, ["put", "stock", "3"]);
    expect(await current.run("put", "stock", "3", "--data-dir", byCommand)).toMatchObject({ exit: 0 });
    for (const dataDir of [byProgram, byCommand]) expect(await visit(old, { dataDir })).toEqual({ stock: "3" });
  });

  test("opens in 0.9.0 after an increment on commit, if it is held at version 4", async () => {
    const dataDir = scratch();
    await visit(current, { dataDir, maxClusterVersion: 4 }, ["put", "stock", "3"], ["sell"]);
    expect(await visit(old, { dataDir })).toEqual({ revenue: "500", stock: "2" });
  });

  test.each([
    ["log", 1, false],
    ["snapshot", VISITS, true],
  ])("opens in 0.10.0 after increments on commit, restarts and commands (%s)", async (_, visits, shared) => {
    const store = { dataDir: scratch(), shared };
    await visit(current, store, ["put", "stock", "3"], ["sell"]);
    await visit(current, store, ["sell"], ["fill", visits]);
    expect(await current.run("put", "note", "new", "--data-dir", store.dataDir)).toMatchObject({ exit: 0 });
    const contents = { note: "new", revenue: "1500", stock: "0", visits: String(visits) };
    expect(await visit(firstWithIncrements, store, ["sell"])).toEqual(contents);
  });

  test("has backups that 0.9.0 restores before the rise, and 0.10.0 after it", async () => {
    const dataDir = scratch();
    async function restoreWith(build: Build) {
      const file = join(scratch(), "kv.backup");
      const target = scratch();
      expect(await current.run("backup", file, "--data-dir", dataDir)).toMatchObject({ exit: 0 });
      const { exit, stderr } = await build.run("restore", file, "--data-dir", target);
      if (exit !== 0) throw new Error(stderr);
      return { dataDir: target };
    }
    await visit(current, { dataDir }, ["put", "stock", "3"]);
    for (const build of [old, current]) expect(await visit(old, await restoreWith(build))).toEqual({ stock: "3" });

    await visit(current, { dataDir }, ["sell"]);
    await expect(restoreWith(old)).rejects.toThrow(TOO_NEW);
    for (const build of [firstWithIncrements, current]) {
      const restored = await restoreWith(build);
      expect(await visit(current, restored, ["sell"])).toEqual({ revenue: "1000", stock: "1" });
      expect(await visit(firstWithIncrements, restored)).toEqual({ revenue: "1000", stock: "1" });
    }
  });
});

describe("a shared store", () => {
  test("stays at version 4 while 0.9.0 owns it, and rises once a current guest has taken over", async () => {
    const store = { dataDir: scratch(), shared: true };
    const first = await openShop(old, store);
    await first.call("put", "stock", "3");
    await visit(current, store, ["sell"]);
    await first.kill();

    const second = await openShop(old, store);
    const guest = await openShop(current, store);
    await guest.call("sell");
    expect(await second.call("contents")).toEqual({ revenue: "1000", stock: "1" });
    await second.kill();
    await guest.call("sell");
    await expect(guest.call("sell")).rejects.toMatchObject({ code: "OUT_OF_BOUNDS" });
    await guest.close();
    await expect(visit(old, store)).rejects.toThrow(TOO_NEW);
    expect(await visit(firstWithIncrements, store)).toEqual({ revenue: "1500", stock: "0" });
  });

  test.each([
    ["log", 1],
    ["snapshot", VISITS],
  ])("rises for a current guest, and a guest of 0.9.0 then waits for a current owner (%s)", async (source, visits) => {
    const store = { dataDir: scratch(), shared: true };
    const owner = await openShop(current, store);
    const oldGuest = await openShop(old, store);
    await oldGuest.call("put", "stock", "3");
    await visit(current, store, ["sell"]);
    await oldGuest.call("fill", visits);
    const contents = { revenue: "500", stock: "2", visits: String(visits) };
    expect(await oldGuest.call("contents")).toEqual(contents);

    await (source === "log" ? owner.kill() : owner.close());
    // If the snapshot is too new, a call waits for another owner, and its timeout names the cause.
    const refusal = () => oldGuest.call("put", "stock", "100", { timeoutMs: 500 }).then(String, String);
    await until(WAIT_MS, "the old guest says why it fails", async () => (await refusal()).includes(TOO_NEW));

    // The old guest keeps trying to take over.
    expect(await current.run("get", "stock", "--data-dir", store.dataDir)).toMatchObject({ exit: 0, stdout: "2" });
    const next = await openShop(current, store);
    await next.call("sell");
    await until(WAIT_MS, "the old guest has joined", () => oldGuest.call("get", "stock").catch(() => false));
    expect(await oldGuest.call("contents")).toEqual({ ...contents, revenue: "1000", stock: "1" });
  });
});

/** Lets eight buyers compete for five items, and expects the outcomes of one sale after another. */
async function expectSales(clerk: Clerk, prefix: string): Promise<void> {
  const { incrementOnCommit } = current.load("kvraft/server") as typeof Server;
  const stock = `${prefix}stock`;
  const revenue = `${prefix}revenue`;
  const orders = `${prefix}orders/`;
  await clerk.put(stock, "5", { ...LIMIT, ttlMs: 3_600_000 });
  const sell = (id: number) =>
    clerk.transaction((tx) => {
      tx.put(`${orders}${id}`, "lamp");
      incrementOnCommit(tx, revenue, 500, { ttlMs: 600_000 });
      incrementOnCommit(tx, stock, -1, { atLeast: 0 });
    }, LIMIT);
  const outcomes = await Promise.allSettled(Array.from({ length: 8 }, (_, id) => sell(id)));
  const refusal = { reason: { code: "OUT_OF_BOUNDS", key: stock, value: 0 } };
  expect(outcomes.filter(({ status }) => status === "rejected")).toMatchObject([refusal, refusal, refusal]);
  expect(await clerk.entry(stock, LIMIT)).toMatchObject({ value: "0", ttlMs: 3_600_000 });
  expect(await clerk.entry(revenue, LIMIT)).toMatchObject({ value: "2500", ttlMs: 600_000 });
  const sold = outcomes.flatMap(({ status }, id) => (status === "fulfilled" ? `${orders}${id}` : []));
  expect((await clerk.list(orders, LIMIT)).entries.map(({ key }) => key)).toEqual(sold);
}

test("sales have the same results in a mixed cluster, a held one, after a rollback, and after the rise", async () => {
  const cluster = await MixedCluster.halfUpgraded(old);
  const client = cluster.clientOf(current);
  for (const id of cluster.ids) {
    await makeLeader(client, id);
    await expectSales(client.clerk, `mixed/${id}/`);
  }

  await cluster.terminate(2);
  cluster.scripts.set(2, current.script);
  await cluster.start(2, "--max-cluster-version", "4");
  await expectSales(client.clerk, "held/");
  await awaitClusterVersion(client, 4);

  await cluster.restartWith(2, old);
  await makeLeader(client, 2);
  expect(await client.clerk.get("held/revenue", LIMIT)).toBe("2500");

  await cluster.restartWith(2, current);
  await awaitClusterVersion(client);
  await expectSales(client.clerk, "risen/");
});

test("the tx of release 0.10.0 is refused, with the advice to upgrade that copy", async () => {
  const { openStore } = firstWithIncrements.load("kvraft/server") as typeof Server;
  await using kv = await openStore({ dataDir: scratch() });
  await expect(kv.transaction((tx) => incrementOnCommit(tx, "n"))).rejects.toMatchObject({
    code: "INVALID_ARGUMENT",
    message: expect.stringContaining("older than 0.11.0, upgrade that copy"),
  });
});
