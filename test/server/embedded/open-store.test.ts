import { describe, expect, test } from "vitest";

import * as kvraft from "../../../kvraft/index.js";
import { KvStore, OpKind } from "../../../kvraft/internal.js";
import { KvraftError } from "../../../runtime/index.js";
import { ENGINE_NAMES } from "../../../server/config/settings.js";
import * as server from "../../../server/index.js";
import { makeNode } from "../../../server/node/start.js";
import { SimDisk, simulate } from "../../../sim/internal.js";
import { scratch } from "../../harness/process/nodes.js";
import { SEED } from "../../harness/runner/depth.js";
import { withNodes } from "../../harness/sim/node-story.js";

const { connect, openStore, startNode } = server;

describe.each(ENGINE_NAMES)("%s", (engine) => {
  test("a lone node does not wait for an election timeout, at its first start or after a crash", () =>
    withNodes(
      async (cluster) => {
        const { clock } = cluster.runtime;
        for (const expected of ["I", "II"]) {
          const { clerk } = await cluster.start(1);
          await clerk.append("visits", "I");
          expect(await clerk.get("visits")).toBe(expected);
          cluster.crash(1);
        }
        expect(clock.now()).toBeLessThan(5000);
      },
      { nodes: 1, settings: { engine, electionTimeout: 60_000 } },
    ));

  test("a store in memory takes its first write without any wait, and shares nothing with another", () =>
    simulate({ seed: SEED }, async (runtime) => {
      await using one = await openStore({ runtime, engine });
      await using other = await openStore({ runtime, engine });
      await one.put("k", "v");
      expect(runtime.clock.now()).toBe(0);
      expect([await one.get("k"), await other.read("k")]).toEqual(["v", null]);
    }));

  test("a durable store keeps an acknowledged write through a power loss", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const disk = new SimDisk(runtime, { latencyMs: [1, 5] });
      const open = () => openStore({ runtime, engine, dataDir: "/data", disk: disk.mount() });
      await (await open()).put("k", "v");
      disk.losePower();
      await using kv = await open();
      expect(await kv.get("k")).toBe("v");
    }));
});

test.each(["close", Symbol.asyncDispose] as const)("%s leaves no timer, and later calls fail", (end) =>
  simulate({ seed: SEED }, async (runtime) => {
    const { clock } = runtime;
    let fired = 0;
    const counting = {
      now: () => clock.now(),
      sleep: (ms: number, signal?: AbortSignal) => clock.sleep(ms, signal).then(() => void fired++),
      setTimeout: (fn: () => void, ms: number) => clock.setTimeout(() => (fired++, fn()), ms),
      clearTimeout: clock.clearTimeout.bind(clock),
    };
    const kv = await openStore({ runtime: { ...runtime, clock: counting } });
    await kv.put("k", "v", { ttlMs: 60_000 });
    await kv.lock("held");
    const waiter = kv.lock("held").catch((error: KvraftError) => error.code);
    const watching = kv.watch("")[Symbol.asyncIterator]().next();
    await clock.sleep(100);
    await kv[end]();
    await kv[end]();
    expect(await watching).toMatchObject({ done: true });
    expect(await waiter).toBe("CLOSED");
    await clock.sleep(0); // The node still emits its last event.
    fired = 0;
    await clock.sleep(120_000);
    expect(fired).toBe(0);
    await expect(kv.get("k")).rejects.toBeInstanceOf(server.ClosedError);
  }),
);

test("when the disk fails, calls fail with the reason instead of waiting or crashing the process", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const disk = new SimDisk(runtime);
    const kv = await openStore({ runtime, dataDir: "/data", disk: disk.mount() });
    await kv.put("k", "v");
    disk.faults.syncErrorRate = 1;
    const stopped = { code: "STOPPED", cause: { code: "STORAGE_FAILED" } };
    await expect(kv.put("k", "w")).rejects.toMatchObject(stopped);
    await expect(kv.get("k")).rejects.toMatchObject(stopped);
    await kv.close();
  }));

test("a store's directory is locked while it is open, and a node can serve it afterwards", async () => {
  const dataDir = scratch();
  const ports = (): number => process.getActiveResourcesInfo().filter((name) => name === "TCPServerWrap").length;
  const before = ports();
  const kv = await openStore({ dataDir });
  expect(ports()).toBe(before);
  await kv.put("k", "v");
  await expect(openStore({ dataDir })).rejects.toMatchObject({ code: "DIRECTORY_LOCKED" });
  await kv.close();
  {
    await using node = await startNode({ nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1, dataDir });
    await using client = connect({ nodes: [{ id: 1, ...node.address }] });
    await client.clerk.append("k", "w");
  }
  await using again = await openStore({ dataDir });
  expect(await again.get("k")).toBe("vw");
});

test.each([
  ["data", "openStore({ dataDir })"],
  [{ path: "data" }, "dataDir"],
  [{ datadir: "data" }, "dataDir"],
  [{ dataDir: "" }, "dataDir"],
  [{ port: 7001 }, "startNode"],
  [{ enableDataPersistence: true }, "startNode"],
  [{ maxKeys: -1 }, "maxKeys"],
  [null, "must be an object"],
])("openStore(%j) is refused", async (options, hint) => {
  const message = expect.stringContaining(hint) as string;
  await expect(openStore(options as never)).rejects.toMatchObject({ code: "CONFIG", message });
});

test.each([undefined, null, "127.0.0.1:7001", 7001])("startNode(%j) says what it needs", async (options) => {
  const message = expect.stringMatching(/myid.*openStore/) as string;
  await expect(startNode(options as never)).rejects.toMatchObject({ code: "CONFIG", message });
});

test("a node and its log refuse a misspelt option, but close can be a signal handler", () =>
  withNodes(
    async (cluster) => {
      const misspelt = cluster.start(1, {
        stateMachines: { own: new KvStore() },
        groupSettings: { own: { isopen: true } as never },
      });
      await expect(misspelt).rejects.toMatchObject({ code: "CONFIG", message: expect.stringContaining("isOpen") });
      const node = await cluster.start(1);
      const wrong = { timeout: 5 } as never;
      const refused = { code: "INVALID_ARGUMENT", message: expect.stringContaining("timeoutMs") as string };
      await expect(node.transferLeadership("kv", 1, wrong)).rejects.toMatchObject(refused);
      await expect(node.groupOf("kv").raft.readBarrier(wrong)).rejects.toMatchObject(refused);
      await node.clerk.put("k", "v");
      await node.close("SIGTERM" as never);
    },
    { nodes: 1 },
  ));

test("sizes take units", () =>
  simulate({ seed: SEED }, async (runtime) => {
    await using kv = await openStore({ runtime, maxValueBytes: "1KiB" });
    await kv.put("k", "v".repeat(1024));
    await expect(kv.put("k", "v".repeat(1025))).rejects.toBeInstanceOf(server.ValueTooLargeError);

    const node = makeNode({
      nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
      myid: 1,
      enableDataPersistence: false,
      runtime,
      stateMachines: { own: new KvStore() },
      groupSettings: { own: { maxRaftState: "1KiB" as never } },
    });
    await using started = await node.start({ hasPort: false });
    for (let i = 0; i < 3; i++) await started.rsm("own").submit([OpKind.put, "k", "v".repeat(1024)]);
    expect(started.groupOf("own").status().snapshotIndex).toBeGreaterThan(0);
  }));

test("kvraft/server exports every error of the Clerk", () => {
  const errors = Object.entries(kvraft).filter(([, value]) => Object.prototype.isPrototypeOf.call(KvraftError, value));
  expect(errors.length).toBeGreaterThan(10);
  expect(errors.map(([name]) => name).filter((name) => !(name in server))).toEqual([]);
});
