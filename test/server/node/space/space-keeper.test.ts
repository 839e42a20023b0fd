// @module-tag quick

import { describe, expect, test } from "vitest";

import { SpaceKeeper } from "../../../../server/node/space/keeper.js";
import { SimDisk, simulate } from "../../../../sim/index.js";
import { Reserve } from "../../../../storage/index.js";
import { silentLogger } from "../../../../transport/index.js";
import { SEED } from "../../../harness/runner/depth.js";

const RESERVE_BYTES = 100_000;
const COMMITTING = { isBlocked: true, isSaving: true };

/** Appends to the log of a group in this state, and returns the size of the log. */
function append(state: typeof COMMITTING, bytes: number): Promise<number> {
  return simulate({ seed: SEED }, async (runtime) => {
    const disk = new SimDisk(runtime);
    const reserve = new Reserve("/data", disk.mount());
    await reserve.disk.makeDirectory("/data/kv");
    const log = await reserve.disk.open("/data/kv/wal-1.log", "create");
    await log.sync();
    await reserve.fill(RESERVE_BYTES);
    disk.faults.capacityBytes = disk.usedBytes;

    const keeper = new SpaceKeeper({
      reserve,
      dir: "/data",
      clock: runtime.clock,
      logger: silentLogger,
      demand: () => 0,
      isDispensable: () => true,
      onChange: () => {},
    });
    keeper.groups.push(
      { group: { name: "other" }, neededBytes: 2 * RESERVE_BYTES, isBlocked: false, isSaving: false } as never,
      { group: { name: "kv" }, neededBytes: 1000, ...state } as never,
    );
    await log.write(new Uint8Array(bytes), 0);
    return log.size();
  });
}

describe("on a full disk whose reserve is smaller than another group's next snapshot", () => {
  test("a blocked log may append the record that commits its snapshot", async () => {
    expect(await append(COMMITTING, 100)).toBe(100);
  });

  test.each([
    ["is large", COMMITTING, 50_000],
    ["commits no snapshot", { ...COMMITTING, isSaving: false }, 100],
    ["is for a log that is not blocked", { ...COMMITTING, isBlocked: false }, 100],
  ])("an append fails if it %s", async (_, state, bytes) => {
    await expect(append(state, bytes)).rejects.toMatchObject({ code: "ENOSPC" });
  });
});
