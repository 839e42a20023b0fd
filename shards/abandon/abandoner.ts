// Carries out an abandon (`kvraft shards leave --abandon`): it gives the shards of a permanently lost group to the
// other groups. The lost data comes from a backup file, if the operator has one. So the operator's process does this
// work, and not the mover.
//
// The lost group has already left the configuration. The steps are:
//
// 1. The receiving groups reserve disk space.
// 2. The shard map *fences* the lost group: its shards get the epoch `floor`, which is above all that the group has
//    used. So the group cannot take them back if it returns.
// 3. Each shard is installed at its new group with the epoch `floor + 1`, and the map points the clients there.
//
// The caller may die between any two steps. The next caller fences anew under a higher epoch, which also stops an
// earlier caller that is still alive. A background task (keeper.ts) drops the copies that the map never pointed to.
//
// If the lost group returns, the map's leader freezes its copies once it can reach them. Until then, a group that is
// only cut off still serves clients with the old map, so the operator must switch it off first.

import { KvraftError, type CallOptions } from "../../runtime/index.js";
import { randomToken } from "../../service/internal.js";
import { rebasedSnapshot, type KvStore } from "../../kvraft/internal.js";
import type { ShardGroup } from "../config.js";
import { MoveBlockedError } from "../errors.js";
import { groupsOf, ShardMap, type Placement, type ShardMapState } from "../map.js";
import { Copy, installCommand } from "../mover/copy.js";
import { Groups } from "../mover/groups.js";
import type { ShardOptions } from "../options.js";
import { Outcome, ShardKind, type ExportPart, type InstallResult, type Member } from "../protocol.js";
import { emptySnapshot, Export } from "../server/transfer.js";
import type { AbandonPlan, Fate } from "./plan.js";
import { keyOf, Records } from "./records.js";

/** Calls `use` with each of these shards that a backup has, one at a time. */
export type SavedShards = (
  shards: readonly number[],
  use: (shard: number, store: KvStore) => Promise<void>,
) => Promise<void>;

export interface AbandonRun {
  /** The map that the plan was made for. */
  readonly state: ShardMapState;
  readonly group: ShardGroup;
  readonly plan: AbandonPlan;
  /**
   * The number at which the shards' epochs, revisions and versions restart. The lost group has used only lower ones.
   */
  readonly floor: number;
  readonly saved: SavedShards | undefined;
  /** Called once the group is fenced. */
  readonly onFenced: () => void;
  /** Called when the map points to a shard's new owner. A `Fate` is the plan's decision for one shard (plan.ts). */
  readonly onPlaced: (fate: Fate) => void;
}

/** A run after it has fenced the lost group. `state` is the map at that time, and `groups` are its groups by name. */
interface FencedRun extends Pick<AbandonRun, "state" | "group" | "floor" | "onPlaced"> {
  readonly groups: ReadonlyMap<string, ShardGroup>;
}

/** The fate of a shard that must be installed at a new group. */
type InstallFate = Extract<Fate, { readonly to: string }>;

/** Reads one part of a shard's byte stream, from a live group or from a backup. */
type ReadPart = (offset: number, maxBytes: number) => ExportPart | Outcome | Promise<ExportPart | Outcome>;

/** The timeout of each request to another group. Those groups replied while the plan was made, but may fail as well. */
const REQUEST_MS = 30_000;

export class Abandoner {
  readonly #options: ShardOptions;
  readonly #map: ShardMap;
  readonly #records: Records;
  readonly #links: Groups;
  /** The signal and timeout of the calls to the map, and of those to the groups. */
  readonly #mapOptions: CallOptions;
  readonly #groupOptions: CallOptions;

  constructor(options: ShardOptions, call: CallOptions) {
    this.#options = options;
    this.#map = new ShardMap(options.map);
    this.#records = new Records(options.map);
    this.#links = new Groups(options);
    this.#mapOptions = call;
    this.#groupOptions = { ...call, timeoutMs: REQUEST_MS };
  }

  /**
   * Carries out a plan. The plan's configuration must already be the newest one in the map. Returns false if the map
   * has changed, so that it needs a new plan.
   */
  async run({
    state: plannedState,
    group,
    plan: { fates, claims = [] },
    floor,
    saved,
    onFenced,
    onPlaced,
  }: AbandonRun): Promise<boolean> {
    // A claim reserves disk space for one shard at the group that will get it.
    const plannedGroups = groupsOf(plannedState);
    for (const { to, report, shard, bytes } of claims) {
      const target = plannedGroups.get(to) as ShardGroup;
      await this.#links.claim(target, report, { shard, bytes, epoch: floor + 1 }, this.#groupOptions);
    }

    const isFenced = await this.#records.fence(plannedState, group, floor, fates, this.#mapOptions);
    if (!isFenced) return false;
    onFenced();
    const state = await this.#readUnlessTakenOver(group, floor);
    const run: FencedRun = { state, groups: groupsOf(state), group, floor, onPlaced };

    // If a shard cannot be placed, the run goes on with the others, and then asks for a new plan.
    const wasPlaced: boolean[] = [];
    const refills = new Map<number, InstallFate>();
    for (const fate of fates) {
      switch (fate.kind) {
        case "complete":
          await this.#complete(state, fate.placement);
          break;
        case "divert": {
          const readFromOwner = await this.#freeze(state, fate.placement);
          wasPlaced.push(await this.#place(run, fate, readFromOwner));
          break;
        }
        case "refill":
          refills.set(fate.placement.shard, fate);
          break;
        case "cancel":
        case "undecided":
          // The fence has cancelled the move of a "cancel". The caller reports an "undecided" after the run.
          break;
      }
    }

    // The shards that only the lost group had come last: first those in the backup, and then the others, empty.
    await saved?.([...refills.keys()], async (shard, store) => {
      const fate = refills.get(shard) as InstallFate;
      const snapshot = rebasedSnapshot(store, floor, /* keys to leave out */ new Set());
      wasPlaced.push(await this.#place(run, fate, this.#readerOf(snapshot)));
      refills.delete(shard);
    });
    for (const fate of refills.values()) {
      wasPlaced.push(await this.#place(run, fate, this.#readerOf(emptySnapshot(floor))));
    }

    // A move that was to be completed is unfinished if the lost group still owns its shard.
    const { placements } = await this.#map.read(this.#mapOptions);
    const isUnfinishedMove = ({ kind, placement }: Fate): boolean =>
      kind === "complete" && placements[placement.shard]?.owner?.name === group.name;
    return !wasPlaced.includes(false) && !fates.some(isUnfinishedMove);
  }

  close(): Promise<void> {
    return this.#links.close();
  }

  /**
   * Reads the map, and checks that it is still this command's turn: throws BUSY if a later command has fenced the
   * group. If both went on, they would fence each other forever.
   */
  async #readUnlessTakenOver(group: ShardGroup, floor: number): Promise<ShardMapState> {
    const state = await this.#map.read(this.#mapOptions);
    if (!state.abandoned?.some((each) => keyOf(each.group) === keyOf(group) && each.epoch > floor)) return state;
    throw new KvraftError("BUSY", `another command is abandoning group ${group.name}, and has taken over`);
  }

  /** Installs a shard at its new group, and then points the map there. Returns false if that needs a new plan. */
  async #place(
    { state, groups, group, floor, onPlaced }: FencedRun,
    fate: InstallFate,
    read: ReadPart,
  ): Promise<boolean> {
    const { shard } = fate.placement;
    const placement = state.placements[shard] as Placement;
    const owner = groups.get(fate.to);
    const epoch = floor + 1;

    // The fence has raised the epoch of a refilled shard to `floor`. Any other change means that the plan is stale.
    const expectedEpoch = fate.kind === "refill" ? floor : fate.placement.epoch;
    if (placement.epoch === expectedEpoch && owner !== undefined) {
      const isInstalled = await this.#install(state, owner, shard, epoch, read);
      const isPlaced =
        isInstalled && (await this.#records.place(state, group, placement, { owner, epoch }, this.#mapOptions));
      if (isPlaced) {
        onPlaced(fate);
        return true;
      }
    }

    // This read serves only to throw if the failure was caused by another command that has taken over.
    await this.#readUnlessTakenOver(group, floor);
    return false;
  }

  #readerOf(snapshot: Iterable<Uint8Array>): ReadPart {
    const stream = new Export(randomToken(this.#options.runtime), snapshot);
    return (offset, maxBytes) => stream.read(offset, maxBytes);
  }

  /** Takes the last steps of a move whose target has the whole shard. The mover would wait for the lost owner first. */
  async #complete(state: ShardMapState, placement: Placement): Promise<void> {
    const { shard, epoch, phase } = placement;

    // Only a live move, which copies while the owner serves, has a phase. In any other move the target serves as soon
    // as it has the shard, so only the map must change.
    if (phase === undefined) {
      await this.#map.finish(placement, undefined, this.#mapOptions);
      return;
    }

    // Decide the move for the target, so that it can no longer be cancelled. A mover may have decided or ended it
    // first.
    await this.#map.publish(placement, this.#mapOptions);
    const now = (await this.#map.read(this.#mapOptions)).placements[shard] as Placement;
    if (now.epoch !== epoch || now.phase !== "published") return;

    // Make the target serve the shard, and then point the clients there.
    const to = now.to as ShardGroup;
    const activate = [ShardKind.activate, [state.store.id, to.name], shard, epoch + 1] as const;
    if ((await this.#links.submit(to, activate, this.#groupOptions)) !== Outcome.done) {
      throw new MoveBlockedError(`group ${to.name} no longer has shard ${shard}`);
    }
    await this.#map.finish(placement, "published", this.#mapOptions);
  }

  /** Stops a shard's reads and writes at its owner, and returns the function that reads its data from there. */
  async #freeze(state: ShardMapState, { shard, owner, epoch }: Placement): Promise<ReadPart> {
    const group = owner as ShardGroup;
    await this.#links.submit(group, [ShardKind.freeze, [state.store.id, group.name], shard, epoch], this.#groupOptions);
    return (offset, maxBytes) =>
      this.#links.query(group, [ShardKind.export, shard, epoch, offset, maxBytes], this.#groupOptions);
  }

  /** Copies a shard to the group `to`. Returns false if the copy was interrupted, or that group has a newer copy. */
  async #install(state: ShardMapState, to: ShardGroup, shard: number, epoch: number, read: ReadPart): Promise<boolean> {
    // Enrolling makes the group a member of this store, unless it is one, and returns its report.
    const { shards, partBytes } = await this.#links.enroll(state, to, this.#groupOptions);
    const member: Member = [state.store.id, to.name];

    const old = shards.find((each) => each.shard === shard);
    if (old !== undefined && old.epoch > epoch) return false;
    // An earlier command, or a move from the lost group, has left a copy that no client has used.
    if (old?.state === "serving" && old.epoch < epoch) {
      await this.#links.submit(to, [ShardKind.freeze, member, shard, old.epoch], this.#groupOptions);
    }

    const attempt = (old?.attempt ?? 0) + 1;
    const destination = { member, shard, epoch, attempt, isLive: false };
    const install = (offset: number, part: ExportPart): Promise<InstallResult> =>
      this.#links.submit(to, installCommand(destination, offset, part), this.#groupOptions);

    const { clock } = this.#options.runtime;
    const copy = new Copy({ shard, to: to.name, partBytes, clock, read: async (...range) => read(...range), install });
    return (await copy.finish()) === "installed";
  }
}
