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
import { countedBy } from "../sizes.js";

/** The reports of the other groups that reply, by name. */
export type Reports = ReadonlyMap<string, GroupReport>;

/**
 * A shard's size. `bytes` is the memory of its keys and values, and `heapBytes` the part of that on V8's heap. `packed`
 * has those two for a group at cluster version 4 or later. `historyBytes` is the size of its past revisions.
 */
export type Size = Pick<ShardReport, "keys" | "bytes" | "heapBytes" | "packed" | "historyBytes">;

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
   * Groups make such moves if their cluster version is too low for live moves (below 3).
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
  const fences = (state.abandoned ?? []).flatMap(({ group, epoch }) => (group.name === name ? epoch : []));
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
  // The shards' groups in the new configuration. Deciding a shard's fate below may change its entry.
  const shards = [...remaining.shards];
  const fates = placementsAt(state, name).map((placement): Fate => {
    const { shard, owner, epoch, to, phase } = placement;

    // The shard was moving to the lost group. Only a live move has a `phase`.
    if (owner !== null && owner.name !== name) {
      if (phase !== undefined) return { kind: "cancel", placement };
      const size = reports.get(owner.name)?.shards.find((each) => each.shard === shard && each.epoch === epoch);
      if (size === undefined) return { kind: "undecided", placement, other: owner.name };
      return { kind: "divert", placement, to: targets.choose(shard, size, owner.name) };
    }

    // The shard was moving away from the lost group.
    if (to !== null && to.name !== name && phase !== "cancelled") {
      const report = reports.get(to.name);

      // Make the new configuration name the move's target. Any other group there would make the mover cancel the move,
      // and drop what may be the only copy.
      if (phase === "copying" && remaining.groups.some((group) => group.name === to.name)) shards[shard] = to.name;

      if (report?.shards.some((each) => isWholeCopy(each, placement))) return { kind: "complete", placement };
      if (report === undefined && !isAbandoned(state, to.name)) return { kind: "undecided", placement, other: to.name };
    }

    // No other group has the shard.
    shards[shard] = targets.choose(shard, saved.get(shard) ?? NOTHING, null);
    return { kind: "refill", placement, to: shards[shard] };
  });

  const isSame = !isMember && shards.every((owner, shard) => owner === remaining.shards[shard]);
  return {
    config: isSame ? state.config : { ...remaining, number: state.config.number + 1, shards },
    fates,
    claims: targets.claims,
  };
}

/** Returns whether a move's target has all of the shard. The target's copy has the epoch after the owner's. */
function isWholeCopy(copy: ShardReport, { shard, epoch }: Placement): boolean {
  return copy.shard === shard && copy.epoch === epoch + 1 && (copy.state === "installed" || copy.state === "serving");
}

function isAbandoned({ abandoned = [], config }: ShardMapState, name: string): boolean {
  return abandoned.some(({ group }) => group.name === name) && !config.groups.some((group) => group.name === name);
}

/** The groups that reply, with the capacity that each has left. */
class Targets {
  readonly claims: Claim[] = [];
  readonly #config: ShardConfig;
  readonly #reports: Reports;
  /** Each group's free capacity, which `choose` reduces as it assigns shards. */
  readonly #groups: {
    readonly name: string;
    /** The keys that still fit. The next three fields are likewise free bytes: of state, of heap, and of disk. */
    keys: number;
    bytes: number;
    heapBytes: number;
    diskBytes: number;
    /** The number of shards that the group is to own. */
    shards: number;
  }[];

  constructor(config: ShardConfig, reports: Reports) {
    this.#config = config;
    this.#reports = reports;
    this.#groups = config.groups.flatMap(({ name }) => {
      const report = reports.get(name);
      if (report === undefined) return [];
      const shards = config.shards.filter((owner) => owner === name).length;
      const { freeKeys, freeBytes, freeHeapBytes = Infinity, freeDiskBytes: diskBytes = Infinity } = report;
      return {
        name,
        keys: freeKeys ?? Infinity,
        bytes: freeBytes ?? Infinity,
        heapBytes: freeHeapBytes,
        diskBytes,
        shards,
      };
    });
  }

  /**
   * Chooses a group with room for a shard, and deducts the shard from its capacity. It prefers the shard's group in the
   * configuration, and then the group with the fewest shards.
   * @throws MoveBlockedError
   */
  choose(shard: number, size: Size, except: string | null): string {
    const { keys, historyBytes = 0 } = size;
    // A shard's size in memory depends on its group's cluster version. `countedBy` picks the size for that version.
    const sizeAt = (name: string): Size => countedBy(this.#reports.get(name), size);
    const others = this.#groups.filter(({ name }) => name !== except);
    // An install also frees the disk space of the parts that an interrupted install has left.
    const diskNeededAt = (name: string): number =>
      sizeAt(name).bytes + historyBytes - (this.#existingCopyAt(name, shard)?.bytes ?? 0);

    // A group has room if the shard fits within each of four limits: disk, heap, keys and bytes. An install replaces
    // any copy that the group already has, so the memory of that copy counts as free.
    const withRoom = others.filter((group) => {
      if (this.#reports.get(group.name)?.isDiskFull || diskNeededAt(group.name) > group.diskBytes) return false;
      const { bytes, heapBytes = bytes } = sizeAt(group.name);
      const freed = this.#memoryFreedAt(group.name, shard);
      const fitsHeap = heapBytes <= Math.max(0, group.heapBytes + (freed.heapBytes ?? 0));
      return (
        fitsHeap && keys <= Math.max(0, group.keys + freed.keys) && bytes <= Math.max(0, group.bytes + freed.bytes)
      );
    });

    const wanted = withRoom.find(({ name }) => name === this.#config.shards[shard]);
    const target = wanted ?? withRoom.toSorted((a, b) => a.shards - b.shards)[0];
    if (target !== undefined) {
      const { bytes, heapBytes = bytes } = sizeAt(target.name);
      const freed = this.#memoryFreedAt(target.name, shard);
      const report = this.#reports.get(target.name) as GroupReport;

      // The claim names the shard's full size, because the group itself subtracts what it already has of the shard. The
      // deductions below are net of that.
      this.claims.push({ shard, bytes: bytes + historyBytes, to: target.name, report });
      target.diskBytes -= diskNeededAt(target.name);
      target.keys -= keys - freed.keys;
      target.bytes -= bytes - freed.bytes;
      target.heapBytes -= heapBytes - (freed.heapBytes ?? 0);
      if (wanted === undefined) target.shards++;
      return target.name;
    }

    const join = 'join another group, with "kvraft shards join NAME HOST:PORT,... --no-wait"';
    if (others.length > 0) {
      const what = `shard ${shard} has ${keys} keys and ${size.bytes} bytes, and no group has capacity for it`;
      throw new MoveBlockedError(`${what}; raise maxKeys or maxStateBytes, free disk space, or ${join}`);
    }
    const why = except === null ? "" : `, which cannot return to group ${except} below cluster version 3`;
    throw new MoveBlockedError(`no group replies that could take shard ${shard}${why}; start one, or ${join}`);
  }

  /**
   * Returns the memory that an install frees by replacing an existing copy, such as one that an interrupted command has
   * left. A copy that is still arriving counts as nothing.
   */
  #memoryFreedAt(name: string, shard: number): Size {
    const copy = this.#existingCopyAt(name, shard);
    return copy === undefined || copy.state === "arriving" ? NOTHING : copy;
  }

  /** Returns a group's report of its copy of a shard, whole or partial, if it has one. */
  #existingCopyAt(name: string, shard: number): ShardReport | undefined {
    const group = this.#reports.get(name);
    const copy = group?.shards.find((each) => each.shard === shard);
    return copy && countedBy(group, copy);
  }
}
