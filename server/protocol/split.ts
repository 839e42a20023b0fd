// Describes a split: nodes from before a restore run beside the restored ones. The two sides refuse each other, but
// each may have a leader and take writes. That happens if a survivor is restored, and the lost majority boots again
// while it cannot reach the restored nodes (../node/joining/succession.ts).
//
// Clients (../client/split-warning.ts) and nodes (../node/peers/split-watch.ts) each notice a split by themselves,
// because either may be the only one that reaches both sides.

import { floorOf } from "./instance.js";

/** A running node, and the instance of the cluster that it belongs to (instance.ts). */
export interface Sighting {
  readonly address: string;
  readonly instanceId: string | null;
}

export const SPLIT_ADVICE =
  'delete nothing; stop the programs that write, export both sides, and keep one, as "Old nodes have returned" in docs/operate/recovery.md says';

/** Names both sides. The latest restore is one side, and all earlier instances are the other. */
export function describeSplit(sightings: readonly Sighting[]): string {
  const latest = Math.max(...sightings.map(({ instanceId }) => floorOf(instanceId)));
  const restored = sightings.filter(({ instanceId }) => floorOf(instanceId) === latest);
  const old = sightings.filter((sighting) => !restored.includes(sighting));
  const sides = `restored nodes run at ${addressesOf(restored)}, and nodes from before that restore at ${addressesOf(old)}`;
  return `the cluster is split by a restore: ${sides}; both sides may have writes that the other lacks, and may grant the same lock`;
}

function addressesOf(sightings: readonly Sighting[]): string {
  return [...new Set(sightings.map(({ address }) => address))].sort().join(",");
}
