// @module-tag slow

import { describe, expect, test } from "vitest";

import { cases, FIXED_SEED, SEED } from "../harness/runner/depth.js";
import { vitestCommand } from "../harness/runner/replay-command.js";
import { type BootsOptions, type Marks, noMarks, runBoots } from "./boots.js";
import {
  ackBeforeSync,
  appendAfterTornTail,
  failedSyncRetried,
  noChecksum,
  noDirectorySync,
  noRewriteOfWhatWasRead,
  noSyncOfWhatWasRead,
  renameBeforeSync,
  tailOverwritten,
  writesAndSyncsAtOnce,
} from "./bugs.js";

/** Runs seeds until `boots` boots have completed. A failure names its seed. */
async function survive(boots: number, options: BootsOptions, firstSeed = SEED): Promise<Marks> {
  const marks = noMarks();
  for (let seed = firstSeed; marks.boots < boots; seed++) {
    try {
      await runBoots(seed, options, marks);
    } catch (error) {
      const { currentTestName = "" } = expect.getState();
      const command = vitestCommand(
        { TEST_SEED: String(seed) },
        "storage/power-loss",
        currentTestName.split(" > ").at(-1),
      );
      if (error instanceof Error) error.message += `\n(seed ${seed}; replay with ${command})`;
      throw error;
    }
  }
  console.log(
    Object.entries(marks)
      .map(([name, count]) => `${name} ${count}`)
      .join(", "),
  );
  return marks;
}

/**
 * Returns the error and the number (from 1) of the first seed that exposes the bug, or null if none of `budget` does.
 */
async function catchBug(budget: number, options: BootsOptions): Promise<{ run: number; error: Error } | null> {
  for (let run = 1; run <= budget; run++) {
    try {
      await runBoots(run, options);
    } catch (error) {
      return { run, error: error as Error };
    }
  }
  return null;
}

describe("power loss", () => {
  test("thousands of boots lose nothing that was acknowledged and recover nothing that was not written", async () => {
    await survive(cases(8000), { shape: "mixed" });
  });

  test("the boots of the fixed seeds reach each kind of damage", async () => {
    const marks = await survive(cases(8000), { shape: "mixed" }, FIXED_SEED);
    for (const name of ["cutTails", "lostSnapshots", "removedFiles", "severalSegments", "droppedSegments"] as const) {
      expect(marks[name], name).toBeGreaterThan(cases(100));
    }
  });

  test("boots with records of one size", async () => {
    await survive(cases(5000), { shape: "fixed" });
  });

  test("boots on a disk that writes and syncs in one operation", async () => {
    await survive(cases(3000), { shape: "mixed", wrap: writesAndSyncsAtOnce });
  });

  test("boots on a disk whose syncs fail", async () => {
    await survive(cases(2000), { shape: "mixed", syncErrorRate: 0.05 });
  });
});

const BUGS: readonly (readonly [name: string, budget: number, options: BootsOptions])[] = [
  ["acknowledged before the sync", 100, { shape: "mixed", wrap: ackBeforeSync }],
  ["no sync of the directory", 100, { shape: "mixed", wrap: noDirectorySync }],
  ["append after the torn tail", 300, { shape: "mixed", wrap: appendAfterTornTail }],
  ["rename before the sync", 300, { shape: "mixed", wrap: renameBeforeSync }],
  ["no checksum", 300, { shape: "mixed", check: noChecksum }],
  ["tail overwritten, not cut off", 2000, { shape: "fixed", wrap: tailOverwritten }],
  ["failed sync tried again", 300, { shape: "mixed", wrap: failedSyncRetried, syncErrorRate: 0.05 }],
  ["no sync of what was recovered", 2000, { shape: "mixed", wrap: noSyncOfWhatWasRead }],
  [
    "no second write of what was recovered",
    2000,
    { shape: "mixed", wrap: noRewriteOfWhatWasRead, syncErrorRate: 0.05 },
  ],
];

describe("injected bugs are caught", () => {
  test("reports nothing when no bug is injected", async () => {
    expect(await catchBug(cases(500), { shape: "mixed", syncErrorRate: 0.02 })).toBeNull();
  });

  test.each(BUGS)("%s, within %i runs", async (name, budget, options) => {
    const caught = await catchBug(budget, options);
    console.log(`${name}: run ${caught?.run} of ${budget}: ${caught?.error.message.split("\n")[0]?.slice(0, 100)}`);
    expect(caught).not.toBeNull();
  });
});
