// Describes lone founders: nodes that began a cluster alone, and whose settings still name no other node.
//
// A node whose `nodes` lists only itself begins a cluster whenever its disk is empty, because it has no peer to ask.
// Once its cluster has grown, a lost disk would thus give new clients a second, empty cluster. The node cannot detect
// that in time, so a cluster does not grow around such a node (../node/membership/plan-change.ts). If its settings
// are cut back later, the operator is warned. The dashboard shares this module, so it must not use Node.js APIs.

import type { Member } from "../../consensus/index.js";
import { shell } from "../../runtime/index.js";
import type { NodeStatus, Sample } from "../protocol/status.js";

type Addressed = Pick<Member, "id" | "address">;

const IF_TWO = "two nodes stop serving while one restarts, so add a third first, or accept that and ";

/** Whether the node would begin a new cluster on an empty disk, although its cluster has other members. */
export function isLoneFounder({ foundsAlone, peers }: NodeStatus): boolean {
  return foundsAlone && peers.length > 0;
}

/**
 * Returns a warning with the cure for each lone founder. `members` are those of a planned change; by default each
 * node's own.
 */
export function loneFounderWarnings(samples: readonly Sample[], members?: readonly Addressed[]): string[] {
  return samples.flatMap(({ id, status }) => {
    if (status?.foundsAlone !== true) return [];
    const all = members ?? [{ id, address: status.advertised }, ...status.peers];
    if (all.length < 2 || !all.some((member) => member.id === id)) return [];
    return `${loneFounderRisk(id)}; ${all.length === 2 ? IF_TWO : ""}${loneFounderCure(all)}`;
  });
}

export function loneFounderRisk(id: number): string {
  return `node ${id} would begin a new cluster if it lost its disk, because its nodes setting lists no other node`;
}

export function loneFounderCure(members: readonly Addressed[]): string {
  const nodes = members.map(({ id, address }) => `${id}=${address}`).join(",");
  return `restart it with ${shell`--join --nodes ${nodes}`}`;
}
