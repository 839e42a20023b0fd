// @module-tag slow
// A `compare`, or a transaction that has read nothing, is an ordinary write: it shares its sync with the calls around
// it, and keeps its place among them.

import { describe, expect, test } from "vitest";

import { incrementOnCommit, makeClerk, OpKind } from "../../../../kvraft/internal.js";
import { Status } from "../../../../service/messages.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";
import { shardStory } from "../../../harness/sim/shard-story.js";

const times = (count, make) => Array.from({ length: count }, (_, i) => make(i + 1));
const isLoggedGet = (op) => op?.[0] === OpKind.transaction && op[2][0]?.[0] === OpKind.get;
const add = (kv, key, by = 1) => kv.transaction((tx) => incrementOnCommit(tx, key, by));
const overwrite = (kv, key, value, options?) => kv.transaction((tx) => tx.put(key, value), options);

/** Each makes one call on a counter. It returns that call, its right result, and the counter's next value. */
const CALLS = {
  get: (kv, key, value) => [kv.get(key), `${value}`, value],
  getJSON: (kv, key, value) => [kv.getJSON(key), value, value],
  read: (kv, key, value) => [kv.read(key).then((found) => found.value), `${value}`, value],
  put: (kv, key, value) => [kv.put(key, `${(3 * value) % 11}`), undefined, (3 * value) % 11],
  increment: (kv, key, value) => [kv.increment(key, 2), value + 2, value + 2],
  incrementOnCommit: (kv, key, value) => [add(kv, key, 5), undefined, value + 5],
  overwrite: (kv, key, value) => [overwrite(kv, key, `${(7 * value) % 13}`), undefined, (7 * value) % 13],
  compare: (kv, key, value) => [
    kv.compare([[key, "value", "=", `${value}`]], [["put", key, `${value + 1}`]]).then(({ ok }) => ok),
    true,
    value + 1,
  ],
};

/** Overlaps random calls on a key that is "1", and checks that each gives the result that it would give alone. */
async function burst({ clock, random }, kv, key, count): Promise<void> {
  const names = Object.keys(CALLS);
  const calls: Promise<unknown>[] = [];
  const right = [];
  let value = 1;
  for (let i = 0; i < count; i++) {
    const [call, result, next] = CALLS[names[random.int(0, names.length - 1)]](kv, key, value);
    calls.push(call);
    right.push(result);
    value = next;
    // A read waits for a transaction only once that has submitted its commit.
    await clock.sleep(0);
  }
  expect(await Promise.all(calls)).toEqual(right);
  expect(await kv.get(key)).toBe(`${value}`);
}

/** Lets each reply to a write take as long as a slow sync, during which further calls arrive. */
function slowDownWrites({ runtime: { clock }, tap }, ms: number): void {
  tap.onReply = (reply, { method }) => (method.endsWith("Request") ? clock.sleep(ms).then(() => reply) : reply);
}

/** Returns a Clerk of a sharded store with such slow writes, and the number of its requests to each group. */
function slowClerkOf(scene) {
  const requests = { a: 0, b: 0 };
  const clerk = scene.clerk(async (group, method, _args, send) => {
    if (!method.endsWith("Request")) return send();
    requests[group]++;
    await scene.runtime.clock.sleep(20);
    return send();
  });
  return { clerk, requests };
}

describe("syncs are shared", () => {
  test("from a new Clerk's first burst on, with the results of one call after another", () =>
    clerkStory(5, {}, async (world) => {
      const { clerk, cluster, runtime, tap } = world;
      await makeClerk(cluster.clientEnds(), { runtime }).put("k", "1");
      slowDownWrites(world, 20);
      await burst(runtime, clerk, "k", 200);
      expect(tap.requests.length).toBeLessThan(10);
    }));

  test.each([
    ["a large value", (tx) => tx.put("order", "x".repeat(5000))],
    ["a TTL", (tx) => tx.put("order", "", { ttlMs: 60_000 })],
  ])("beside gets, although each commit gives another key %s", (_, write) =>
    clerkStory(1, { size: 1 }, async (world) => {
      const { clerk, runtime, tap } = world;
      slowDownWrites(world, 20);
      const sale = async (i) => {
        await runtime.clock.sleep(i);
        const began = runtime.clock.now();
        const sold = clerk.transaction((tx) => (incrementOnCommit(tx, "k"), write(tx)));
        await runtime.clock.sleep(0.1);
        expect(await clerk.get("k")).toBe(`${i + 1}`);
        await sold;
        return runtime.clock.now() - began;
      };
      await clerk.put("k", "0");
      await add(clerk, "k");
      const latencies = await Promise.all(times(60, sale));
      expect(Math.max(...latencies)).toBeLessThan(100);
      expect(tap.requests.length).toBeLessThan(10);
    }),
  );
});

describe("the order of calls", () => {
  test("a transaction resolves before the later writes of its key, with or without a timeout", () =>
    clerkStory(1, {}, async ({ clerk }) => {
      await add(clerk, "k");
      const writes = [
        () => overwrite(clerk, "k", "1", { timeoutMs: 5000 }),
        () => overwrite(clerk, "k", "2"),
        () => clerk.put("k", "3"),
        () => add(clerk, "k"),
        () => clerk.deleteRange("k"),
        () => overwrite(clerk, "k", "4"),
        () => clerk.compare([], [["put", "k", "5"]]),
      ];
      const order = [];
      await Promise.all(writes.map((write, position) => write().then(() => order.push(position))));
      expect(order).toEqual([...writes.keys()]);
    }));

  test("a get sees a commit whose transaction began before an earlier get, but submitted it later", () =>
    clerkStory(1, {}, async ({ clerk, runtime, tap }) => {
      const { clock } = runtime;
      await clerk.put("k", "");
      slowDownWrites({ runtime, tap }, 50);
      const calls = [clerk.append("k", "a")];
      calls.push(clerk.transaction((tx) => clock.sleep(20).then(() => tx.put("k", "late"))));
      calls.push(clerk.get("k"), clerk.compare([], [["get", "k"]]));
      await clock.sleep(30);
      calls.push(clerk.get("k"), clerk.put("k", "last"));
      const [, , first, , second] = await Promise.all(calls);
      expect([first, second]).toEqual(["a", "late"]);
    }));

  test("a get sees an increment that a later one has overtaken, even if its logged get is refused", () =>
    clerkStory(1, {}, async ({ clerk, runtime, tap }) => {
      const { clock } = runtime;
      await add(clerk, "k");
      tap.onCall = ({ method, end }) => {
        const at = method.endsWith("Request") ? tap.requests.at(-1).findIndex(isLoggedGet) : -1;
        return at < 0 ? undefined : Promise.resolve([Status.denied, end, [[at, "the disk is full", "DISK_FULL"]]]);
      };
      slowDownWrites({ runtime, tap }, 50);
      const slow = clerk.transaction((tx) => (tx.put("other", ""), clock.sleep(20)));
      const overtaken = clerk.transaction((tx) => (tx.put("other", ""), incrementOnCommit(tx, "k", 10)));
      const calls = [slow, overtaken, add(clerk, "k", 100)];
      await clock.sleep(1);
      const [found] = await Promise.all([clerk.get("k"), clerk.put("k", "last"), ...calls]);
      expect(found).toBe("111");
    }));

  test("an increment that overtakes a commit does not wait for the function that holds that commit up", () =>
    clerkStory(1, {}, async ({ clerk, runtime, tap }) => {
      const { clock } = runtime;
      await add(clerk, "k");
      slowDownWrites({ runtime, tap }, 10);
      const calls = [
        clerk.transaction((tx) => (tx.put("cart", ""), clock.sleep(90))),
        clerk.increment("k"),
        clerk.get("k"),
      ];
      calls.push(clerk.transaction((tx) => (incrementOnCommit(tx, "k"), tx.put("cart", ""))));
      await clock.sleep(0);
      const began = clock.now();
      await add(clerk, "k");
      expect(clock.now() - began).toBeLessThan(50);
      await Promise.all(calls);
    }));

  test("a large value that a commit puts stays out of the logged gets", () =>
    clerkStory(1, {}, async ({ clerk, tap }) => {
      await clerk.put("k", "");
      const round = (i) => Promise.all([clerk.compare([], [["put", "k", `${i}`.padEnd(5000)]]), clerk.get("k")]);
      const found = await Promise.all(times(3, round));
      expect(found.map(([, value]) => Number(value))).toEqual([1, 2, 3]);
      expect(tap.requests.flat().filter(isLoggedGet)).toEqual([]);
    }));
});

test(
  "in a sharded store, syncs are shared too, and calls keep their order while their shard moves",
  shardStory(async (scene) => {
    const { clerk, requests } = slowClerkOf(scene);
    await clerk.put("f/k", "1");
    await burst(scene.runtime, clerk, "f/k", 200);
    expect(requests.a).toBeLessThan(12);

    await clerk.put("f/k", "1");
    await scene.move("f/k", "b");
    await burst(scene.runtime, clerk, "f/k", 40);
    await clerk.close();
  }),
);
