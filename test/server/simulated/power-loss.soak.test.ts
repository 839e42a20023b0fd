import { expect, test } from "vitest";

import { kvOf, withNodes } from "../../harness/sim/node-story.js";

test("a node that loses power at any moment of its first start can restart and join the cluster", async () => {
  let lives = 0;
  for (let operation = 1; lives === operation - 1; operation++) {
    await withNodes(
      async (cluster) => {
        const machine = cluster.machine(1);
        // The first disk operation is the read at startup.
        machine.disk.endLifeAfter(operation, "losePower", () => {
          lives++;
          machine.crash(true);
        });
        void cluster.start(1).catch(() => {});
        await Promise.all([2, 3].map((id) => cluster.start(id)));
        const { clerk } = cluster.connect();
        await clerk.put("k", "v");
        await cluster.runtime.clock.sleep(2000);
        if (machine.isOn) return;
        await cluster.start(1);
        await cluster.until(() => kvOf(cluster, 1).store!.revision === 1);
        expect(cluster.failures).toEqual([]);
      },
      { seed: operation },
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
        machine.disk.endLifeAfter(operation, "losePower", () => {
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
      { seed: operation },
    );
  }
  expect(lives).toBeGreaterThan(10);
});
