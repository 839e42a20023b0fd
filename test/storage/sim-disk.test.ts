import { describe, expect, test } from "vitest";

import { SimDisk } from "../../sim/disk/index.js";
import { type SimRuntime, simulate } from "../../sim/index.js";
import { SEED, seedsOf } from "../harness/runner/depth.js";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const textOf = async (machine: SimDisk, path: string): Promise<string> =>
  Buffer.from(await machine.mount().read(path)).toString();

async function withFile(runtime: SimRuntime): Promise<SimDisk> {
  const machine = new SimDisk(runtime);
  const disk = machine.mount();
  await disk.makeDirectory("/d");
  const file = await disk.open("/d/f", "create");
  await file.write(bytes("synced"), 0);
  await file.sync();
  await disk.syncDirectory("/d");
  return machine;
}

describe("the simulated disk", () => {
  test("names are durable only after a sync of their directory, whatever is in the file", async () => {
    const found = new Set<string>();
    for (const seed of seedsOf(50)) {
      await simulate({ seed }, async (runtime) => {
        const machine = await withFile(runtime);
        const disk = machine.mount();
        await (await disk.open("/d/g", "create")).sync();
        await disk.remove("/d/f");
        machine.losePower();
        found.add((await machine.mount().list("/d")).sort().join(" "));
      });
    }
    expect([...found].sort()).toEqual(["f", "f g", "g"]);
  });

  test("a rename moves a file to another directory, durably once both are synced", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const machine = await withFile(runtime);
      const disk = machine.mount();
      await disk.makeDirectory("/e");
      await disk.rename("/d/f", "/e/g");
      expect([machine.names("/d"), machine.names("/e")]).toEqual([[], ["g"]]);

      await disk.syncDirectory("/e");
      await disk.syncDirectory("/d");
      machine.losePower();
      expect(machine.names("/d")).toEqual([]);
      expect(await textOf(machine, "/e/g")).toBe("synced");
    }));

  test("a caller may overwrite its Buffer between a write and the sync", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const machine = await withFile(runtime);
      const file = await machine.mount().open("/d/f", "existing");
      const written = bytes("copied");
      await file.write(written, 0);
      written.fill(0);
      await file.sync();
      expect(Buffer.from(machine.peek("/d/f", "durable")).toString()).toBe("copied");
    }));

  test("a dead process's operations neither end nor do anything, and its lock is gone", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const machine = await withFile(runtime);
      const disk = machine.mount();
      await disk.lock("/d");
      const file = await disk.open("/d/f", "existing");
      machine.killProcess();
      let ended = false;
      for (const late of [file.write(bytes("late"), 0), file.sync(), disk.remove("/d/f"), disk.list("/d")]) {
        void late.finally(() => (ended = true));
      }
      await runtime.clock.sleep(1000);
      expect(ended).toBe(false);
      expect(await textOf(machine, "/d/f")).toBe("synced");
      await machine.mount().lock("/d");
    }));

  test("after a failed sync the data is readable, but no later sync makes it durable", async () => {
    let lost = 0;
    for (const seed of seedsOf(40)) {
      await simulate({ seed }, async (runtime) => {
        const machine = await withFile(runtime);
        const file = await machine.mount().open("/d/f", "existing");
        await file.write(bytes("SYNCED"), 0);
        machine.faults.syncErrorRate = 1;
        await expect(file.sync()).rejects.toMatchObject({ code: "EIO" });
        machine.faults.syncErrorRate = 0;
        await file.sync();
        expect(await textOf(machine, "/d/f")).toBe("SYNCED");
        machine.losePower();
        if ((await textOf(machine, "/d/f")) === "synced") lost++;
      });
    }
    expect(lost).toBeGreaterThan(8);
    expect(lost).toBeLessThan(32);
  });

  test("operations take time; a full disk takes what fits, then says ENOSPC", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const machine = new SimDisk(runtime, { latencyMs: [5, 5] });
      const disk = machine.mount();
      await disk.makeDirectory("/d");
      const file = await disk.open("/d/f", "create");
      expect(runtime.clock.now()).toBe(10);
      machine.faults.capacityBytes = 10;
      expect(await file.write(bytes("x".repeat(15)), 0)).toBe(10);
      await expect(file.write(bytes("y"), 10)).rejects.toMatchObject({ code: "ENOSPC" });
      expect(await file.write(bytes("y"), 9)).toBe(1);
    }));

  test("files and directories go missing for good, whatever was synced", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const machine = await withFile(runtime);
      const disk = machine.mount();
      await disk.open("/d/g", "create");
      machine.killProcess();
      machine.lose("/d/f");
      expect(machine.names("/d")).toEqual(["g"]);
      machine.losePower();
      expect(machine.names("/d")).toEqual(["g"]);
      machine.lose("/d");
      await expect(machine.mount().list("/d")).rejects.toThrow("ENOENT");
    }));

  test("operations share the bandwidth, and a synced write is durable when it ends", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const machine = new SimDisk(runtime, { bytesPerMs: 100, writesSynced: true });
      const disk = machine.mount();
      await disk.makeDirectory("/d");
      const file = await disk.open("/d/f", "create");
      await disk.syncDirectory("/d");
      await Promise.all([file.write(bytes("x".repeat(1000)), 0), file.write(bytes("y".repeat(1000)), 1000)]);
      expect(runtime.clock.now()).toBeCloseTo(20);
      await file.writeSynced?.(bytes("z".repeat(1000)), 2000);
      expect(runtime.clock.now()).toBeCloseTo(30);
      machine.losePower();
      // There may be zeros behind it.
      const text = await textOf(machine, "/d/f");
      expect(text).toMatch(/^x{1000}y{1000}z{1000}\0*$/);
      expect(runtime.clock.now()).toBeCloseTo(30 + text.length / 100);
    }));

  test(
    "synced data survives; unsynced data survives whole, in part, as zeros or not at all, at the stated rates",
    { tags: "slow" },
    async () => {
      const counts = { dropped: 0, whole: 0, torn: 0, zeros: 0 };
      for (const seed of seedsOf(1000)) {
        await simulate({ seed }, async (runtime) => {
          const machine = await withFile(runtime);
          const file = await machine.mount().open("/d/f", "existing");
          await file.write(bytes("x".repeat(1000)), 6);
          expect(await textOf(machine, "/d/f")).toHaveLength(1006);
          machine.losePower();
          const text = await textOf(machine, "/d/f");
          expect(text.slice(0, 6)).toBe("synced");
          const rest = text.slice(6);
          if (rest === "") {
            counts.dropped++;
          } else if (rest === "x".repeat(1000)) {
            counts.whole++;
          } else if (rest === "\0".repeat(1000)) {
            counts.zeros++;
          } else if (/^x+$/.test(rest)) {
            counts.torn++;
          }
        });
      }
      expect(counts.dropped / 1000).toBeCloseTo(0.3, 1);
      expect(counts.whole / 1000).toBeCloseTo(0.3, 1);
      expect(counts.torn / 1000).toBeCloseTo(0.25, 1);
      expect(counts.zeros / 1000).toBeCloseTo(0.15, 1);
    },
  );
});
