// `simulateStore` checks the history of every seed. That check must accept whatever a correct store answers to calls
// that overlap, and must still refuse a stale answer.
import { afterEach, expect, test, vi } from "vitest";

import { CALLS } from "../../kvraft/client/call-table.js";
import { KvStore, type Clerk } from "../../kvraft/internal.js";
import type { Random } from "../../runtime/index.js";
import type { SimulatedCluster } from "../../testing/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { CALL_SAMPLES, onKey, sampleArguments } from "../harness/samples.js";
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

/** Makes the sample call of a method, and ends what it has begun. */
function sampleCall(name: string): Call {
  const { returns, waits } = CALLS[name];
  return async (kv, key, value) => {
    const call = (...options: object[]) =>
      kv[name](...sampleArguments(CALL_SAMPLES[name], onKey(key, value), ...options));
    if (returns === "iterable") {
      await (waits ? briefly(call) : drain(call()));
    } else {
      await (await call())?.release?.();
    }
  };
}

/** These calls interfere more with the others than their samples would. */
const OWN_CALLS: Record<string, Call> = {
  getJSON: (kv, key) => kv.getJSON(key, { onRevision() {} }),
  putIf: async (kv, key, value) => kv.putIf(key, value, (await kv.read(key))?.version ?? 0),
  touch: (kv, key) => kv.touch(key, 200),
  transaction: (kv, key, value) => kv.transaction(async (tx) => tx.put(key, (await tx.get(key)) + value)),
  withLock: (kv, key) => kv.withLock(key, () => kv.get(key)),
  every: async (kv, key) => {
    const job = kv.every(key, 100, () => kv.get(key));
    await sleep(150);
    await job.close();
  },
};

const NAMES = Object.keys(CALL_SAMPLES).filter((name) => !CALLS[name].closes);
/** The calls after which a key's history is still checked. The others exclude their key from the check. */
const CHECKED = NAMES.filter((name) => CALL_SAMPLES[name].isChecked);

/** A sum can outgrow an integer, and a fault can outlast a lock. */
const EXPECTED_CODES = ["NOT_A_NUMBER", "LEASE_EXPIRED", "LOCK_LOST"];

const pick = <T>(random: Random, items: readonly T[]): T => items[random.int(0, items.length - 1)]!;

/** Overlaps calls in bursts. Most are puts and gets, which makes the keys popular. */
async function overlap({ random }: SimulatedCluster, kv: Clerk, made: Set<string>): Promise<void> {
  for (let burst = 0; burst < 12; burst++) {
    const calls = Array.from({ length: 8 }, async () => {
      const key = pick(random, ["checked", "checked", "excluded"]);
      const choices = key === "checked" ? CHECKED : NAMES;
      const name = pick(random, random.next() < 0.5 ? ["put", "get"] : choices);
      made.add(name);
      const call = OWN_CALLS[name] ?? sampleCall(name);
      await call(kv, key, String(random.int(1, 999))).catch((error) => {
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
  expect([...made, "close"].sort()).toEqual(Object.keys(CALL_SAMPLES).sort());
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
