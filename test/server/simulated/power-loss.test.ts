import { expect, test } from "vitest";

import { resolveNode } from "../../../server/config/config.js";
import { Identity } from "../../../server/identity/identity.js";
import { simulate, SimDisk } from "../../../sim/index.js";
import { NO_CHANGE, openStorage, type DurableStorage } from "../../../storage/index.js";
import { row, snapshotAt } from "../../harness/core/storage-story.js";

test("a log counts as complete after a power loss at any moment, also between two files", async () => {
  const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7000 + id }));
  const config = resolveNode({ nodes, myid: 1, dataDir: "/data" });
  let lives = 0;
  for (let operation = 1; lives === operation - 1; operation++) {
    await simulate({ seed: operation }, async (runtime) => {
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
          const change = { firstIndex: index, rows: [row("x".repeat(600))] };
          const snapshot = index === 6 ? snapshotAt(4, "x") : null;
          await new Promise((resolve) => storage.write({ ...NO_CHANGE, ...change, snapshot }, resolve));
          written = index;
        }
      };
      const ended = new Promise<void>((resolve) => {
        disk.endLifeAfter(operation, "losePower", () => {
          lives++;
          resolve();
        });
      });
      await Promise.race([ended, live()]);
      if (lives < operation) disk.losePower();
      const { snapshot, rows } = (await open()).load();
      expect((snapshot?.index ?? 0) + rows.length).toBeGreaterThanOrEqual(written);
    });
  }
  expect(lives).toBeGreaterThan(50);
});
