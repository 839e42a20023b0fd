// Plans an abandon (`kvraft shards leave --abandon`): it decides what becomes of each shard that a permanently lost
// group owns or receives. abandoner.ts carries the plan out. All functions here are pure.
//
// A shard that was moving may survive in the other group of its move. If it was moving to the lost group, its owner
// still has it. If it was moving away, its target may already have a whole copy, which counts unless the move was
// cancelled.

import { InvalidArgumentError } from "../../runtime/index.js";
import { leaveGroups, type ShardConfig } from "../config.js";
import { MoveBlockedError } from "../errors.js";
import type { Placement, ShardMapState } from "../map.js";
import type { GroupReport, ShardReport } from "../protocol.js";

/** The reports of the other groups that reply, by name. */
export type Reports = ReadonlyMap<string, GroupReport>;

/**
 * A shard's size. `bytes` is the memory of its keys and values, and `heapBytes` the part of that on V8's heap.
 * `historyBytes` is the size of its past revisions.
 */
export type Size = Pick<ShardReport, "keys" | "bytes" | "heapBytes" | "historyBytes">;

/** The abandon's decision for one shard. Its `placement` is the shard's owner, epoch and move in the shard map. */
export type Fate =
  /** Only the lost group had the shard. Another group gets it empty, or from a backup. */
  | { readonly kind: "refill"; readonly placement: Placement; readonly to: string }
  /** The shard was leaving the lost group, and its target has all of it. The move is completed. */
  | { readonly kind: "complete"; readonly placement: Placement }
  /** A live move, which copies while the owner serves, was bringing the shard to the lost group. The owner keeps it. */
  | { readonly kind: "cancel"; readonly placement: Placement }
  /**
   * A move that cannot be cancelled was bringing the shard to the lost group, so a third group gets the owner's copy.
   * The map may still hold such a move from before cluster version 3.
   */
  | { readonly kind: "divert"; readonly placement: Placement; readonly to: string }
  /** The other end of the shard's move may have the only copy, and does not reply. */
  | { readonly kind: "undecided"; readonly placement: Placement; readonly other: string };

/** The disk space to reserve for one shard at the group `to`. */
interface Claim {
  readonly shard: number;
  readonly bytes: number;
  readonly to: string;
  readonly report: GroupReport;
}

export interface AbandonPlan {
  /** The configuration without the lost group. It is that of the map if nothing has to change. */
  readonly config: ShardConfig;
  readonly fates: readonly Fate[];
  /** The disk space to reserve for the shards, with the report of each one's target. */
  readonly claims?: readonly Claim[];
}

const NOTHING: Size = { keys: 0, bytes: 0 };

/** Returns the shards that a group owns or receives. */
export function placementsAt({ placements }: ShardMapState, name: string): Placement[] {
  return placements.filter(({ owner, to }) => owner?.name === name || to?.name === name);
}

/** Returns whether a group has been given up, but the command has ended before all its shards had new owners. */
export function isHalfAbandoned(state: ShardMapState, name: string): boolean {
  // The command first raises the lost shards to the epoch in its record (the fence), and then gives them away.
  const fences = (state.abandoned ?? []).filter(({ group }) => group.name === name).map(({ epoch }) => epoch);
  return state.placements.some(({ owner, epoch }) => owner?.name === name && fences.includes(epoch));
}

/**
 * Plans the abandon of the group `name`. `saved` has the sizes of the shards in the backup.
 * @throws InvalidArgumentError, MoveBlockedError
 */
export function planAbandon(
  state: ShardMapState,
  name: string,
  reports: Reports,
  saved: ReadonlyMap<number, Size>,
): AbandonPlan {
  const isMember = state.config.groups.some((group) => group.name === name);
  const remaining = isMember ? leaveGroups(state.config, [name]) : state.config;
  if (remaining.groups.length === 0) {
    const advice = 'join another first, with "kvraft shards join NAME HOST:PORT,... --no-wait"';
    throw new InvalidArgumentError(`group "${name}" is the last one, and its shards need an owner; ${advice}`);
  }

  const targets = new Targets(remaining, reports);
  const fates: Fate[] = [];
  // The shards' groups in the new configuration.
  const owners = [...remaining.shards];
  for (const placement of placementsAt(state, name)) {
    const { shard, owner, to, phase } = placement;
    if (owner !== null && owner.name !== name) {
      fates.push(fateOfIncoming(placement, owner.name, reports, targets));
      continue;
    }

    const isLeaving = to !== null && to.name !== name && phase !== "cancelled";
    const fate = isLeaving ? fateOfLeaving(state, placement, to.name, reports) : null;
    if (fate === null) {
      // No other group has the shard.
      const target = targets.choose(shard, saved.get(shard) ?? NOTHING, null);
      fates.push({ kind: "refill", placement, to: target });
      owners[shard] = target;
      continue;
    }

    // A move in the phase "copying" can still be cancelled, and the mover would do that if the configuration named
    // another group. It would then drop what may be the only copy. So name the move's target.
    fates.push(fate);
    const target = remaining.groups.find((group) => group.name === to?.name);
    if (phase === "copying" && target !== undefined) owners[shard] = target.name;
  }

  const isSame = !isMember && owners.every((owner, shard) => owner === remaining.shards[shard]);
  return {
    config: isSame ? state.config : { ...remaining, number: state.config.number + 1, shards: owners },
    fates,
    claims: targets.claims,
  };
}

/** Decides about a shard that was moving from `owner` to the lost group. */
function fateOfIncoming(placement: Placement, owner: string, reports: Reports, targets: Targets): Fate {
  const { shard, epoch, phase } = placement;
  // Only a live move has a `phase`.
  if (phase !== undefined) return { kind: "cancel", placement };

  const size = reports.get(owner)?.shards.find((each) => each.shard === shard && each.epoch === epoch);
  if (size === undefined) return { kind: "undecided", placement, other: owner };
  return { kind: "divert", placement, to: targets.choose(shard, size, owner) };
}

/** Decides about a shard that was moving from the lost group to `target`. Returns null if no whole copy survives. */
function fateOfLeaving(state: ShardMapState, placement: Placement, target: string, reports: Reports): Fate | null {
  const report = reports.get(target);
  if (report === undefined) return isAbandoned(state, target) ? null : { kind: "undecided", placement, other: target };
  return report.shards.some((each) => isWholeCopy(each, placement)) ? { kind: "complete", placement } : null;
}

/** Returns whether a move's target has all of the shard. The target's copy has the epoch after the owner's. */
function isWholeCopy(copy: ShardReport, { shard, epoch }: Placement): boolean {
  return copy.shard === shard && copy.epoch === epoch + 1 && (copy.state === "installed" || copy.state === "serving");
}

function isAbandoned({ abandoned = [], config }: ShardMapState, name: string): boolean {
  return abandoned.some(({ group }) => group.name === name) && !config.groups.some((group) => group.name === name);
}

/** A group that replies, with the capacity that it has left. */
interface Candidate {
  readonly name: string;
  readonly report: GroupReport;
  freeKeys: number;
  freeBytes: number;
  freeHeapBytes: number;
  freeDiskBytes: number;
  /** The number of shards that the group is to own. */
  shardCount: number;
}

/** Assigns shards to the groups that reply, and keeps account of their capacity. */
class Targets {
  readonly claims: Claim[] = [];
  readonly #config: ShardConfig;
  readonly #candidates: Candidate[] = [];

  constructor(config: ShardConfig, reports: Reports) {
    this.#config = config;
    for (const { name } of config.groups) {
      const report = reports.get(name);
      if (report === undefined) continue;
      this.#candidates.push({
        name,
        report,
        freeKeys: report.freeKeys ?? Infinity,
        freeBytes: report.freeBytes ?? Infinity,
        freeHeapBytes: report.freeHeapBytes ?? Infinity,
        freeDiskBytes: report.freeDiskBytes ?? Infinity,
        shardCount: config.shards.filter((owner) => owner === name).length,
      });
    }
  }

  /**
   * Chooses a group with room for a shard, and deducts the shard from its capacity. It prefers the shard's group in the
   * configuration, and then the group with the fewest shards.
   * @throws MoveBlockedError
   */
  choose(shard: number, size: Size, except: string | null): string {
    const candidates = this.#candidates.filter(({ name }) => name !== except);
    if (candidates.length === 0) throw noGroupError(shard, except);

    const withRoom = candidates.filter((each) => hasRoom(each, demandAt(each.report, shard, size)));
    const configured = withRoom.find(({ name }) => name === this.#config.shards[shard]);
    const target = configured ?? withRoom.toSorted((a, b) => a.shardCount - b.shardCount)[0];
    if (target === undefined) throw noRoomError(shard, size);

    // The claim names the shard's full size, because the group itself subtracts what it already has of the shard.
    const { name, report } = target;
    const { needed, freed } = demandAt(report, shard, size);
    this.claims.push({ shard, bytes: needed.diskBytes, to: name, report });

    target.freeKeys -= needed.keys - freed.keys;
    target.freeBytes -= needed.bytes - freed.bytes;
    target.freeHeapBytes -= needed.heapBytes - freed.heapBytes;
    target.freeDiskBytes -= needed.diskBytes - freed.diskBytes;
    if (configured === undefined) target.shardCount++;
    return name;
  }
}

/** The capacity that the install of a shard needs at a group, and the capacity that it frees there. */
type Demand = Record<"needed" | "freed", Record<"keys" | "bytes" | "heapBytes" | "diskBytes", number>>;

function demandAt(group: GroupReport, shard: number, size: Size): Demand {
  const { keys, bytes, heapBytes = bytes, historyBytes = 0 } = size;

  // An install replaces any copy that the group already has, such as one that an interrupted command has left. If that
  // copy is still arriving, only its disk space counts as freed.
  const copy = group.shards.find((each) => each.shard === shard);
  const onDisk = copy ?? NOTHING;
  const inMemory = copy?.state === "arriving" ? NOTHING : onDisk;
  return {
    needed: { keys, bytes, heapBytes, diskBytes: bytes + historyBytes },
    freed: { keys: inMemory.keys, bytes: inMemory.bytes, heapBytes: inMemory.heapBytes ?? 0, diskBytes: onDisk.bytes },
  };
}

function hasRoom(group: Candidate, { needed, freed }: Demand): boolean {
  if (group.report.isDiskFull || needed.diskBytes - freed.diskBytes > group.freeDiskBytes) return false;

  // A group that is over a limit has negative capacity, but can still take an empty shard.
  const fits = (amount: number, free: number): boolean => amount <= Math.max(0, free);
  return (
    fits(needed.keys, group.freeKeys + freed.keys) &&
    fits(needed.bytes, group.freeBytes + freed.bytes) &&
    fits(needed.heapBytes, group.freeHeapBytes + freed.heapBytes)
  );
}

const JOIN_ADVICE = 'join another group, with "kvraft shards join NAME HOST:PORT,... --no-wait"';

function noRoomError(shard: number, { keys, bytes }: Size): MoveBlockedError {
  const what = `shard ${shard} has ${keys} keys and ${bytes} bytes, and no group has capacity for it`;
  return new MoveBlockedError(`${what}; raise maxKeys or maxStateBytes, free disk space, or ${JOIN_ADVICE}`);
}

function noGroupError(shard: number, except: string | null): MoveBlockedError {
  const why = except === null ? "" : `, which cannot return to group ${except}, because its move cannot be cancelled`;
  return new MoveBlockedError(`no group replies that could take shard ${shard}${why}; start one, or ${JOIN_ADVICE}`);
}
