// @module-tag slow
// Without a disk, a store needs up to six times its state, so it is full at an eighth of the memory.

import { expect, test } from "vitest";

import { realRuntime } from "../../../runtime/index.js";
import { openStore } from "../../../server/index.js";
import { scratch } from "../../harness/process/nodes.js";
import { withNodes } from "../../harness/sim/node-story.js";

const MIB = 1 << 20;
const VALUE = "x".repeat(100_000);

/** Returns how many of eight values of 0.1 MB fit. A memory of 8 MiB holds 0.5 MiB without a disk. */
async function fill(kv): Promise<number> {
  for (let count = 0; count < 8; count++) {
    const error = await kv.put(`k${count}`, VALUE).catch((caught) => caught);
    if (error === undefined) continue;
    expect(error.code).toBe("STORE_FULL");
    return count;
  }
  return 8;
}

test.each([
  { memoryMib: 8, options: () => ({}), fit: 5 },
  { memoryMib: 4096, options: () => ({ maxMemoryBytes: "8MiB" }), fit: 5 },
  { memoryMib: 4096, options: () => ({}), fit: 8 },
  { memoryMib: 8, options: () => ({ maxStateBytes: MIB }), fit: 8 },
  { memoryMib: 8, options: () => ({ dataDir: scratch() }), fit: 8 },
])("a store with $memoryMib MiB takes $fit values (%#)", async ({ memoryMib, options, fit }) => {
  const runtime = { ...realRuntime(), heapBytes: 64 * MIB, memoryBytes: memoryMib * MIB };
  await using kv = await openStore({ runtime, ...options() });
  expect(await fill(kv)).toBe(fit);
});

test("a node without a disk has the same limit", () =>
  withNodes(async (cluster) => expect(await fill((await cluster.start(1)).clerk)).toBe(5), {
    nodes: 1,
    settings: { enableDataPersistence: false, maxMemoryBytes: 8 * MIB },
  }));
