// Asks some of a sharded store's groups for their reports on their shards.

import type { CallOptions } from "../../../runtime/index.js";
import type { GroupSample, ShardController, ShardGroup, ShardMapState } from "../../../shards/internal.js";

/** Returns a sample of each of `groups`: its report, or the reason why it gave none. */
export function sampleGroups(
  controller: ShardController,
  state: ShardMapState,
  groups: readonly ShardGroup[],
  call: CallOptions,
): Promise<GroupSample[]> {
  // `reports` asks every group of the map that it is given, so give it a copy that has only these groups.
  return controller.reports({ ...state, config: { ...state.config, groups }, placements: [] }, call);
}
