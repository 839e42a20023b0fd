import { describe, expect, test } from "vitest";

import { simulate } from "../../sim/index.js";
import { bytes, textOf, withFile } from "./sim-disk.shared.js";

describe("the simulated disk", () => {
  test("synced data survives; unsynced data survives whole, in part, as zeros or not at all, at the stated rates", async () => {
    const counts = { dropped: 0, whole: 0, torn: 0, zeros: 0 };
    for (let seed = 1; seed <= 1000; seed++) {
      await simulate({ seed }, async (runtime) => {
        const machine = await withFile(runtime);
        const file = await machine.mount().open("/d/f", "existing");
        await file.write(bytes("x".repeat(1000)), 6);
        expect(await textOf(machine, "/d/f")).toHaveLength(1006);
        machine.losePower();
        const text = await textOf(machine, "/d/f");
        expect(text.slice(0, 6)).toBe("synced");
        const rest = text.slice(6);
        if (rest === "") counts.dropped++;
        else if (rest === "x".repeat(1000)) counts.whole++;
        else if (rest === "\0".repeat(1000)) counts.zeros++;
        else if (/^x+$/.test(rest)) counts.torn++;
      });
    }
    expect(counts.dropped / 1000).toBeCloseTo(0.3, 1);
    expect(counts.whole / 1000).toBeCloseTo(0.3, 1);
    expect(counts.torn / 1000).toBeCloseTo(0.25, 1);
    expect(counts.zeros / 1000).toBeCloseTo(0.15, 1);
  });
});
