// @module-tag slow
// Tests how TTLs, leases and locks end while the directory of a store is closed.
import { expect, test, vi } from "vitest";

import { openStore, restore, startNode, type Store } from "../../../server/index.js";
import { LinkNetwork, SimDisk, simulate, socketsOf } from "../../../sim/internal.js";
import { SEED } from "../../harness/runner/depth.js";

const story = (tell: (world: ReturnType<typeof worldOf>) => Promise<void>) => () =>
  simulate({ seed: SEED }, (runtime) => tell(worldOf(runtime)));

function worldOf(simulated) {
  const { clock } = simulated;
  const runtime = { ...simulated, timeOfDay: () => 1.9e12 + clock.now() };
  const disk = new SimDisk(runtime, { latencyMs: [1, 5] });
  const open = (options = {}): Promise<Store> =>
    openStore({ runtime, dataDir: "/data", disk: disk.mount(), ...options });
  return { clock, runtime, disk, open };
}

test(
  "a key expires while its store is down, unless the store ignores downtime",
  story(async ({ clock, disk, open }) => {
    for (const ttlIgnoresDowntime of [false, true]) {
      await (await open()).put("link", "valid", { ttlMs: 3000 });
      disk.losePower();
      await clock.sleep(3100);
      await using kv = await open({ ttlIgnoresDowntime });
      expect(await kv.get("link")).toBe(ttlIgnoresDowntime ? "valid" : "");
    }
  }),
);

test(
  "the time since a backup counts after its restore",
  story(async ({ clock, disk, open, runtime }) => {
    const chunks: Uint8Array[] = [];
    {
      await using kv = await open();
      await kv.put("short", "", { ttlMs: 3000 });
      await kv.put("long", "", { ttlMs: 60_000 });
      for await (const chunk of kv.backup()) chunks.push(chunk.slice());
    }
    await clock.sleep(10_000);
    await restore(chunks, { dataDir: "/restored", disk: disk.mount(), runtime });
    await using kv = await open({ dataDir: "/restored" });
    const { entries } = await kv.list("", { withTtl: true });
    expect(entries.map(({ key, remainingMs }) => [key, Math.ceil(remainingMs! / 1000)])).toEqual([["long", 50]]);
  }),
);

test(
  "the leases and locks of a dead run end, and nothing else",
  story(async ({ clock, disk, open }) => {
    const ttlMs = 60_000;
    const dead = await open();
    await dead.lock("import", { ttlMs });
    await dead.put("leased", "", { lease: await dead.lease({ ttlMs }) });
    await dead.put("ttl", "", { ttlMs });
    dead.every("job", 100, () => {}, { ttlMs, onError: () => {} });
    await clock.sleep(300);
    disk.losePower();
    await using kv = await open();
    const keys = (await kv.list("")).entries.map(({ key }) => key).filter((key) => !key.includes(".clock"));
    expect(keys).toEqual(["every/job/.last", "every/job/.schedule", "ttl"]);
    expect(await kv.tryLock("import")).not.toBeNull();
    expect(await kv.tryLock("import")).toBeNull();
  }),
);

test(
  "a lock that a served node has granted stays",
  story(async ({ disk, open, runtime }) => {
    await (await open()).lock("local", { ttlMs: 60_000 });
    disk.losePower();
    const sockets = socketsOf(new LinkNetwork(runtime).host("127.0.0.1"));
    const nodes = [{ id: 1, host: "127.0.0.1", port: 7001 }];
    const node = await startNode({ nodes, myid: 1, dataDir: "/data", disk: disk.mount(), runtime, sockets });
    node.on("error", () => {});
    await node.clerk.lock("served", { ttlMs: 60_000 });
    disk.losePower();
    await using kv = await open();
    expect([await kv.tryLock("served"), await kv.tryLock("local")]).toEqual([null, expect.anything()]);
  }),
);

test.each(["withLock", "every"])("a function of %s that outlasts close keeps its lock for a TTL", (kind) =>
  story(async ({ clock, open }) => {
    const options = { ttlMs: 5000 };
    const run = (kv: Store, work) =>
      kind === "every" ? kv.every("t", 100, work, options) : void kv.withLock("t", options, work);
    const closed = await open();
    await new Promise((onStart) => run(closed, () => new Promise(onStart)));
    await closed.close();
    const closedAt = clock.now();

    await using kv = await open();
    await new Promise((onStart) => run(kv, onStart));
    // A job that finds its run late also waits for other processes.
    expect(clock.now() - closedAt).toSatisfy((ms: number) => ms > 4900 && ms < (kind === "every" ? 12_000 : 5500));
  })(),
);

test(
  "a lock that its own store does not expire still has its TTL in a backup, and under a node",
  story(async ({ clock, disk, open, runtime }) => {
    const dead = await open();
    await dead.lock("door", { ttlMs: 3000 });
    await clock.sleep(10_000);
    const chunks: Uint8Array[] = [];
    for await (const chunk of dead.backup()) chunks.push(chunk.slice());
    disk.losePower();
    await restore(chunks, { dataDir: "/restored", disk: disk.mount(), runtime });

    for (const dataDir of ["/data", "/restored"]) {
      const sockets = socketsOf(new LinkNetwork(runtime).host("127.0.0.1"));
      const nodes = [{ id: 1, host: "127.0.0.1", port: 7001 }];
      await using node = await startNode({ nodes, myid: 1, dataDir, disk: disk.mount(), runtime, sockets });
      expect(await node.clerk.lock("door", { timeoutMs: 5000 })).toHaveProperty("token");
    }
  }),
);

test(
  "a store that has failed keeps no lock",
  story(async ({ clock, disk, open }) => {
    const kv = await open();
    const lock = await kv.lock("door", { ttlMs: 3000 });
    const onAbort = vi.fn<() => void>();
    lock.signal.addEventListener("abort", onAbort);
    disk.lose("/data");
    await clock.sleep(8000);
    await expect(kv.put("k", "")).rejects.toMatchObject({ code: "STOPPED" });
    expect(onAbort).toHaveBeenCalledOnce();
  }),
);
