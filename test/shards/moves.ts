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
