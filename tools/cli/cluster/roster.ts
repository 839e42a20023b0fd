// The roster: the list of members of a cluster that `kvraft cluster` runs, once nodes have been added or removed. The
// command keeps it in members.json, because the next run must know which nodes to start before any node can be asked.

import { existsSync } from "node:fs";
import { join } from "node:path";

import * as retrying from "../../../runtime/retrying-fs.js";
import { nodeOf } from "../../../server/config/address-text.js";
import { ConfigError } from "../../../server/config/error.js";
import type { EngineName, NodeAddress } from "../../../server/config/settings.js";
import { FILE as IDENTITY_FILE } from "../../../server/node/identity/identity-file.js";
import { committedViews, desiredOf } from "../../../server/health/group-views.js";
import type { Sample } from "../../../server/protocol/status.js";

export const ROSTER_FILE = "members.json";

export interface Roster {
  readonly engine: EngineName;
  /**
   * The members that the operator has asked for, followed by those that one of the cluster's consensus groups has yet
   * to remove. An id can appear twice while it is replaced.
   */
  readonly members: readonly { readonly id: number; readonly address: string; readonly incarnation: string }[];
}

/** Returns the roster that these statuses show, or null if the members have never changed. */
export function rosterOf(samples: readonly Sample[], engine: EngineName): Roster | null {
  const desired = desiredOf(samples);
  if (desired === null) return null;
  const all = [desired, ...committedViews(samples)].flatMap(({ members }) => members);
  // A group that has not begun the first change has no addresses yet.
  const addressOf = (id: number): string => samples.find((sample) => sample.id === id)?.address ?? "";
  const members = new Map<string, Roster["members"][number]>();
  for (const { id, address: logged, incarnation } of all) {
    const address = logged || addressOf(id);
    if (address !== "" && !members.has(`${id}=${address}`)) {
      members.set(`${id}=${address}`, { id, address, incarnation });
    }
  }
  return { engine, members: [...members.values()] };
}

/** Returns one address for each id, sorted by id. */
export function addressesIn({ members }: Roster): NodeAddress[] {
  const firsts = members.filter((member) => members.find(({ id }) => id === member.id) === member);
  return firsts.map((member) => nodeOf(member)).sort((a, b) => a.id - b.id);
}

/** Returns the roster of an earlier run, or null if there is none. @throws ConfigError */
export function readRoster(directory: string): Roster | null {
  const file = join(directory, ROSTER_FILE);
  if (!existsSync(file)) return null;
  try {
    const roster = JSON.parse(retrying.readFileSync(file).toString()) as Roster;
    addressesIn(roster);
    return roster;
  } catch (error) {
    throw new ConfigError("dataDir", `${file} is not a list of members (${(error as Error).message})`);
  }
}

/**
 * Whether `directory` holds this member's data, by its incarnation (the random id of a data directory). A directory
 * with the same node id may belong to a node that this member has replaced.
 */
export function holdsDataOf(directory: string, { id, incarnation }: Roster["members"][number]): boolean {
  try {
    const text = retrying.readFileSync(join(directory, `node-${id}`, IDENTITY_FILE)).toString();
    return (JSON.parse(text) as { incarnation?: string }).incarnation === incarnation;
  } catch {
    return false;
  }
}
