// The clerk of `openStore` reads its node's store directly, and a remote one sends requests. A program must not notice
// the difference.
import { setTimeout as sleep } from "node:timers/promises";

import { describe, expect, test, vi } from "vitest";

import { QueryKind, type Clerk, type Query } from "../../../kvraft/internal.js";
import { History } from "../../../kvraft/store/history/history.js";
import { SeededRandom, type Runtime } from "../../../runtime/index.js";
import { openStore } from "../../../server/index.js";
import { LocalReads } from "../../../server/embedded/local-reads.js";
import { RULES } from "../../../server/node/space/snapshot-rules.js";
import { SimDisk, simulate } from "../../../sim/internal.js";
import { byDepth, SEED } from "../../harness/runner/depth.js";
import { kvOf, withNodes } from "../../harness/sim/node-story.js";

/** Only a runtime whose ticks end has local reads. */
const withTicks = (runtime: Runtime): Runtime => ({
  ...runtime,
  atTickEnd: (fn) => void runtime.clock.setTimeout(fn, 0),
  timeOfDay: () => 1.9e12 + runtime.clock.now(),
});

async function settlesWithoutTick(call: Promise<unknown>): Promise<boolean> {
  let isSettled = false;
  void call.then(() => (isSettled = true));
  for (let i = 0; i < 30; i++) await Promise.resolve();
  return isSettled;
}

type Story<T> = (clerk: Clerk, runtime: Runtime) => Promise<T>;

const CLERKS = {
  embedded: <T>(tell: Story<T>): Promise<T> =>
    simulate({ seed: SEED }, async (runtime) => {
      await using kv = await openStore({ runtime: withTicks(runtime) });
      await kv.put("first", "");
      await kv.get("first");
      expect(await settlesWithoutTick(kv.get("first"))).toBe(true);
      return await tell(kv, runtime);
    }),
  async remote<T>(tell: Story<T>): Promise<T> {
    let result: T | undefined;
    const story = async (cluster): Promise<void> => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("first", "");
      result = await tell(clerk, cluster.runtime);
    };
    await withNodes(story, { nodes: 1 });
    return result as T;
  },
};

describe.each(Object.entries(CLERKS))("the %s clerk", (_, withClerk) => {
  test("reads its own earlier writes, which it has not awaited, and none of its later ones", () =>
    withClerk(async (kv) => {
      const calls = [kv.get("k"), kv.put("k", "1"), kv.get("k"), kv.append("k", "2"), kv.entry("k"), kv.delete("k")];
      expect(await Promise.all([...calls, kv.read("k")])).toMatchObject([
        "",
        undefined,
        "1",
        undefined,
        { value: "12" },
        true,
        null,
      ]);
    }));

  test("gives each reader bytes of its own", () =>
    withClerk(async (kv) => {
      for (const length of [3, 5000]) {
        await kv.put("b", new Uint8Array(length));
        const { revision: at } = await kv.list("b");
        const readAll = async () => [await kv.entry("b"), ...(await kv.list("b", { at })).entries];
        for (const entry of await readAll()) (entry!.value as Uint8Array).fill(7);
        await kv.put("other", "");
        expect((await readAll()).map((entry) => entry!.value)).toEqual([0, 1].map(() => new Uint8Array(length)));
      }
    }));

  test("refuses a read that is aborted, has no time, or follows close", () =>
    withClerk(async (kv) => {
      const reads = (options?) => [kv.get("first", options), kv.entry("first", options), kv.list("f", options)];
      const codesOf = (calls) => Promise.all(calls.map((call) => call.catch(({ code }) => code)));
      expect(new Set(await codesOf(reads({ signal: AbortSignal.abort() })))).toEqual(new Set(["ABORTED"]));
      expect(new Set(await codesOf(reads({ timeoutMs: 0 })))).toEqual(new Set(["TIMEOUT"]));
      const closed = kv.close();
      expect(new Set(await codesOf(reads()))).toEqual(new Set(["CLOSED"]));
      await closed;
    }));
});

test("both clerks give the same results for random calls", { tags: "slow" }, async () => {
  const story: Story<unknown[]> = async (kv) => {
    const random = new SeededRandom(SEED);
    const pick = <T>(...choices: T[]): T => choices[random.int(0, choices.length - 1)]!;
    const key = (): string => pick("a/", "é/", "b/") + random.int(0, 4);
    const range = () => ({ limit: pick(0, 2), reverse: pick(true, false), keysOnly: pick(true, false) });
    const calls = [
      () => kv.put(key(), pick<string | Uint8Array>("ü", "x".repeat(2000), Uint8Array.of(1))),
      () => kv.append(key(), "+"),
      () => kv.delete(key()),
      () => kv.get(key()),
      () => kv.read(key()),
      () => kv.entry(key()),
      () => kv.list(pick("", "a/", "é"), { ...range(), ...pick({}, { at: random.int(1, 30) }, { after: key() }) }),
    ];
    const results: unknown[] = [];
    while (results.length < byDepth(300, 5000)) results.push(await pick(...calls)().catch(({ code }) => code));
    return results;
  };
  expect(await CLERKS.embedded(story)).toStrictEqual(await CLERKS.remote(story));
});

test("a local get waits only for the pending writes of its own key", () =>
  CLERKS.embedded(async (kv) => {
    await kv.put("old/k", "v");
    const writes = [kv.increment("visits/1"), kv.deleteRange("old/")];
    for (const read of [kv.get("first"), kv.entry("first")]) expect(await settlesWithoutTick(read)).toBe(true);
    expect(await Promise.all([kv.get("visits/1"), kv.get("old/k")])).toEqual(["1", ""]);
    await Promise.all(writes);
  }));

test("a local read is left to the usual path while the state is half changed, or not the store's own", () => {
  const readWith = (changes, query: Query = "k") => {
    const raft = { getState: () => ({ isLeader: true, term: 0 }) };
    const host = { prepare: () => changes.prepared ?? null, answer: () => null };
    const kv = { access: { isReadable: true }, group: {}, handlers: { host }, ...changes.kv };
    const runtime = { clock: { now: () => 0 }, atTickEnd: () => {} };
    return new LocalReads({ raft, failure: null, ...changes, kv }, runtime, () => changes.isOpen ?? true).answer(query);
  };
  const reverse: Query = [QueryKind.list, "", "", "", 0, false, 0, 1];
  expect([readWith({}), readWith({}, reverse)]).toEqual([null, null]);
  const refused = [
    readWith({ kv: { access: { isReadable: false } } }),
    readWith({ kv: { group: { isSharded: true } } }),
    readWith({ failure: new Error("the disk has failed") }),
    readWith({ prepared: Promise.resolve() }),
    readWith({ isOpen: false }),
    readWith({ raft: { getState: () => ({ isLeader: false, term: 0 }) } }),
    readWith({}, [QueryKind.renewLease, 1]),
  ];
  expect(refused).toEqual(refused.map(() => undefined));
});

test("a loop of reads lets timers run, also if the program is slow between two of them", async () => {
  await using kv = await openStore();
  await kv.put("brief", "here", { ttlMs: 20 });
  while ((await kv.get("brief")) !== "");
  const state = { hasFired: false, reads: 0 };
  void sleep(1).then(() => (state.hasFired = true));
  for (; !state.hasFired; state.reads++) {
    await kv.get("brief");
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
  }
  expect(state.reads).toBeLessThan(5);
});

describe("a durable store", { tags: "slow" }, () => {
  const WRITES = 6000;
  const story = (tell: (world) => Promise<unknown>, latencyMs = [1, 5]) =>
    simulate({ seed: SEED }, (simulated) => {
      const runtime = withTicks(simulated);
      const disk = new SimDisk(runtime, { latencyMs });
      const open = (options = {}) => openStore({ runtime, dataDir: "/data", disk: disk.mount(), ...options });
      const snapshots = async () =>
        (await disk.mount().list("/data/node-1/kv")).filter((name) => name.startsWith("snap"));
      return tell({ clock: runtime.clock, disk, open, snapshots });
    });
  const fill = (kv: Clerk) => Promise.all(Array.from({ length: WRITES }, (_, i) => kv.put(`k${i % 100}`, `${i}`)));

  test("serves no key that ran out while it was closed, and no lock of its last run", () =>
    story(async ({ clock, disk, open }) => {
      const dead = await open();
      await dead.put("link", "valid", { ttlMs: 3000 });
      await dead.lock("import", { ttlMs: 60_000 });
      disk.losePower();
      await clock.sleep(3100);
      await using kv = await open();
      const reads: Promise<unknown>[] = [];
      // A read begins in each millisecond of the start, and does not wait for the earlier ones.
      for (let i = 0; i < 100; i++, await clock.sleep(1)) reads.push(kv.list("").then(({ entries }) => entries));
      expect((await Promise.all(reads)).flat()).toEqual([]);
    }));

  test("replaces a long log with a snapshot when it closes, keeps its history, and then leaves the files alone", () =>
    story(async ({ open, snapshots }) => {
      const kv = await open();
      await fill(kv);
      expect(await snapshots()).toEqual([]);
      await kv.close();
      const first = await snapshots();
      expect(first).toHaveLength(1);
      {
        await using again = await open();
        expect((await again.list("k1", { at: 2 })).entries).toMatchObject([{ key: "k1", value: "1" }]);
        await again.put("k1", "new");
      }
      expect(await snapshots()).toEqual(first);
    }));

  // A key with a TTL makes a new leader log a checkpoint every 250 ms, so some of these closes meet one in flight.
  test.each([0, 60, 120, 180, 240])("takes that snapshot on a slow disk beside a key with a TTL, after %i ms", (ms) =>
    story(
      async ({ clock, open, snapshots }) => {
        const kv = await open();
        await kv.put("session", "", { ttlMs: 60_000 });
        await fill(kv);
        await clock.sleep(ms);
        await kv.close();
        expect(await snapshots()).toHaveLength(1);
      },
      [40, 40],
    ),
  );

  test.each([
    ["snapshots are disabled", { maxRaftState: -1 }, {}],
    ["the caller has no time", {}, { timeoutMs: 0 }],
    ["the caller has aborted", {}, { signal: AbortSignal.abort() }],
  ])("takes no snapshot if %s", (_, options, limits) =>
    story(async ({ open, snapshots }) => {
      const kv = await open(options);
      await fill(kv);
      await kv.close(limits).catch(() => {});
      expect(await snapshots()).toEqual([]);
    }),
  );

  test.each([
    ["many small", 6000, 1000],
    ["a few large", 12, 500_000],
  ])("gives back the disk space of %s values when it closes right after their delete", (_, count, bytes) =>
    story(async ({ disk, open, snapshots }) => {
      const options = { maxHistoryBytes: "64KiB", maxRaftState: 1 << 20 };
      {
        await using kv = await open(options);
        await Promise.all(Array.from({ length: count }, (__, i) => kv.put(`page/${i}`, "v".repeat(bytes))));
      }
      expect(await snapshots()).toHaveLength(1);
      {
        await using kv = await open(options);
        await kv.deleteRange("page/");
      }
      expect(disk.usedBytes).toBeLessThan((count * bytes) / 4);
    }),
  );

  test.each(["a wait", "a read", "writes", "a snapshot"])("decodes its saved history only after the start: %s", (use) =>
    story(async ({ clock, open }) => {
      const valueOf = (i: number) => String(i).padEnd(300);
      const write = (kv: Clerk, from: number, length = WRITES) =>
        Promise.all(Array.from({ length }, (_, i) => kv.put(`k${i % 100}`, valueOf(from + i))));
      const options = { maxHistoryBytes: 4 << 20 };
      let kv = await open(options);
      await write(kv, 1);
      await kv.close();

      using reserving = vi.spyOn(History.prototype, "reserveSaved");
      kv = await open(options);
      expect(await kv.get("k99")).toBe(valueOf(WRITES));
      const history = reserving.mock.contexts[0] as History;
      expect(history.decodeSaved()).toBe(true);
      const added = { writes: 100, "a snapshot": 5000 }[use] ?? 0;
      await write(kv, WRITES + 1, added);
      if (use === "a wait") {
        await clock.sleep(1000);
        expect(history.decodeSaved()).toBe(false);
      } else if (use === "a snapshot") {
        await kv.close();
        kv = await open(options);
      }

      let next = added + 1000;
      for await (const { changes } of kv.watch("k", { from: next })) {
        expect(changes[0].entry.value).toBe(valueOf(next));
        if (next++ === WRITES + added) break;
      }
      await kv.close();
    }),
  );

  test("takes no snapshot that would lose the history on a nearly full disk", () =>
    story(async ({ clock, disk, open, snapshots }) => {
      const kv = await open();
      await fill(kv);
      await clock.sleep(1000);
      disk.faults.capacityBytes = disk.usedBytes + 700_000;
      await clock.sleep(1000);
      await kv.close();
      expect(await snapshots()).toEqual([]);
      await using again = await open();
      expect((await again.list("k1", { at: 2 })).entries).toMatchObject([{ key: "k1", value: "1" }]);
    }));

  test("counts the small writes of its log beside a large value", () =>
    story(async ({ open, snapshots }) => {
      const kv = await open();
      await kv.put("large", "x".repeat(1_000_000));
      await fill(kv);
      await kv.close();
      expect(await snapshots()).toHaveLength(1);
    }));

  test("loses nothing if the power fails at any moment of closing", async () => {
    const isClosedBy = (atMs: number) =>
      story(async ({ clock, disk, open }) => {
        const kv = await open();
        await fill(kv);
        const closed = kv.close().then(() => true);
        const isClosed = await Promise.race([closed, clock.sleep(atMs).then(() => false)]);
        closed.catch(() => {});
        disk.losePower();
        await using again = await open();
        expect(await again.list("k99")).toMatchObject({ revision: WRITES, entries: [{ value: `${WRITES - 1}` }] });
        return isClosed;
      });
    for (let atMs = 0; !(await isClosedBy(atMs)); atMs += byDepth(13, 1));
  });

  test("a node of a cluster takes none, so that a rolling restart transfers no snapshot", () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await fill(clerk);
      for (const id of [1, 2, 3]) {
        await cluster.node(id).close();
        cluster.crash(id);
        await clerk.put("meanwhile", `${id}`);
        await cluster.start(id);
        await cluster.until(() => kvOf(cluster, id).store!.revision === WRITES + id);
      }
      expect([1, 2, 3].map((id) => kvOf(cluster, id).snapshotIndex)).toEqual([0, 0, 0]);
    }));
});

const storeOf = (keys: number, itemBytes: number) => ({ keys, bytes: keys * (160 + itemBytes), historyBytes: 0 });

test.each([
  ["a few writes", 100e3, storeOf(1000, 100), false],
  ["as many writes as keys", 12e6, storeOf(100_000, 100), true],
  ["a hundredth as many", 1.2e6, storeOf(1e6, 100), false],
  ["a few large values among many", 20e6, storeOf(400, 500_000), false],
  ["a store that was emptied", 12e6, storeOf(0, 0), true],
  ["a store that takes long to write", 2e9, storeOf(20e6, 100), false],
])("the snapshot before closing, after %s", (_, bytes, store, isWorth) => {
  const facts = { log: { bytes, commands: 1 }, sizes: store, disk: { fitsHistory: true }, fileBytes: 0, nextBytes: 0 };
  expect(RULES.closing(facts, 3000) !== null).toBe(isWorth);
  expect(RULES.closing({ ...facts, sizes: { ...store, historyBytes: 1e6 } }, 1)).toBeNull();
});
