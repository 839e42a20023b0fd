// Pure functions that turn the shard map into what an operator sees of a change: its moves, and its progress.
//
// A shard's owner is the group that the map assigns it to.

import { targetOf, type GroupSample, type ShardConfig, type ShardMapState } from "../../../shards/internal.js";
import type { BackupHeader } from "../../backup/format.js";

/** One shard's way to another group. `from` is null if the shard is being created. */
export interface ShardMove {
  readonly shard: number;
  readonly from: string | null;
  readonly to: string;
}

/** A move with the size of its shard. The size is null if the shard's owner has not replied. */
export interface PlannedMove extends ShardMove {
  readonly keys: number | null;
  readonly bytes: number | null;
}

/** The configuration after a change, and the moves that lead there, including those that earlier changes have left. */
export interface ShardPlan {
  readonly config: ShardConfig;
  readonly moves: readonly PlannedMove[];
  /** Set if the change gives up a lost group. */
  readonly abandoned?: AbandonReport;
}

/** A shard whose only copy was in a lost group. Its size is that in the backup, or null if the shard begins empty. */
export interface LostShard {
  readonly shard: number;
  readonly to: string;
  readonly keys: number | null;
  readonly bytes: number | null;
}

export interface AbandonReport {
  readonly lost: readonly LostShard[];
  /** The first revision of the lost shards, and the version of each of their keys. */
  readonly revision: number;
  /** The addresses of the group's nodes that still run. Switch them off. */
  readonly running: readonly string[];
  /** When and how the backup was taken, or null if there is none. */
  readonly backup: BackupHeader | null;
}

export interface ShardProgress {
  /** The number of planned moves that have finished, and of all planned moves. */
  readonly done: number;
  readonly total: number;
  /** The moves that have begun. Their shards are paused. */
  readonly moving: readonly ShardMove[];
  /** The reasons why moves make no progress. The mover keeps retrying them. */
  readonly problems: readonly string[];
}

export function planOf({ placements }: ShardMapState, config: ShardConfig, samples: readonly GroupSample[]): ShardPlan {
  const reports = new Map(samples.map(({ group, report }) => [group.name, report]));
  const moves = placements.flatMap(({ shard, owner, to: begun }): PlannedMove[] => {
    const from = owner?.name ?? null;
    const to = config.shards[shard] ?? null;
    if (to === null || (to === from && begun === null)) return [];
    const size = from === null ? { keys: 0, bytes: 0 } : reports.get(from)?.shards.find((each) => each.shard === shard);
    // A move that has begun cannot be cancelled, so a shard that should stay has to come back from its target.
    const source = to === from ? (begun?.name ?? from) : from;
    return [{ shard, from: source, to, keys: size?.keys ?? null, bytes: size?.bytes ?? null }];
  });
  return { config, moves };
}

export function progressOf(state: ShardMapState, { moves }: ShardPlan): ShardProgress {
  const pending = state.placements.filter((placement) => targetOf(state, placement) !== null);
  const pendingShards = new Set(pending.map(({ shard }) => shard));
  const problems = new Set(pending.flatMap(({ problem }) => problem ?? []));
  if (state.isPaused && pending.length > 0) problems.add("a backup is running; no move begins until it has finished");
  return {
    done: moves.filter(({ shard }) => !pendingShards.has(shard)).length,
    total: moves.length,
    moving: pending.flatMap(({ shard, owner, to }) => (to ? { shard, from: owner?.name ?? null, to: to.name } : [])),
    problems: [...problems],
  };
}
