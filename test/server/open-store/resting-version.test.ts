// A node without a port rests at cluster version 4 until a client needs more, and then rises only that far.
import { afterEach, expect, test, vi } from "vitest";

import { incrementOnCommit, openStore, type Store } from "../../../server/index.js";
import { Sessions } from "../../../service/server/sessions.js";
import { SimDisk, simulate } from "../../../sim/internal.js";
import { SEED } from "../../harness/runner/depth.js";

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

const sell = (kv: Store) => kv.transaction((tx) => incrementOnCommit(tx, "sold"));

/** Returns a function that tells the cluster version of the store that was used last. */
function watchVersion(): () => number {
  const getter = vi.spyOn(Sessions.prototype, "rules", "get");
  return () => (getter.mock.contexts.at(-1) as Sessions<never, never>).clusterVersion;
}

test.each(["raft", "paxos"] as const)("a store rises at its first increment on commit (%s)", (engine) =>
  simulate({ seed: SEED }, async (runtime) => {
    const version = watchVersion();
    await using kv = await openStore({ runtime, engine });
    await kv.put("key", "", { ttlMs: 60_000 });
    await kv.touch("key", 60_000);
    await kv.transaction((tx) => tx.put("sold", "1"));
    await runtime.clock.sleep(5000);
    expect(version()).toBe(4);
    await sell(kv);
    expect([await kv.get("sold"), version()]).toEqual(["2", 5]);
  }),
);

test("a store rises to version 6 at its first commit of over 1,024 writes", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const version = watchVersion();
    await using kv = await openStore({ runtime });
    const putKeys = (length: number) => kv.transaction((tx) => Array.from({ length }, (_, i) => tx.put(`${i}`, "")));
    await putKeys(1024);
    await kv.transaction((tx) => Promise.all(Array.from({ length: 1025 }, (_, i) => tx.get(`${i}`))));
    expect(version()).toBe(4);
    await putKeys(1025);
    expect([(await kv.list("")).entries.length, version()]).toEqual([1025, 6]);
  }));

test("a store stays at version 5 through later calls, a backup and a restart", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const version = watchVersion();
    const disk = new SimDisk(runtime);
    for (const sold of ["1", "2"]) {
      await using kv = await openStore({ runtime, dataDir: "/data", disk: disk.mount() });
      await sell(kv);
      for await (const piece of kv.backup()) expect(piece.length).toBeGreaterThan(0);
      await runtime.clock.sleep(60_000);
      expect([await kv.get("sold"), version()]).toEqual([sold, 5]);
    }
  }));

test.each([0, 1, 3, 4])("the first call raises a store that is still starting from version %i", (stored) =>
  simulate({ seed: SEED }, async (runtime) => {
    const version = watchVersion();
    const disk = new SimDisk(runtime, { latencyMs: [5, 20] });
    const open = (options = {}) => openStore({ runtime, dataDir: "/data", disk: disk.mount(), ...options });
    if (stored > 0) {
      await (await open({ maxClusterVersion: stored })).put("key", "");
      disk.losePower();
    }
    await using kv = await open();
    await sell(kv);
    expect([await kv.get("sold"), version()]).toEqual(["1", 5]);
  }),
);

test.each([
  [undefined, 5],
  [4, 4],
])("with maxClusterVersion %s, a store has version %i after that commit, and its timers run out", async (max, then) => {
  vi.useFakeTimers();
  const version = watchVersion();
  await using kv = await openStore({ maxClusterVersion: max });
  await kv.put("sold", "1");
  await vi.runAllTimersAsync();
  await sell(kv);
  await vi.runAllTimersAsync();
  expect([await kv.get("sold"), version()]).toEqual(["2", then]);
});
