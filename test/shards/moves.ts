import { onTestFinished, vi } from "vitest";

import { ShardMap } from "../../shards/map.js";
import type { ShardScene } from "../harness/sim/shard-story.js";

/** Small log entries make a shard travel in many parts. */
export const inParts = () => ({ config: { maxEntryBytes: 1000 } });

export function latch() {
  let resolve;
  const promise = new Promise<void>((given) => (resolve = given));
  return { promise, resolve };
}

export async function fill(scene: ShardScene, keys = 12) {
  const clerk = scene.clerk();
  for (let i = 0; i < keys; i++) await clerk.put(`acme/${i}`, `${i}`.padEnd(100));
  return { clerk, entries: (await clerk.list("acme/")).entries };
}

/**
 * For the rest of the test, each mover finds its moves recorded as a cluster below version 3 did: as freezing first.
 */
export function recordMovesAsFreezeFirst(): void {
  const { begin } = ShardMap.prototype;
  const spy = vi.spyOn(ShardMap.prototype, "begin").mockImplementation(async function (this: ShardMap, ...args) {
    const [state, placement, to, options, isLive] = args;
    const isRecorded = await begin.call(this, state, placement, to, options, /* isLive: */ false);
    // A mover that has lost the race to record a move reads the map again.
    return isRecorded && !isLive;
  });
  onTestFinished(() => spy.mockRestore());
}
