// The writes to the shard map during an abandon, which gives a permanently lost group's shards to other groups. Each
// write is a compare-and-swap on the keys that it was based on.

import type { Clerk, TxnOp } from "../../kvraft/internal.js";
import type { CallOptions } from "../../runtime/index.js";
import { withoutIdentity, type ShardGroup } from "../config.js";
import { ABANDONED, CONFIG_KEY, groupsOf, LEFTOVERS, PLACEMENTS, PROBLEMS, put, unchanged, writeIf } from "../map.js";
import type { Abandonment, Placement, ShardMapState } from "../map.js";
import type { Fate } from "./plan.js";

/**
 * Returns the key of a group's record. It includes the cluster's identity, because a name may be abandoned again after
 * another cluster has joined under it.
 */
export const keyOf = ({ name, clusterIdentity = "" }: ShardGroup): string => `${ABANDONED}${name}/${clusterIdentity}`;

export class Records {
  readonly #map: Clerk;

  constructor(map: Clerk) {
    this.#map = map;
  }

  /**
   * Fences the lost group, which cannot be undone. Each lost shard gets an epoch that its owner never had, so no mover
   * can move it, and no client that reads the map can use it, even if the group returns. Returns false if `state` is
   * out of date.
   */
  fence(
    state: ShardMapState,
    group: ShardGroup,
    epoch: number,
    fates: readonly Fate[],
    options: CallOptions,
  ): Promise<boolean> {
    const record: Abandonment = { group, epoch, unchecked: [...new Set([group.name, ...groupsOf(state).keys()])] };
    const ops = fates.flatMap(({ kind, placement: { shard, owner, epoch: old, to } }): TxnOp[] => {
      const key = PLACEMENTS + shard;
      if (kind === "refill") return [put(key, { owner: withoutIdentity(group), epoch, to: null })];
      if (kind !== "cancel") return [];
      // Even a published move can be taken back: clients learn of the new owner only when the move has ended.
      const ends = { owner: withoutIdentity(owner as ShardGroup), to: withoutIdentity(to as ShardGroup) };
      const cancelled = { to: group.name, reason: `group ${group.name} was abandoned` };
      return [put(key, { ...ends, epoch: old, phase: "cancelled", cancelled })];
    });
    const keys = [CONFIG_KEY, keyOf(group), ...fates.map(({ placement }) => PLACEMENTS + placement.shard)];
    const conditions = keys.map((key) => unchanged(key, state));
    return writeIf(this.#map, conditions, [put(keyOf(group), record), ...ops], options);
  }

  /**
   * Points the clients to a shard's new copy. Returns false if the placement has changed, or another command has taken
   * over.
   */
  place(
    state: ShardMapState,
    lost: ShardGroup,
    { shard, owner: old, epoch: oldEpoch }: Placement,
    { owner, epoch }: { readonly owner: ShardGroup; readonly epoch: number },
    options: CallOptions,
  ): Promise<boolean> {
    const key = PLACEMENTS + shard;
    const ops: TxnOp[] = [put(key, { owner: withoutIdentity(owner), epoch, to: null }), ["delete", PROBLEMS + shard]];
    if (old !== null && old.name !== lost.name) {
      ops.push(put(`${LEFTOVERS}${shard}/${oldEpoch}`, { shard, epoch: oldEpoch, group: withoutIdentity(old) }));
    }
    return writeIf(this.#map, [unchanged(key, state), unchanged(keyOf(lost), state)], ops, options);
  }

  /** Notes that these groups serve no stale copy. The record is deleted once no group is left to check. */
  async check(
    state: ShardMapState,
    record: Abandonment,
    names: readonly string[],
    options: CallOptions,
  ): Promise<void> {
    const key = keyOf(record.group);
    const unchecked = record.unchecked.filter((name) => !names.includes(name));
    const op: TxnOp = unchecked.length === 0 ? ["delete", key] : put(key, { ...record, unchecked });
    await writeIf(this.#map, [unchanged(key, state), [key, "version", ">", 0]], [op], options);
  }
}
