// @module-tag slow

import { expect, test } from "vitest";

import { SimDisk, simulate } from "../../sim/index.js";
import { Reserve } from "../../storage/index.js";
import { SEED, seedsOf } from "../harness/runner/depth.js";

const SNAPSHOT = new Uint8Array(40_000).fill(1);

/** Writes all of `bytes`, which may take several short writes. */
async function writeAll(file, bytes) {
  for (let done = 0; done < bytes.length;) done += await file.write(bytes.subarray(done), done);
}

test("an append leaves a snapshot the space that it draws, whenever the append begins", async () => {
  for (const seed of seedsOf(100)) {
    const outcomes = await simulate({ seed }, async (runtime) => {
      const { clock, random } = runtime;
      const disk = new SimDisk(runtime, { latency: () => random.int(1, 10) });
      const reserve = new Reserve("/data", disk.mount());
      await reserve.disk.makeDirectory("/data");
      await (await reserve.disk.open("/data/wal-1.log", "create")).close();
      const log = await reserve.disk.open("/data/wal-1.log", "existing");
      const snapshot = await reserve.disk.open("/data/snapshot-1.data-1.tmp", "create");
      await reserve.fill(SNAPSHOT.length);
      reserve.logFloor = () => SNAPSHOT.length;
      disk.faults.capacityBytes = disk.usedBytes;
      const appending = clock.sleep(random.int(0, 40)).then(() => writeAll(log, new Uint8Array(20_000)));
      return Promise.allSettled([writeAll(snapshot, SNAPSHOT), appending]);
    });
    expect(outcomes, `seed ${seed}`).toMatchObject([{ status: "fulfilled" }, { reason: { code: "ENOSPC" } }]);
  }
});

test("a fill that begins during a draw leaves that space to the write", () =>
  simulate({ seed: SEED, limitMs: 10_000 }, async (runtime) => {
    const disk = new SimDisk(runtime, { latency: (operation) => (operation === "sync" ? 100 : 0) });
    const reserve = new Reserve("/data", disk.mount());
    await reserve.disk.makeDirectory("/data");
    const file = await reserve.disk.open("/data/file", "create");
    await reserve.fill(2 * SNAPSHOT.length);
    disk.faults.capacityBytes = disk.usedBytes;
    reserve.onShortage = () => void runtime.clock.sleep(50).then(() => reserve.fill(3 * SNAPSHOT.length));
    await writeAll(file, SNAPSHOT);
    expect(reserve.bytes).toBe(SNAPSHOT.length);
  }));
