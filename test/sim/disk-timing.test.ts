// @module-tag quick

import { expect, test, vi } from "vitest";

import { simulate, startCluster } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

test("a disk's times are capped at 500 ms with one warning, and the remedies that it names are not", async () => {
  using warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  await simulate({ seed: SEED }, async (runtime) => {
    const timingOf = (disk: object) => startCluster(runtime, { servers: 3, disk, run() {} }).machine(0).timing;
    timingOf({ syncMs: [500, 500], slowMs: [0, 9000], slowRate: 0 });
    expect(warn).not.toHaveBeenCalled();

    const timing = timingOf({ syncMs: [3000, 3000] });
    expect(timing.next("sync")).toBe(500);
    timing.extraSyncMs = 2500;
    expect(timing.next("sync")).toBe(3000);
    timing.hungUntil = runtime.clock.now() + 10_000;
    expect(timing.next("sync")).toBe(13_000);
    timingOf({ writeMs: [0, 600] });
  });
  expect(warn.mock.calls.map(([text]) => text)).toEqual([expect.stringContaining("disk.syncMs reaches 3000 ms")]);
});
