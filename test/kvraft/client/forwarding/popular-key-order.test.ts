// @module-tag slow
// A Clerk that forwards the reads of a popular key still resolves its calls in order, and each call keeps its own
// limits.

import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { afterEach, describe, expect, test, vi } from "vitest";

import { makeClerk, OpKind, QueryKind } from "../../../../kvraft/internal.js";
import { openStore } from "../../../../server/index.js";
import { Status } from "../../../../service/messages.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";

const times = (count, make) => Array.from({ length: count }, (_, i) => make(i));
const isLoggedGet = (op) => op?.[0] === OpKind.transaction;

/** Denies a command of a request, as a leader with a full disk does. */
function refuse(tap, { method, end }, isRefused) {
  const at = method.endsWith("Request") ? tap.requests.at(-1).findIndex(isRefused) : -1;
  return at < 0 ? undefined : Promise.resolve([Status.denied, end, [[at, "the disk is full", "DISK_FULL"]]]);
}

/**
 * Returns the positions of the calls in the order in which their callers finish. Earlier callers need more microtasks.
 */
async function finishingOrder(calls): Promise<number[]> {
  const order = [];
  const finish = async (call, position) => {
    await call.catch(() => {});
    for (let left = 5 * (calls.length - position); left > 0; left--) await Promise.resolve();
    order.push(position);
  };
  await Promise.all(calls.map(finish));
  return order;
}

const pairs = (kv) => [
  ...times(3, (i) => [kv.put("k", `${i}`), kv.get("k")]).flat(),
  ...times(3, () => [kv.append("k", "1"), kv.increment("k"), kv.read("k"), kv.getJSON("k")]).flat(),
  kv.delete("k"),
];
const IN_ORDER = times(19, (i) => i);

describe("each caller finishes before the next call of its key resolves", () => {
  afterEach(() => void vi.useRealTimers());

  test("in virtual time", () =>
    clerkStory(2, {}, async ({ clerk }) => {
      expect(await finishingOrder(pairs(clerk))).toEqual(IN_ORDER);
    }));

  test.each(["real", "fake"])("with %s timers", async (timers) => {
    if (timers === "fake") vi.useFakeTimers();
    const kv = await openStore();
    expect(await finishingOrder(pairs(kv))).toEqual(IN_ORDER);
    await kv.close();
  });

  test("with a program's own clock, whose timers never fire", () =>
    clerkStory(1, { size: 1 }, async ({ clerk, runtime, cluster }) => {
      await clerk.put("k", "");
      const clock = { now: () => 0, setTimeout: () => ({}), clearTimeout() {}, sleep: () => new Promise(() => {}) };
      const kv = makeClerk(cluster.clientEnds(), { runtime: { clock, random: runtime.random } });
      expect(await Promise.race([finishingOrder(pairs(kv)), runtime.clock.sleep(1000)])).toEqual(IN_ORDER);
    }));

  test("also if the caller reads the key again from a store in its own process", async () => {
    const kv = await openStore();
    const values = [];
    const read = () => kv.get("k").then((value) => values.push(value));
    const calls = [kv.put("k", "a"), read(), kv.put("k", "b"), read().then(read), kv.put("k", "c"), read()];
    await Promise.all([...calls, kv.put("k", "d")]);
    expect(values).toEqual(["a", "b", "c", "d"]);
    await kv.close();
  });

  test("and 3,000 calls take no longer in virtual time than a few", () =>
    clerkStory(1, {}, async ({ clerk, runtime }) => {
      await clerk.put("k", "");
      const began = runtime.clock.now();
      await Promise.all(times(3000, (i) => (i % 2 === 0 ? clerk.put("k", `${i}`) : clerk.get("k"))));
      expect(runtime.clock.now() - began).toBeLessThan(100);
    }));
});

test("a write of another key does not overtake the earlier writes of a popular key", () =>
  clerkStory(1, {}, async ({ clerk }) => {
    const order = [];
    const put = (key, value) => clerk.put(key, value).then(() => order.push(value));
    await Promise.all([put("k", "a"), put("k", "b"), put("other", "c"), clerk.get("k"), put("k", "d")]);
    expect(order).toEqual(["a", "b", "c", "d"]);
  }));

test("a write that is refused rejects after the read before it", () =>
  clerkStory(1, {}, async ({ clerk, tap }) => {
    tap.onCall = (call) => refuse(tap, call, (op) => op?.includes("refused"));
    const calls = [clerk.put("k", "a"), clerk.get("k"), clerk.put("k", "refused"), clerk.get("k")];
    expect(await finishingOrder([...calls, clerk.put("k", "b")])).toEqual([0, 1, 2, 3, 4]);
    await expect(calls[2]).rejects.toMatchObject({ code: "DISK_FULL" });
  }));

test("an abort does not replace a result that waits for its turn", () =>
  clerkStory(1, {}, async ({ clerk }) => {
    const controller = new AbortController();
    const { signal } = controller;
    const calls = [clerk.put("k", "a"), clerk.get("k"), clerk.put("k", "b"), clerk.get("k", { signal })];
    calls.push(clerk.put("k", "c", { signal }));
    void calls[2].then(() => controller.abort());
    expect(await Promise.all(calls)).toEqual([undefined, "a", undefined, "b", undefined]);
  }));

test("close() resolves after the callers of all earlier calls have finished", async () => {
  const kv = await openStore();
  const calls = pairs(kv);
  expect(await finishingOrder([...calls, kv.close()])).toEqual([...IN_ORDER, calls.length]);
});

test("a write waits behind a stuck read only until its own timeout, and keeps its result", () =>
  clerkStory(1, {}, async ({ clerk, runtime, tap }) => {
    await clerk.put("k", "");
    // The read loses its logged get, and its query of the history gets no reply. The probe comes before the append.
    tap.onCall = (call) => {
      const { method, args } = call;
      const [query] = args[0]?.[0] === undefined ? [] : args[0];
      if (query?.[0] === QueryKind.entry && query[2] > 0) return runtime.clock.sleep(50).then(() => null);
      if (!method.endsWith("Request")) return undefined;
      if (runtime.clock.now() < began + 100) return runtime.clock.sleep(100).then(() => null);
      return refuse(tap, call, isLoggedGet);
    };
    const began = runtime.clock.now();
    const calls = [clerk.append("k", "a"), clerk.get("k")];
    await clerk.put("k", "b", { timeoutMs: 2000 });
    expect(Math.floor(runtime.clock.now() - began)).toBe(2000);
    tap.onCall = () => undefined;
    expect(await Promise.all(calls)).toEqual([undefined, "a"]);
  }));

test.each(["all calls", "writes"])("calls that have timed out hold no memory while %s get no reply", (lost) =>
  clerkStory(1, {}, async ({ runtime, cluster }) => {
    setFlagsFromString("--expose-gc");
    const collect = runInNewContext("gc");
    const usedMb = () => (collect(), collect(), process.memoryUsage().arrayBuffers / 1e6);
    const isLost = (method) => lost === "all calls" || method.endsWith("Request");
    const ends = cluster.clientEnds().map((end) => ({
      call: (method, args) => (isLost(method) ? runtime.clock.sleep(500).then(() => null) : end.call(method, args)),
    }));
    const kv = makeClerk(ends, { runtime });
    void kv.put("k", "this write has no timeout");
    await runtime.clock.sleep(1000);
    const before = usedMb();
    const limits = { timeoutMs: 50 };
    for (let i = 0; i < 60; i++) {
      await Promise.allSettled([kv.get("k", limits), kv.put("k", new Uint8Array(5e5), limits)]);
    }
    expect(usedMb() - before).toBeLessThan(5);
  }),
);
