// Searches the configurations of a sharded store, which are its numbered assignments of shards to groups.
// `shards.leave` uses this to tell a group that has already left from a mistyped name.

import type { CallOptions } from "../../../runtime/index.js";
import type { ShardConfig, ShardController } from "../../../shards/internal.js";

export const hasGroup = ({ groups }: ShardConfig, name: string): boolean => groups.some((group) => group.name === name);

/** Returns the number of the last configuration that has a group, or 0 if it has never joined. */
export async function lastConfigWith(
  controller: ShardController,
  name: string,
  newest: ShardConfig,
  call: CallOptions,
): Promise<number> {
  if (hasGroup(newest, name)) return newest.number;
  for (let each = newest.number - 1; each > 0; each--) {
    if (hasGroup(await controller.query(each, call), name)) return each;
  }
  return 0;
}
