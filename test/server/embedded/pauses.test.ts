// @module-tag slow
// A blocked event loop stands for any pause in which the clocks go on, such as a frozen container.

import { expect, test } from "vitest";

import { connect, openStore, startNode } from "../../../server/index.js";
import { freePorts, scratch } from "../../harness/process/nodes.js";

const TTL_MS = 3000;
const pause = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, TTL_MS + 1200);

/** Each call resolves to whether it has found the key. */
const CALLS = {
  get: async (clerk) => (await clerk.get("k")) !== "",
  entry: async (clerk) => (await clerk.entry("k")) !== null,
  list: async (clerk) => (await clerk.list("k")).entries.length > 0,
  putIf: async (clerk) => (await clerk.putIf("k", "2", 1)).ok,
  touch: (clerk) => clerk.touch("k", 60_000),
  increment: async (clerk) => (await clerk.increment("k")) > 1,
  transaction: (clerk) => clerk.transaction(async (tx) => (await tx.get("k")) !== ""),
};

test("the first call to a store after a pause finds no key that has expired, and its lock stays", async () => {
  const calls = Object.values(CALLS);
  const stores = await Promise.all(calls.map(() => openStore()));
  const lock = await stores[0].lock("door", { ttlMs: 600_000 });
  for (const store of stores) await store.put("k", "1", { ttlMs: TTL_MS });
  // This opens the direct path.
  for (const store of [...stores, ...stores]) await store.get("k");
  pause();
  expect(await Promise.all(calls.map((call, i) => call(stores[i])))).toEqual(calls.map(() => false));
  expect(lock.signal.aborted).toBe(false);
  await Promise.all(stores.map((store) => store.close()));
});

test.each(["in memory", "on disk"])("a store %s loses no lock or lease in a pause", async (kind) => {
  await using kv = await openStore(kind === "on disk" ? { dataDir: scratch() } : {});
  const ttlMs = 100;
  const held = [await kv.lock("door", { ttlMs }), await kv.semaphore("pool", 1, { ttlMs }), await kv.lease({ ttlMs })];
  await kv.put("leased", "1", { lease: held[2] });
  const next = kv.lock("door", { ttlMs });
  await kv.put("expiring", "1", { ttlMs });
  const keys = async () => (await kv.list("")).entries.map(({ key }) => key);
  const before = await keys();

  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1500);
  expect(held.map(({ signal }) => signal.aborted)).toEqual([false, false, false]);
  await expect.poll(keys).toEqual(before.filter((key) => key !== "expiring"));
  expect(held.map(({ signal }) => signal.aborted)).toEqual([false, false, false]);

  // A lock still ends when its key is deleted.
  await kv.deleteRange("locks/pool/");
  await expect.poll(() => held[1].signal.aborted).toBe(true);
  await held[0].release();
  expect((await next).signal.aborted).toBe(false);
});

test("after a pause, a call on either port of a node finds no key that has expired", async () => {
  const [port, etcdPort] = await freePorts(2);
  const nodes = [{ id: 1, host: "127.0.0.1", port }];
  await using _node = await startNode({ nodes, myid: 1, etcdPort, dataDir: scratch() });
  await using client = connect({ nodes });
  const etcd = async (method, body) =>
    (
      await fetch(`http://127.0.0.1:${etcdPort}/v3/kv/${method}`, { method: "POST", body: JSON.stringify(body) })
    ).json();
  // Expiry takes many batches to reach the key, so the calls would arrive before it.
  await Promise.all(Array.from({ length: 20_000 }, (_, i) => client.clerk.put(`a/${i}`, "", { ttlMs: TTL_MS })));
  await client.clerk.put("k", "1", { ttlMs: TTL_MS });
  const key = btoa("k");
  pause();
  const [range, txn, ...found] = await Promise.all([
    etcd("range", { key }),
    etcd("txn", { compare: [{ key, target: "VERSION", version: 1 }], success: [{ request_put: { key } }] }),
    CALLS.get(client.clerk),
    CALLS.putIf(client.clerk),
  ]);
  expect([range, txn]).toEqual([{ header: expect.anything() }, { header: expect.anything() }]);
  expect(found).toEqual([false, false]);
});
