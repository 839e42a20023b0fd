import { expect, test } from "vitest";

import { realRuntime } from "../../../runtime/index.js";
import { openStore } from "../../../server/index.js";
import { scratch } from "../../harness/process/nodes.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { LogBook } from "../../transport/world.js";

const MIB = 1 << 20;
const VALUE = "x".repeat(100_000);
const aboutLimit = (lines: string[]) => lines.filter((line) => line.includes("maxStateBytes"));

/** Returns the warnings after each of two batches of 0.4 MB. A memory of 8 MiB holds 0.5 MiB without a disk. */
async function warningsOf(memoryBytes: number, options = {}): Promise<string[][]> {
  const warnings: string[] = [];
  const runtime = { ...realRuntime(), heapBytes: 64 * MIB, memoryBytes, warn: (text) => void warnings.push(text) };
  await using kv = await openStore({ runtime, ...options });
  const after: string[][] = [];
  for (const batch of ["a", "b"]) {
    for (let i = 0; i < 4; i++) await kv.put(batch + i, VALUE);
    after.push(aboutLimit(warnings));
  }
  return after;
}

test.each([
  { memoryBytes: 8 * MIB, options: {} },
  { memoryBytes: 4096 * MIB, options: { maxMemoryBytes: "8MiB" } },
  { memoryBytes: 8 * MIB, options: { maxStateBytes: MIB } },
])("a store in memory warns once when it passes an eighth of a small memory: %j", async ({ memoryBytes, options }) => {
  const warning = expect.stringMatching(/has passed 0.5 MiB, .* its 8 MiB of memory. Set maxStateBytes to 524288 /);
  expect(await warningsOf(memoryBytes, options)).toEqual([[], [warning]]);
});

test("a store does not warn if it has enough memory, or a disk", async () => {
  expect(await warningsOf(4096 * MIB)).toEqual([[], []]);
  expect(await warningsOf(8 * MIB, { dataDir: scratch() })).toEqual([[], []]);
});

test("a node without a disk logs that warning", () => {
  const logger = new LogBook();
  const settings = { logger, enableDataPersistence: false, maxMemoryBytes: 8 * MIB };
  return withNodes(
    async (cluster) => {
      const { clerk } = await cluster.start(1);
      for (let i = 0; i < 8; i++) await clerk.put(`k${i}`, VALUE);
      await cluster.runtime.clock.sleep(5000);
      expect(aboutLimit(logger.lines)).toEqual([expect.stringContaining("a store in memory has passed 0.5 MiB")]);
    },
    { nodes: 1, settings },
  );
});
