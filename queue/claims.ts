// Reads the claims, and their tasks. A claim is written once, and so goes on listing
// the tasks that have ended.

import type { ListOptions, Value } from "../kvraft/internal.js";
import type { CallOptions } from "../runtime/index.js";
import type { QueueContext } from "./context.js";
import { LANES, stateOf, type StoredTask } from "./layout.js";

/** A worker leaves these *notes* among its claims, in the same form, for its takeover (takeover.ts). */
export const ALONE = ".alone";
export const CLOSING = ".closing";

export const isNote = (key: string): boolean => key.endsWith(ALONE) || key.endsWith(CLOSING);

/** The tasks that a worker was given at once. */
export interface Claim {
  readonly key: string;
  readonly worker: string;
  /** The keys of the tasks that have not ended. */
  readonly tasks: Set<string>;
}

/** Reads the claims with this prefix, which is that of all claims or of one worker's. */
export async function readClaims(context: QueueContext, prefix: string, options: CallOptions): Promise<Claim[]> {
  const { kv, keys } = context;
  const { entries } = await kv.list(prefix, options);
  const listed = entries.map(({ key, value }) => ({ key, tasks: keys.decodeClaim(value) }));

  const allTasks = listed.flatMap(({ tasks }) => tasks);
  const found = await listTasks(context, allTasks, { ...options, keysOnly: true });
  return listed.map(({ key, tasks }) => ({
    key,
    worker: key.slice(keys.claims.length, key.lastIndexOf("/")),
    tasks: new Set(tasks.filter((task) => found.has(task))),
  }));
}

/** Reads those of a claim's tasks that have not ended. */
export async function readTasks(context: QueueContext, claimed: string[], call: CallOptions): Promise<StoredTask[]> {
  const { keys } = context;
  const found = await listTasks(context, claimed, call);
  return claimed
    .filter((key) => found.has(key))
    .map((key) => {
      const lane = keys.laneOf(key);
      return { key, lane, state: stateOf(keys.lane(lane), key), json: String(found.get(key)) };
    });
}

/**
 * Lists each lane from the first of these tasks to the last, and returns the values by key. Tasks are handed out in
 * order, so few others lie between them.
 */
async function listTasks(
  { kv, keys }: QueueContext,
  tasks: string[],
  options: ListOptions,
): Promise<Map<string, Value>> {
  const found = new Map<string, Value>();
  for (const lane of LANES) {
    const sorted = tasks.filter((key) => keys.laneOf(key) === lane).sort();
    if (sorted.length === 0) continue;
    const { entries } = await kv.list(keys.lane(lane), { ...options, from: sorted[0], before: `${sorted.at(-1)}\0` });
    for (const { key, value } of entries) found.set(key, value);
  }
  return found;
}
