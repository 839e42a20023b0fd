// @module-tag quick

import { expect, test } from "vitest";

import { simulate, startCluster } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

test("a disk's times beyond 500 ms are refused, and the remedies that the error names work", async () => {
  await simulate({ seed: SEED }, async (runtime) => {
    const timingOf = (disk: object) => startCluster(runtime, { servers: 3, disk, run() {} }).machine(0).timing;
    expect(() => timingOf({ syncMs: [3000, 3000] })).toThrow("disk.syncMs reaches 3000 ms");
    expect(() => timingOf({ writeMs: [0, 600] })).toThrow("disk.writeMs reaches 600 ms");

    const timing = timingOf({ syncMs: [500, 500], slowMs: [0, 9000], slowRate: 0 });
    expect(timing.next("sync")).toBe(500);
    timing.extraSyncMs = 2500;
    expect(timing.next("sync")).toBe(3000);
    timing.hungUntil = runtime.clock.now() + 10_000;
    expect(timing.next("sync")).toBe(13_000);
  });
});
