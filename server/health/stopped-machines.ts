// Tells a program's state machine that has stopped from other failures. Its node is up and serves its other groups, so
// the remedy is to fix the program, and not to bring back a node.

import { UPGRADE_ADVICE } from "../../service/internal.js";
import { USERS_GROUP } from "../config/settings.js";
import type { NodeStatus, Sample } from "../protocol/status.js";

/** A status has no error code, but in every release the message of a StateMachineError begins like this. */
const MACHINE_FAILURE = "the state machine failed to ";

/** Returns the groups of a node whose custom state machine or callback has stopped. */
export function stoppedMachinesOf(status: NodeStatus | null): string[] {
  return Object.entries(status?.groups ?? {}).flatMap(([name, { kind, failure }]) =>
    kind === "custom" && name !== USERS_GROUP && failure?.startsWith(MACHINE_FAILURE) ? name : [],
  );
}

/** Returns whether a group has stopped because its log needs newer code. That failure names its own remedy. */
export function needsUpgrade(status: NodeStatus | null, group: string): boolean {
  return status?.groups[group]?.failure?.endsWith(UPGRADE_ADVICE) === true;
}

/** Returns the nodes on which the state machine of `group` has stopped. */
export function nodesStoppedIn(group: string, samples: readonly Sample[]): number[] {
  return samples.flatMap(({ id, status }) => (stoppedMachinesOf(status).includes(group) ? id : []));
}

/** Returns a copy of a node's status that lacks these groups. */
export function withoutGroups(status: NodeStatus, names: readonly string[]): NodeStatus {
  const kept = Object.entries(status.groups).filter(([name]) => !names.includes(name));
  return { ...status, groups: Object.fromEntries(kept) };
}
