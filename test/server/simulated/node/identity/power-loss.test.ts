// @module-tag slow

import { expect, test } from "vitest";

import { resolveNode } from "../../../../../server/config/config.js";
import { Identity } from "../../../../../server/node/identity/identity.js";
import { SimDisk, simulate } from "../../../../../sim/index.js";
import { type DurableStorage, NO_CHANGE, openStorage } from "../../../../../storage/index.js";
import { row, snapshotAt } from "../../../../harness/core/storage-story.js";
import { SEED } from "../../../../harness/runner/depth.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";

test("a log counts as complete after a power loss at any moment, also between two files", async () => {
  const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7000 + id }));
  const config = resolveNode({ nodes, myid: 1, dataDir: "/data" });
  let lives = 0;
  for (let operation = 1; lives === operation - 1; operation++) {
    await simulate({ seed: SEED - 1 + operation }, async (runtime) => {
      const disk = new SimDisk(runtime);
      const open = async (): Promise<DurableStorage> => {
        const mounted = disk.mount();
        const identity = await Identity.open(config, runtime, mounted);
        const witness = identity.witnessOf("kv");
        return openStorage({ dir: "/data/node-1/kv", disk: mounted, runtime, witness, segmentBytes: 1024 });
      };
      let written = 0;
      const live = async (): Promise<void> => {
        const storage = await open();
        for (let index = 1; index <= 8; index++) {
          const change = { firstIndex: index, entries: [row("x".repeat(600))] };
          const snapshot = index === 6 ? snapshotAt(4, "x") : null;
          await new Promise((resolve) => storage.write({ ...NO_CHANGE, ...change, snapshot }, resolve));
          written = index;
        }
      };
      const ended = new Promise<void>((resolve) => {
        disk.haltAfter(operation, "losePower", () => {
          lives++;
          resolve();
        });
      });
      await Promise.race([ended, live()]);
      if (lives < operation) disk.losePower();
      const { snapshot, entries } = (await open()).load();
      expect((snapshot?.index ?? 0) + entries.length).toBeGreaterThanOrEqual(written);
    });
  }
  expect(lives).toBeGreaterThan(50);
});

test("a node that loses power at any moment of its first start can restart and join the cluster", async () => {
  let lives = 0;
  for (let operation = 1; lives === operation - 1; operation++) {
    await withNodes(
      async (cluster) => {
        const machine = cluster.machine(1);
        // The first disk operation is the read at startup.
        machine.disk.haltAfter(operation, "losePower", () => {
          lives++;
          machine.crash(true);
        });
        void cluster.start(1).catch(() => {});
        await Promise.all([2, 3].map((id) => cluster.start(id)));
        const { clerk } = cluster.connect();
        // The cluster may need node 1 to begin.
        const write = clerk.put("k", "v");
        await cluster.runtime.clock.sleep(4000);
        if (!machine.isOn) await cluster.start(1);
        await write;
        await cluster.until(() => kvOf(cluster, 1).store!.revision === 1);
        expect(cluster.failures).toEqual([]);
      },
      { seed: SEED - 1 + operation },
    );
  }
  expect(lives).toBeGreaterThan(20);
});

test("a node that loses its power at any moment of a later start finds its log again", async () => {
  let lives = 0;
  for (let operation = 1; lives === operation - 1; operation++) {
    await withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        await clerk.put("k", "v");
        const machine = cluster.machine(1);
        cluster.crash(1, true);
        machine.disk.haltAfter(operation, "losePower", () => {
          lives++;
          machine.crash(true);
        });
        void cluster.start(1).catch(() => {});
        await clerk.put("k", "w");
        await cluster.runtime.clock.sleep(1000);
        if (!machine.isOn) await cluster.start(1);
        await cluster.until(() => cluster.ids.every((id) => kvOf(cluster, id).store?.revision === 2));
        expect(cluster.failures).toEqual([]);
      },
      { seed: SEED - 1 + operation },
    );
  }
  expect(lives).toBeGreaterThan(10);
});
