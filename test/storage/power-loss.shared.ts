import { describe, expect, test } from "vitest";

import type { Size } from "../harness/runner/size.js";
import { noMarks, runBoots, type BootsOptions, type Marks } from "./boots.js";
import { writesAndSyncsAtOnce } from "./bugs.js";

/** Runs seeds until `boots` boots have completed. STORAGE_SEED replays one. A failure names its seed. */
async function survive(boots: number, firstSeed: number, options: BootsOptions): Promise<Marks> {
  const marks = noMarks();
  const only = process.env["STORAGE_SEED"];
  for (let seed = only === undefined ? firstSeed : Number(only); marks.boots < boots; seed++) {
    try {
      await runBoots(seed, options, marks);
    } catch (error) {
      const { currentTestName = "" } = expect.getState();
      const command = `STORAGE_SEED=${seed} npx vitest run test/storage/power-loss.soak.test.ts -t "${currentTestName.split(" > ").at(-1)}"`;
      if (error instanceof Error) error.message += `\n(seed ${seed}; replay with ${command})`;
      throw error;
    }
    if (only !== undefined) break;
  }
  console.log(
    Object.entries(marks)
      .map(([name, count]) => `${name} ${count}`)
      .join(", "),
  );
  return marks;
}

/** Returns the error and the number (from 1) of the first seed that exposes the bug, or null if none of `budget` does. */
export async function catchBug(budget: number, options: BootsOptions): Promise<{ run: number; error: Error } | null> {
  for (let run = 1; run <= budget; run++) {
    try {
      await runBoots(run, options);
    } catch (error) {
      return { run, error: error as Error };
    }
  }
  return null;
}

export function sizedTests(size: Size): void {
  describe("power loss", () => {
    test("thousands of boots lose nothing that was acknowledged and recover nothing that was not written", async () => {
      const marks = await survive(size.count(8000), size.firstSeed, { shape: "mixed" });
      for (const name of ["cutTails", "lostSnapshots", "removedFiles", "severalSegments", "droppedSegments"] as const) {
        expect(marks[name], name).toBeGreaterThan(process.env["STORAGE_SEED"] === undefined ? size.count(100) : -1);
      }
    });

    test("boots with records of one size", async () => {
      await survive(size.count(5000), 1_000_000 + size.firstSeed - 1, { shape: "fixed" });
    });

    test("boots on a disk that writes and syncs in one operation", async () => {
      await survive(size.count(3000), 3_000_000 + size.firstSeed - 1, { shape: "mixed", wrap: writesAndSyncsAtOnce });
    });

    test("boots on a disk whose syncs fail", async () => {
      await survive(size.count(2000), 2_000_000 + size.firstSeed - 1, { shape: "mixed", syncErrorRate: 0.05 });
    });
  });

  describe("injected bugs are caught", () => {
    test("reports nothing when no bug is injected", async () => {
      expect(await catchBug(size.count(500), { shape: "mixed", syncErrorRate: 0.02 })).toBeNull();
    });
  });
}
