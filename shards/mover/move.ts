// The steps of one move: check the target, record it in the map, freeze, install, publish. Dropping the old copy is separate.
//
// Each step may be repeated by any mover at any time, so a mover can die between any two. The record is the point of no return: from
// then on some mover may freeze the shard, and a frozen shard only goes forward. So everything that could make the move fail is checked
// before it.

import type { CallOptions } from "../../runtime/index.js";
import type { ShardGroup } from "../config.js";
import { MoveBlockedError } from "../errors.js";
import type { Placement, ShardMap, ShardMapState } from "../map.js";
import { Outcome, ShardKind } from "../protocol.js";
import type { ExportPart, GroupReport, InstallResult, Member, ShardReport } from "../protocol.js";
import { emptySnapshot, Export } from "../server/transfer.js";
import type { Groups } from "./groups.js";

/** A step that a mover has completed, or the reason why a move makes no progress. */
export interface MoveEvent {
  readonly step: "recorded" | "frozen" | "installed" | "published" | "dropped" | "blocked";
  readonly shard: number;
  /** The shard's epoch at `from`. The target gets the next one. */
  readonly epoch: number;
  /** The names of the groups. `from` is null if the shard is being created, and `to` in the event of a drop. */
  readonly from: string | null;
  readonly to: string | null;
  /** The size of the copy, once it is installed. */
  readonly bytes?: number;
  readonly problem?: string;
}

/** The capacity that moves have claimed at their targets, by shard. A target's report lacks a shard until it serves there. */
export type Reservations = Map<number, Pick<ShardReport, "bytes" | "keys"> & { readonly to: string }>;

export interface MoveContext {
  readonly map: ShardMap;
  readonly groups: Groups;
  readonly reservations: Reservations;
  readonly emit: (event: MoveEvent) => void;
}

export class Move {
  /** The requests to groups that have no reply yet. */
  readonly #requests = new Set<{ readonly group: ShardGroup; isSlow: boolean }>();
  readonly #context: MoveContext;
  readonly #state: ShardMapState;
  readonly #placement: Placement;
  readonly #to: ShardGroup;
  readonly #options: CallOptions;

  constructor(context: MoveContext, state: ShardMapState, placement: Placement, to: ShardGroup, signal: AbortSignal) {
    this.#context = context;
    this.#state = state;
    this.#placement = placement;
    this.#to = to;
    this.#options = { signal };
  }

  get shard(): number {
    return this.#placement.shard;
  }

  /** Goes as far as the map that it was given allows. The caller then reads the map again. @throws MoveBlockedError */
  async run(): Promise<void> {
    const { groups, map } = this.#context;
    const placement = this.#placement;
    const to = this.#to;
    const options = this.#options;
    const { shard, owner, epoch } = placement;
    const size =
      owner && placement.to === null ? this.#find(await this.#at(owner, groups.report(owner, options))) : null;
    // A target that does not reply stops the move here, while the shard still serves.
    const target = await this.#at(to, groups.enroll(this.#state, to, options));
    if (placement.to === null) {
      if (size !== null) this.#reserve(size, target);
      if (!(await map.begin(this.#state, placement, to, options))) return;
      this.emit("recorded");
    }
    if (owner !== null) {
      const frozen = await this.#at(
        owner,
        groups.submit(owner, [ShardKind.freeze, this.#member(owner), shard, epoch], options),
      );
      // If the shard is gone from its owner, another mover has published it.
      if (frozen === Outcome.moved) return;
      if (frozen !== Outcome.done) throw this.#missing(owner);
      this.emit("frozen");
    }
    const bytes = await this.#copy(target);
    if (bytes === null) return;
    this.emit("installed", { bytes });
    if (await map.publish(placement, options)) this.emit("published", { bytes });
  }

  emit(step: MoveEvent["step"], details?: Pick<MoveEvent, "bytes" | "problem">): void {
    const { shard, epoch, owner } = this.#placement;
    this.#context.emit({ step, shard, epoch, from: owner?.name ?? null, to: this.#to.name, ...details });
  }

  /** Returns the shard in its owner's report, or null if another mover has taken it on. */
  #find({ shards }: GroupReport): ShardReport | null {
    const { shard, epoch, owner } = this.#placement;
    const found = shards.find((each) => each.shard === shard);
    if (found === undefined || found.epoch < epoch) throw this.#missing(owner as ShardGroup);
    return found.epoch === epoch && found.state === "serving" ? found : null;
  }

  #missing({ name, servers }: ShardGroup): MoveBlockedError {
    const what = `group ${name} at ${servers.join(",")} does not have shard ${this.#placement.shard}`;
    return new MoveBlockedError(`${what}; check its addresses and its data directories`);
  }

  /** Checks the target's capacity. It must be done now, because refusing an install would leave the shard frozen. */
  #reserve({ shard, bytes, keys }: ShardReport, target: GroupReport): void {
    const { reservations } = this.#context;
    const to = this.#to.name;
    let freeBytes = target.freeBytes ?? Infinity;
    let freeKeys = target.freeKeys ?? Infinity;
    const counted = new Set(target.shards.flatMap((each) => (each.state === "serving" ? each.shard : [])));
    for (const [other, reserved] of reservations) {
      if (other === shard || reserved.to !== to || counted.has(other)) continue;
      freeBytes -= reserved.bytes;
      freeKeys -= reserved.keys;
    }
    const [needed, free, unit, setting] =
      keys > Math.max(0, freeKeys) ? [keys, freeKeys, "keys", "maxKeys"] : [bytes, freeBytes, "bytes", "maxStateBytes"];
    if (needed > Math.max(0, free)) {
      const what = `shard ${shard} has ${needed} ${unit}, but group ${to} has capacity for ${Math.max(0, free)}`;
      throw new MoveBlockedError(`${what}; raise its ${setting}, or move the shard to another group`);
    }
    reservations.set(shard, { to, bytes, keys });
  }

  /** Copies the frozen shard, and returns its size. Returns null if the copy must start over, or is no longer needed. */
  async #copy(target: GroupReport): Promise<number | null> {
    const { groups } = this.#context;
    const { shard, epoch } = this.#placement;
    const to = this.#to;
    const attempt = (target.shards.find((each) => each.shard === shard)?.attempt ?? 0) + 1;
    let source: string | undefined;
    let reading = this.#read(0, target.partBytes);
    for (let offset = 0; ;) {
      const part = await reading;
      // After a change of leader at the source, the parts come from another export, which must not be mixed with this one.
      if (typeof part === "string" || part[0] !== (source ??= part[0])) return null;
      const [, bytes, isLast] = part;
      const end = offset + bytes.length;
      const install = [
        ShardKind.install,
        this.#member(to),
        shard,
        epoch + 1,
        attempt,
        source,
        offset,
        bytes,
        isLast,
      ] as const;
      // The source encodes the next part while the target installs this one.
      if (!isLast) (reading = this.#read(end, target.partBytes)).catch(() => {});
      const result = await this.#at(to, groups.submit<InstallResult>(to, install, this.#options));
      if (result === Outcome.done) return end;
      if (result === Outcome.superseded) return null;
      if (typeof result === "string")
        throw new MoveBlockedError(`group ${to.name} has refused shard ${shard}: ${result}`);
      // An earlier mover may have got further with the same export.
      if (result !== end || isLast) reading = this.#read(result, target.partBytes);
      offset = result;
    }
  }

  async #read(offset: number, maxBytes: number): Promise<ExportPart | Outcome> {
    const { shard, epoch, owner } = this.#placement;
    if (owner === null) return new Export("new", emptySnapshot(this.#state.store.floor)).read(offset, maxBytes);
    const query = [ShardKind.export, shard, epoch, offset, maxBytes] as const;
    return this.#at(owner, this.#context.groups.query(owner, query, this.#options));
  }

  #member({ name }: ShardGroup): Member {
    return [this.#state.store.id, name];
  }

  /** Notes which group a request waits for, so that a stalled move can name it. */
  async #at<T>(group: ShardGroup, reply: Promise<T>): Promise<T> {
    const request = { group, isSlow: false };
    this.#requests.add(request);
    try {
      return await reply;
    } finally {
      this.#requests.delete(request);
    }
  }

  /** Returns the group of a request that was already pending at the previous call, if there is one. */
  silentGroup(): ShardGroup | undefined {
    const silent = [...this.#requests].find(({ isSlow }) => isSlow);
    for (const request of this.#requests) request.isSlow = true;
    return silent?.group;
  }
}
