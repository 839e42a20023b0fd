// `simulateStore` checks the history of every seed. That check must accept whatever a correct store answers to calls
// that overlap, and must still refuse a stale answer.
import { afterEach, expect, test, vi } from "vitest";

import { CALLS } from "../../kvraft/client/call-table.js";
import { KvStore, type Clerk } from "../../kvraft/index.js";
import type { Random } from "../../runtime/index.js";
import type { SimulatedCluster } from "../../testing/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf, sleep } from "./helpers.js";

afterEach(() => void vi.restoreAllMocks());

type Call = (kv: Clerk, key: string, value: string) => Promise<unknown>;

async function drain(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items);
}

async function briefly(open: (options: { signal: AbortSignal }) => AsyncIterable<unknown>): Promise<void> {
  await drain(open({ signal: AbortSignal.timeout(50) })).catch((error) => expect(error.code).toBe("ABORTED"));
}

/** The calls after which a key's history is still checked. */
const CHECKED: Record<string, Call> = {
  get: (kv, key) => kv.get(key),
  getJSON: (kv, key) => kv.getJSON(key, { onRevision() {} }),
  read: (kv, key) => kv.read(key),
  entry: (kv, key) => kv.entry(key),
  put: (kv, key, value) => kv.put(key, value),
  putJSON: (kv, key, value) => kv.putJSON(key, Number(value)),
  putIf: async (kv, key, value) => kv.putIf(key, value, (await kv.read(key))?.version ?? 0),
  append: (kv, key, value) => kv.append(key, value),
  delete: (kv, key) => kv.delete(key),
  list: (kv, key) => kv.list(key),
  scan: (kv, key) => drain(kv.scan(key)),
  watch: (kv, key) => briefly((options) => kv.watch(key, options)),
  follow: (kv, key) => briefly((options) => kv.follow(key, options)),
  observe: (kv, key) => briefly((options) => kv.observe(key, options)),
  lease: async (kv) => (await kv.lease()).release(),
  lock: async (kv, key) => (await kv.lock(key)).release(),
  tryLock: async (kv, key) => (await kv.tryLock(key))?.release(),
  elect: async (kv, key, value) => (await kv.elect(key, value)).release(),
  semaphore: async (kv, key) => (await kv.semaphore(`two of ${key}`, 2)).release(),
  withLock: (kv, key) => kv.withLock(key, () => kv.get(key)),
  every: async (kv, key) => {
    const job = kv.every(key, 100, () => kv.get(key));
    await sleep(150);
    await job.close();
  },
};

/** The writes that exclude their key from the check. */
const EXCLUDING: Record<string, Call> = {
  increment: (kv, key) => kv.increment(key),
  touch: (kv, key) => kv.touch(key, 200),
  deleteRange: (kv, key) => kv.deleteRange(key),
  transaction: (kv, key, value) => kv.transaction(async (tx) => tx.put(key, (await tx.get(key)) + value)),
  compare: (kv, key, value) => kv.compare([], [["put", key, value]]),
};

/** A sum can outgrow an integer, and a fault can outlast a lock. */
const EXPECTED_CODES = ["NOT_A_NUMBER", "LEASE_EXPIRED", "LOCK_LOST"];

const pick = <T>(random: Random, items: readonly T[]): T => items[random.int(0, items.length - 1)]!;

/** Overlaps calls in bursts. Most are puts and gets, which makes the keys popular. */
async function overlap({ random }: SimulatedCluster, kv: Clerk, made: Set<string>): Promise<void> {
  for (let burst = 0; burst < 12; burst++) {
    const calls = Array.from({ length: 8 }, async () => {
      const key = pick(random, ["checked", "checked", "excluded"]);
      const choices = key === "checked" ? CHECKED : { ...CHECKED, ...EXCLUDING };
      const name = pick(random, random.next() < 0.5 ? ["put", "get"] : Object.keys(choices));
      made.add(name);
      await choices[name]!(kv, key, String(random.int(1, 999))).catch((error) => {
        if (!EXPECTED_CODES.includes(error.code)) throw error;
      });
    });
    await Promise.all(calls);
    await sleep(random.int(0, 300));
  }
}

test.each([
  ["without faults", 0],
  ["with faults", 4000],
])("overlapping calls of every kind pass %s", { tags: "slow" }, async (_, chaosMs) => {
  const made = new Set<string>();
  await simulateStore({ seeds: byDepth(6, 300) }, async (cluster) => {
    const clerks = [cluster.clerk(), cluster.clerk()];
    await Promise.all([chaosMs > 0 && cluster.chaos(chaosMs), ...clerks.map((kv) => overlap(cluster, kv, made))]);
    await Promise.all([clerks[0].put("checked", "1"), clerks[0].get("checked"), clerks[0].close()]);
  });
  expect([...made, "close"].sort()).toEqual(Object.keys(CALLS).sort());
});

/** The Clerk answers the first gets from its puts, or from one query that it sends meanwhile. */
async function getsBetweenPuts(kv: Clerk): Promise<string[]> {
  const pairs = ["a", "b", "c"].map((value) => Promise.all([kv.put("status", value), kv.get("status")]));
  return (await Promise.all(pairs)).map(([, found]) => found);
}

test("a get that the Clerk answers from its own put passes", () =>
  simulateStore({}, async (cluster) => {
    const kv = cluster.clerk();
    await kv.put("status", "old");
    expect(await getsBetweenPuts(kv)).toEqual(["a", "b", "c"]);
  }));

test("a stale value in such a get fails", async () => {
  const { query } = KvStore.prototype;
  // This answers only the Clerk's own query, at a revision so high that the Clerk prefers it to its puts.
  vi.spyOn(KvStore.prototype, "query").mockImplementation(function (this: KvStore, asked) {
    return typeof asked === "string" ? query.call(this, asked) : [99, ["status", "stale", 1, 1, 1]];
  });
  let found: string[] = [];
  const error = await failureOf({}, async (cluster) => {
    const kv = cluster.clerk();
    await kv.put("status", "stale");
    await kv.put("status", "old");
    found = await getsBetweenPuts(kv);
  });
  expect(found).toContain("stale");
  expect(error.cause).toMatchObject({ code: "NOT_LINEARIZABLE" });
});
