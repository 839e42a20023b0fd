// Pure functions that combine the shard map and two rounds of the groups' reports into the status of a sharded store.
//
// `shards.status` returns it. The rates of reads and writes come from the difference between the rounds. A shard's
// `owner` is the group that the map assigns it to.

import { lostGroupAdvice, isHalfAbandoned, targetOf } from "../../../shards/internal.js";
import type { GroupSample, Placement, ShardMapState, ShardReport } from "../../../shards/internal.js";

/** Sizes and rates. Each is null if the group has not replied, and the rates are also null if `sampleMs` is 0. */
export interface ShardFigures {
  readonly keys: number | null;
  readonly bytes: number | null;
  readonly writesPerSecond: number | null;
  readonly readsPerSecond: number | null;
}

export interface ShardStatus extends ShardFigures {
  readonly shard: number;
  readonly owner: string | null;
  /** A number that grows with each move of the shard. */
  readonly epoch: number;
  /** The group that is receiving the shard right now, or null if no move has begun. */
  readonly to: string | null;
  /** Like `to`, but also set while a move is due and has not begun. It is null if the shard is where it belongs. */
  readonly target: string | null;
  /** The reason why the shard's move makes no progress, or null. */
  readonly problem: string | null;
  /** Whether the shard takes at least 10 calls a second, and over four times the mean of the other shards. */
  readonly isHot: boolean;
}

export interface ShardGroupStatus extends ShardFigures {
  readonly name: string;
  readonly servers: readonly string[];
  /** The shards that the group owns. */
  readonly shards: readonly number[];
  /** Whether the group has left the newest configuration, but still owns or receives a shard. */
  readonly isLeaving: boolean;
  /** The reason why the group has not replied or cannot serve its shards, or null. */
  readonly error: string | null;
}

/** The status of a sharded store. */
export interface ShardsStatus {
  /** The number of the newest configuration. */
  readonly number: number;
  /** The number of the newest configuration that all shards have reached. */
  readonly current: number;
  /** Whether a backup keeps moves from beginning. */
  readonly isPaused: boolean;
  readonly groups: readonly ShardGroupStatus[];
  readonly shards: readonly ShardStatus[];
}

const HOT_FACTOR = 4;
const MIN_HOT_RATE = 10;

/** `later` has the reports that were requested `elapsedMs` after `first`, or is null if no rates are wanted. */
export function statusOf(
  state: ShardMapState,
  first: readonly GroupSample[],
  later: readonly GroupSample[] | null,
  elapsedMs: number,
): ShardsStatus {
  const figures = state.placements.map((placement) =>
    figuresOf(reportOn(placement, first), reportOn(placement, later ?? []), elapsedMs),
  );

  const loads = figures.map(({ writesPerSecond, readsPerSecond }) => (writesPerSecond ?? 0) + (readsPerSecond ?? 0));
  const total = sum(loads);
  const shards = state.placements.map((placement): ShardStatus => {
    const { shard, owner, epoch, to, problem } = placement;
    const load = loads[shard] as number;
    const otherShards = loads.length - 1;
    // This compares `load` with the mean of the other shards, but divides by nothing, because there may be none.
    const isAboveOthers = load * otherShards > HOT_FACTOR * (total - load);
    const target = targetOf(state, placement)?.name ?? null;
    return {
      shard,
      owner: owner?.name ?? null,
      epoch,
      to: to?.name ?? null,
      target,
      // A shard without a target has no move, and so no problem.
      problem: target === null ? null : problem,
      ...(figures[shard] as ShardFigures),
      isHot: load >= MIN_HOT_RATE && isAboveOthers,
    };
  });

  const groups = first.map(({ group: { name, servers }, report, error: requestError }): ShardGroupStatus => {
    const owned = shards.filter(({ owner }) => owner === name);
    // A group is in trouble if it has not replied, or if its reply lacks shards that it owns.
    const error = withAdvice(state, name, report === null ? requestError : describeMissingShards(owned, report.shards));
    // A group in trouble has no totals. Otherwise the sizes are known, and the rates only after a second round.
    const hasSizes = error === null;
    const hasRates = hasSizes && later !== null;
    const totalOf = (field: keyof ShardFigures): number => sum(owned.map((each) => each[field] ?? 0));
    return {
      name,
      servers,
      shards: owned.map(({ shard }) => shard),
      keys: hasSizes ? totalOf("keys") : null,
      bytes: hasSizes ? totalOf("bytes") : null,
      writesPerSecond: hasRates ? totalOf("writesPerSecond") : null,
      readsPerSecond: hasRates ? totalOf("readsPerSecond") : null,
      isLeaving: !state.config.groups.some((group) => group.name === name),
      error,
    };
  });

  return { number: state.config.number, current: state.current, isPaused: state.isPaused, groups, shards };
}

/** Returns what a shard's owner has reported about it in one round. */
function reportOn({ shard, owner, epoch }: Placement, samples: readonly GroupSample[]): ShardReport | undefined {
  const { report } = samples.find(({ group }) => group.name === owner?.name) ?? {};
  return report?.shards.find((each) => each.shard === shard && each.epoch === epoch && each.state !== "gone");
}

/** Returns a shard's sizes from its newest report, and its rates from the difference between two reports. */
function figuresOf(before: ShardReport | undefined, after: ShardReport | undefined, elapsedMs: number): ShardFigures {
  const rateOf = (counter: "revision" | "reads"): number | null => {
    if (before === undefined || after === undefined) return null;
    // Each server counts its own reads, so that counter can fall when the leader changes.
    const count = after[counter] - before[counter];
    return count < 0 ? null : Math.round((1000 * count) / elapsedMs);
  };
  const { keys = null, bytes = null } = after ?? before ?? {};
  // Each write raises the shard's revision.
  return { keys, bytes, writesPerSecond: rateOf("revision"), readsPerSecond: rateOf("reads") };
}

/**
 * Describes the shards that a group owns but lacks, or returns null. A group remembers even a shard that has moved
 * away, with its epoch. So a missing shard means lost data, or another cluster at the group's addresses.
 */
function describeMissingShards(owned: readonly ShardStatus[], reports: readonly ShardReport[]): string | null {
  const epochs = new Map(reports.map(({ shard, epoch }) => [shard, epoch]));
  const lost = owned.filter(({ shard, epoch }) => (epochs.get(shard) ?? 0) < epoch);
  if (lost.length === 0) return null;
  const what = `it replies, but lacks ${lost.length} of its ${owned.length} shards`;
  return `${what}; check its addresses and its data directories`;
}

/** Adds advice to a group's error. A group that is being abandoned gets a message about that instead. */
function withAdvice(state: ShardMapState, name: string, error: string | null): string | null {
  if (isHalfAbandoned(state, name)) {
    return `it is being abandoned; if that command has ended, repeat "kvraft shards leave ${name} --abandon", with --from if it had that`;
  }
  return error === null ? null : `${error}; ${lostGroupAdvice(name)}`;
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0);
