// @module-tag slow
// One Clerk overlaps reads and writes of one key. Its writes share their syncs, and each read keeps its place among
// them.

import { describe, expect, test } from "vitest";

import { KeyvKvraft } from "../../../../adapters/keyv.js";
import { kvraftDriver } from "../../../../adapters/unstorage.js";
import { makeClerk, OpKind } from "../../../../kvraft/internal.js";
import { Status } from "../../../../service/messages.js";
import { simulate } from "../../../../sim/index.js";
import { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { shardedStory } from "../../../harness/sim/sharded-nodes.js";
import { fillUp, limit, untilAll } from "../../../server/simulated/filling.js";

const times = (count, make) => Array.from({ length: count }, (_, i) => make(i + 1));
const outcomesOf = (calls) => Promise.all(calls.map((call) => call.catch(({ code }) => code)));
const isLoggedGet = (op) => op?.[0] === OpKind.transaction;
const LOCAL = { conditions: { delayMs: [0.5, 0.5] }, disk: { syncMs: [5, 5] } };

/** Each makes the write numbered `i` of a key that began as "0", and returns the value after it. */
const WRITES = {
  put: (kv, i) => kv.put("k", `${i}`).then(() => `${i}`),
  "put with a TTL": (kv, i) => kv.put("k", `${i}`, { ttlMs: 60_000 }).then(() => `${i}`),
  increment: (kv, i) => kv.increment("k").then(() => `${i}`),
  append: (kv, i) => kv.append("k", " ").then(() => `0${" ".repeat(i)}`),
  putIf: (kv, i) => kv.putIf("k", `${i}`, i).then(() => `${i}`),
  touch: (kv) => kv.touch("k", 60_000).then(() => "0"),
};

/** Makes 50 writes without waiting, each followed by every kind of read. */
async function overlap(kv, write): Promise<void> {
  const round = async (i) => {
    const [value, ...read] = await Promise.all([write(kv, i), kv.get("k"), kv.getJSON("k"), kv.read("k")]);
    expect(read).toEqual([value, Number(value), { value, version: i + 1 }]);
  };
  await Promise.all(times(50, round));
}

/** Denies some commands, as a leader with a full disk does. */
function refuseWhere(tap, isRefused): void {
  tap.onCall = ({ method, end }) => {
    const at = method.endsWith("Request") ? tap.requests.at(-1).findIndex(isRefused) : -1;
    return at < 0 ? undefined : Promise.resolve([Status.denied, end, [[at, "the disk is full", "DISK_FULL"]]]);
  };
}

function onNodes(tell, settings = {}) {
  return withNodes(
    async (cluster) => {
      await cluster.startAll();
      const client = cluster.connect();
      await client.clerk.put("k", "0");
      await cluster.runtime.clock.sleep(1500);
      await tell(client.clerk, cluster.runtime.clock, cluster, client);
    },
    { ...LOCAL, settings },
  );
}

describe("writes share their syncs", () => {
  test.each(Object.keys(WRITES))("%s, without a history", (name) =>
    onNodes(
      async (kv, clock) => {
        const began = clock.now();
        await overlap(kv, WRITES[name]);
        expect(clock.now() - began).toBeLessThan(25);
      },
      { maxHistoryBytes: 0 },
    ),
  );

  test("after a range delete on a prefix of the key, and beside those of other keys", () =>
    onNodes(async (kv, clock) => {
      const began = clock.now();
      const write = (_kv, i) => Promise.all([kv.deleteRange("other/"), kv.put("k", `${i}`)]).then(() => `${i}`);
      await Promise.all([kv.deleteRange("", { before: "a" }), overlap(kv, write)]);
      expect(clock.now() - began).toBeLessThan(40);
    }));

  test(
    "in a sharded store",
    shardedStory(async (nodes) => {
      const { clerk } = await nodes.startStore();
      const entries = () => nodes.machines.running.reduce((sum, node) => sum + node.status().groups.kv.commitIndex, 0);
      await clerk.put("k", "");
      const before = entries();
      const pairs = await Promise.all(times(50, () => Promise.all([clerk.append("k", "x"), clerk.get("k")])));
      expect(pairs.map(([, value]) => value.length)).toEqual(times(50, (i) => i));
      expect(entries() - before).toBeLessThan(10);
    }),
  );

  test("behind a compare that names the key twice", () =>
    onNodes(async (kv, clock) => {
      const began = clock.now();
      const first = [kv.compare([["k", "version", "=", 1]], [["put", "k", "a"]], []), kv.get("k")];
      await Promise.all([...first, ...times(50, (i) => [kv.put("k", `${i}`), kv.get("k")]).flat()]);
      expect(clock.now() - began).toBeLessThan(50);
    }));

  test("of a counter with 600 calls a second, whose median latency is within 15 ms", () =>
    onNodes(async (kv, clock) => {
      const timed = async (i) => {
        await clock.sleep((i * 1000) / 600);
        const began = clock.now();
        expect(Number(await (i % 2 === 1 ? kv.increment("k") : kv.get("k")))).toBe(Math.ceil(i / 2));
        return clock.now() - began;
      };
      const latencies = await Promise.all(times(600, timed));
      expect(latencies.sort((a, b) => a - b)[300]).toBeLessThanOrEqual(15);
    }));

  test("of appends, however many bytes they add in all, while another Clerk keeps the value small", () =>
    onNodes(async (kv, clock, cluster) => {
      const consumer = cluster.connect().clerk;
      await consumer.put("k", "");
      const timed = async (i) => {
        await clock.sleep(2 * i);
        const began = clock.now();
        if (i % 10 === 0) void consumer.put("k", "");
        await Promise.all([kv.append("k", "x".repeat(100)), kv.get("k")]);
        return clock.now() - began;
      };
      expect(Math.max(...(await Promise.all(times(150, timed))))).toBeLessThan(40);
    }));

  test("again, as soon as a large value has become small", () =>
    onNodes(async (kv, clock) => {
      await kv.put("k", "x".repeat(5000));
      await Promise.all(times(3, () => Promise.all([kv.append("k", "x"), kv.get("k")])));
      await kv.put("k", "");
      const began = clock.now();
      await Promise.all(times(50, () => Promise.all([kv.append("k", "x"), kv.get("k")])));
      expect(clock.now() - began).toBeLessThan(40);
    }));

  test("of Keyv and unstorage, also with large values and bytes", () =>
    onNodes(async (kv, clock) => {
      const keyv = new KeyvKvraft(kv);
      const driver = kvraftDriver(kv);
      const began = clock.now();
      const round = async (i) => {
        const text = `${i}`.padEnd(5000);
        const bytes = Buffer.of(i);
        const calls = [
          keyv.set("k", text, 60_000),
          keyv.get("k"),
          driver.setItemRaw("k", bytes),
          driver.getItemRaw("k"),
        ];
        expect(await Promise.all(calls)).toEqual([true, text, undefined, bytes]);
      };
      await Promise.all(times(30, round));
      expect(clock.now() - began).toBeLessThan(50);
    }));
});

describe("a read between two writes", () => {
  test("resolves in its turn, reports a revision and makes none", () =>
    onNodes(async (kv) => {
      const seen = [];
      const noting = (name) => ({ onRevision: (revision) => seen.push(`${name} ${revision}`) });
      await Promise.all([
        kv.put("k", "a", noting("put")),
        kv.read("k", noting("read")),
        kv.delete("k", noting("delete")),
      ]);
      expect(seen).toEqual(["put 2", "read 2", "delete 3"]);
    }));

  test("sees a delete, a compare and a range delete before it", () =>
    onNodes(async (kv) => {
      const between = (write) => outcomesOf([kv.put("k", "a"), write(), kv.get("k"), kv.put("k", "b")]);
      const writes = [() => kv.deleteRange(""), () => kv.compare([], [["put", "k", "c"]]), () => kv.delete("k")];
      const found = await Promise.all([...writes, ...writes].map(between));
      expect(found.map(([, , value]) => value)).toEqual(["", "c", "", "", "c", ""]);
    }));

  test("sees a range delete that is its only earlier write", () =>
    onNodes(async (kv) => {
      // The first get delays the delete, so a query that did not wait would find the old value.
      const calls = [kv.get("other"), kv.deleteRange(""), kv.get("k"), kv.put("k", "b")];
      expect(await outcomesOf(calls)).toEqual(["", 1, "", undefined]);
    }));

  test("sees neither the value nor the error of a write that fails", () =>
    onNodes(
      async (kv) => {
        const refused = () => kv.put("k", "x".repeat(2000));
        const calls = [refused(), kv.get("k"), kv.put("k", "a"), refused(), kv.get("k"), kv.put("k", "b")];
        expect(await outcomesOf(calls)).toEqual(["VALUE_TOO_LARGE", "0", undefined, "VALUE_TOO_LARGE", "a", undefined]);
      },
      { maxValueBytes: 1024 },
    ));

  test("needs the right to read, and no other", () =>
    onNodes(async (_kv, clock, cluster, { users }) => {
      const outcomesWith = async (name, rights) => {
        const { clerk } = cluster.connect({ secret: await users.set(name, rights) });
        await clock.sleep(500);
        return outcomesOf([clerk.put("k", "a"), clerk.get("k"), clerk.read("k"), clerk.put("k", "b")]);
      };
      const no = "NOT_PERMITTED";
      expect(await outcomesWith("reader", { read: ["k"], write: [] })).toEqual([
        no,
        "0",
        { value: "0", version: 1 },
        no,
      ]);
      expect(await outcomesWith("writer", { read: [], write: ["k"] })).toEqual([undefined, no, no, undefined]);
    }));

  test("sees another client's write that has ended before it began", () =>
    clerkStory(1, {}, async ({ clerk, cluster, runtime, tap }) => {
      const other = makeClerk(cluster.clientEnds(), { runtime });
      await Promise.all([clerk.put("k", ""), other.put("k", "")]);
      tap.onReply = (reply, { method }) =>
        method.endsWith("Request") ? runtime.clock.sleep(400).then(() => reply) : reply;
      const slow = clerk.put("k", "mine");
      await runtime.clock.sleep(100);
      await other.put("k", "theirs");
      expect(await outcomesOf([slow, clerk.get("k"), clerk.put("k", "later")])).toContain("theirs");
    }));

  // Only with virtual globals do the servers have wall clocks, as real ones do.
  test.each([false, true])(
    "does not return a key that is long overdue (a later TTL times out unsent: %s)",
    (hasLater) =>
      simulate({ seed: SEED, globals: "virtual", limitMs: 600_000 }, async (runtime) => {
        const { clock } = runtime;
        const cluster = new NodeCluster(runtime, LOCAL);
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "");
        await clock.sleep(5000);
        for (let i = 0; i < 30; i++) await clerk.put("k", "", { ttlMs: 60_000 });
        for (const id of cluster.ids) cluster.machine(id).timing.hungUntil = clock.now() + 5000;
        const calls = [clerk.put("k", "overdue", { ttlMs: 100 })];
        await clock.sleep(4000);
        if (hasLater) calls.push(clerk.put("k", "newer", { ttlMs: 100, timeoutMs: 200 }));
        const outcomes = await outcomesOf([...calls, clerk.get("k"), clerk.put("k", "later")]);
        expect(outcomes).toEqual([undefined, ...(hasLater ? ["TIMEOUT"] : []), "", undefined]);
      }),
  );

  test("does not wait for the function of a transaction", () =>
    onNodes(async (kv, clock) => {
      const first = kv.append("k", "a");
      const slow = kv.transaction((tx) => tx.get("k").then(() => clock.sleep(80)));
      await clock.sleep(1);
      const began = clock.now();
      const read = kv.get("k");
      const last = kv.put("k", "b");
      expect(await read).toBe("0a");
      expect(clock.now() - began).toBeLessThan(25);
      await Promise.all([first, slow, last]);
    }));

  test("does not wait for disk space", () =>
    onNodes(async (kv, _clock, cluster) => {
      limit(cluster, cluster.ids, 1e8);
      for (const id of cluster.ids) await fillUp(cluster, id);
      await untilAll(cluster, "full");
      const limits = { timeoutMs: 3000 };
      const pairs = await Promise.all(times(5, () => outcomesOf([kv.append("k", "x", limits), kv.get("k", limits)])));
      expect(pairs).toEqual(times(5, () => ["DISK_FULL", "0"]));
    }));

  test("does not wait for later writes of other keys", () =>
    onNodes(async (kv, clock) => {
      const began = clock.now();
      const calls = [kv.append("k", "a"), kv.get("k"), kv.append("k", "b")];
      const others = times(300, (i) => kv.put(`other/${i}`, "x".repeat(10_000)));
      expect(await calls[1]).toBe("0a");
      expect(clock.now() - began).toBeLessThan(50);
      await Promise.all([...calls, ...others]);
    }));

  test("stays out of the log if the value is large, or the writes reveal it", () =>
    clerkStory(1, {}, async ({ clerk, tap }) => {
      await clerk.put("k", "x".repeat(5000));
      await Promise.all(times(5, () => Promise.all([clerk.append("k", "x"), clerk.read("k")])));
      await Promise.all(times(5, () => Promise.all([clerk.put("k", "x"), clerk.get("k")])));
      expect(tap.requests.flat().filter(isLoggedGet)).toEqual([]);
    }));

  test("fetches a large value once", () =>
    clerkStory(1, {}, async ({ clerk, tap }) => {
      await clerk.put("k", "x".repeat(5000));
      for (let i = 0; i < 10; i++) {
        await Promise.all(times(2, () => Promise.all([clerk.append("k", "x"), clerk.get("k")])));
      }
      const queries = tap.calls.filter(({ method }) => method.endsWith("Ask")).flatMap(({ args }) => args[0]);
      // Only the first probe is in vain.
      expect(queries).toHaveLength(21);
    }));

  test("asks the history if its logged get is refused", () =>
    clerkStory(1, {}, async ({ clerk, tap }) => {
      await clerk.put("k", "");
      refuseWhere(tap, isLoggedGet);
      const pairs = await Promise.all(times(5, () => Promise.all([clerk.append("k", "x"), clerk.get("k")])));
      expect(pairs.map(([, value]) => value.length)).toEqual([1, 2, 3, 4, 5]);
      expect(tap.requests.flat().some(isLoggedGet)).toBe(true);
    }));

  test("never shows a later write if both its logged get and the history fail", () =>
    clerkStory(1, { limits: { historyBytes: 0 } }, async ({ clerk, runtime, tap }) => {
      await clerk.put("k", "");
      refuseWhere(tap, (op) => isLoggedGet(op) || op?.includes("refused"));
      const refuse = tap.onCall;
      const readBefore = async (later) => {
        // The first copy of the append is lost, so that the probe comes before it.
        tap.onCall = (call) => {
          if (!call.method.endsWith("Request")) return undefined;
          tap.onCall = refuse;
          return runtime.clock.sleep(200).then(() => null);
        };
        const calls = [clerk.append("k", "x"), clerk.put("other", ""), clerk.get("k"), clerk.put("k", later)];
        return (await outcomesOf(calls))[2];
      };
      expect([await readBefore("refused"), await readBefore("later")]).toEqual(["x", "COMPACTED"]);
    }));

  test.each(["Ask", "Request"])("keeps its timeout, and leaves no call behind, if no %s is answered", (lost) =>
    clerkStory(1, {}, async ({ clerk, runtime, tap }) => {
      await clerk.put("k", "");
      tap.onCall = ({ method }) => (method.endsWith(lost) ? runtime.clock.sleep(10).then(() => null) : undefined);
      const write = () => clerk.append("k", "x", { timeoutMs: 2000 });
      const calls = [write(), clerk.get("k", { timeoutMs: 1000 }), write()];
      await outcomesOf(calls);
      await expect(calls[1]).rejects.toMatchObject({ code: "TIMEOUT", maybeApplied: false });
      await clerk.close({ timeoutMs: 5000 });
    }),
  );
});

test("the reads of 20,000 keys can wait for one range delete", () =>
  clerkStory(1, {}, async ({ clerk }) => {
    await clerk.put("cache/1", "stale");
    const calls = [clerk.deleteRange("cache/"), ...times(20_000, (i) => clerk.get(`cache/${i}`))];
    expect(new Set(await Promise.all(calls))).toEqual(new Set([1, ""]));
  }));
