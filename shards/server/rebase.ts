// Converts the groups of a backup into those of a new sharded store, which shares nothing with the old one but its
// keys.
//
// Each shard goes to the group with its newest whole copy, so no move is in progress and no old copy remains. The new
// store has another id, so the groups of either store refuse the other's mover. Every shard's epoch becomes the floor,
// a number above all epochs of the old store, so the groups of either store also refuse the other's placements. The map
// is written anew, without any old address.

import { highestNumberOf, KvStore, OpKind, rebasedSnapshot } from "../../kvraft/internal.js";
import { MIN_SERVING_VERSION } from "../../service/internal.js";
import { checkConfig, leaveGroups, withoutIdentity, type ShardConfig, type ShardGroup } from "../config.js";
import { CONFIG_KEY, CONFIGS, CURRENT_KEY, IDENTITIES, PLACEMENTS, STATE, stateOf, STORE_KEY } from "../map.js";
import type { Placement, ShardMapState, StoreIdentity } from "../map.js";
import { MAP_EPOCH, MAP_SHARD, ShardMemberAt } from "../protocol.js";
import { groupSnapshot, type SavedSlot } from "./group-snapshot.js";
import { MAP_LIMITS, type GroupStore } from "./group-store.js";
import type { Slot } from "./slot.js";
import { emptySnapshot } from "./transfer.js";

/** The identity of the new store, and the new addresses and the identity of every group in the backup. */
export interface NewStore extends StoreIdentity {
  readonly groups: ReadonlyMap<string, ShardGroup>;
  /** Returns the keys that the restore leaves out of a store. */
  readonly droppedFrom: (store: KvStore) => ReadonlySet<string>;
}

interface Copy {
  readonly owner: string;
  readonly epoch: number;
}

/** The parts of a group that decide which copy of a shard counts. */
export type SavedGroup = Pick<GroupStore, "enrollment" | "mapOf" | "slots">;

/**
 * Returns a group with its map, but with an empty store in place of each shard's. So the outlines of all groups fit
 * into memory.
 */
export function outlineOf({ enrollment, mapOf, slots }: GroupStore): SavedGroup {
  const empty = new KvStore();
  const outlined = new Map<number, Slot>();
  for (const [shard, { epoch, state, store }] of slots) {
    if (store === undefined) {
      outlined.set(shard, { epoch, state });
    } else {
      outlined.set(shard, { epoch, state, store: shard === MAP_SHARD ? store : empty });
    }
  }
  return { enrollment, mapOf, slots: outlined };
}

/**
 * Returns the highest revision, version or epoch that a group has given out, in its plain store, its map or its shards.
 */
export function highestNumberIn(group: GroupStore): number {
  let highest = highestNumberOf(group);
  for (const { epoch, store } of group.slots.values()) {
    highest = Math.max(highest, epoch, store === undefined ? 0 : highestNumberOf(store));
  }
  return highest;
}

const countServing = ({ slots }: SavedGroup): number => [...slots.values()].filter((s) => s.state === "serving").length;

/** A sharded store as the groups of a backup have it. */
export class SavedStore {
  readonly state: ShardMapState;
  /** The groups of the backup that have joined the store, by their names in it. */
  readonly members = new Map<string, SavedGroup>();
  /** The newest whole copy of each shard. */
  readonly copies = new Map<number, Copy>();
  /** The shards that exist, but whose current copy is in none of the groups. */
  readonly missing: number[] = [];
  readonly mapGroup: SavedGroup;
  /**
   * The last configuration that all shards had reached, if the map has it. `state.config`, the newest, may be a later
   * one.
   */
  readonly #currentConfig: ShardConfig | undefined;

  /** Returns the store of the first group that holds a map with a configuration, or null if there is none. */
  static find(groups: readonly SavedGroup[]): SavedStore | null {
    for (const group of groups) {
      const map = group.slots.get(MAP_SHARD)?.store;
      const state = map && stateOf([...map.entries()], map.revision);
      if (state) return new SavedStore(state, group, groups);
    }
    return null;
  }

  private constructor(state: ShardMapState, mapGroup: SavedGroup, groups: readonly SavedGroup[]) {
    this.state = state;
    this.mapGroup = mapGroup;
    // A malformed map must fail here, and not while a restore writes.
    checkConfig(state.config);
    const [storedCurrent] = mapGroup.slots.get(MAP_SHARD)?.store?.query(CONFIGS + state.current) ?? [];
    this.#currentConfig = storedCurrent === undefined ? undefined : checkConfig(JSON.parse(String(storedCurrent)));

    // Find the store's members.
    for (const group of groups) {
      const [id, name = ""] = group.enrollment?.member ?? [];
      // A group that has left keeps its name, which another group may have taken since. Of two such groups, the one
      // that serves more shards counts.
      const namesake = this.members.get(name);
      if (id === state.store.id && (namesake === undefined || countServing(namesake) <= countServing(group))) {
        this.members.set(name, group);
      }
    }

    for (const placement of state.placements) {
      const newest = this.#newestCopyOf(placement.shard);
      if ((newest?.epoch ?? 0) < this.#lastKnownEpochOf(placement)) {
        this.missing.push(placement.shard);
      } else if (newest !== undefined) {
        this.copies.set(placement.shard, newest);
      }
    }
  }

  #newestCopyOf(shard: number): Copy | undefined {
    let newest: Copy | undefined;
    for (const [name, { slots }] of this.members) {
      const slot = slots.get(shard);
      if (slot?.store !== undefined && slot.epoch > (newest?.epoch ?? 0)) newest = { owner: name, epoch: slot.epoch };
    }
    return newest;
  }

  /** Returns the highest epoch that a shard is known to have reached. A copy from an earlier epoch may lack writes. */
  #lastKnownEpochOf({ shard, owner, epoch }: Placement): number {
    let lastKnown = owner === null ? 0 : epoch;
    for (const { slots } of this.members.values()) {
      // A group drops a shard only after the next epoch has been published.
      const slot = slots.get(shard);
      if (slot?.state === "gone" && slot.epoch >= epoch) lastKnown = Math.max(lastKnown, slot.epoch + 1);
    }
    return lastKnown;
  }

  /** Returns a group's name in the store, or undefined if it has not joined. */
  nameOf(group: SavedGroup): string | undefined {
    const name = group.enrollment?.member[ShardMemberAt.name];
    return name !== undefined && this.members.get(name) === group ? name : undefined;
  }

  /** Returns the shards that a restore gives to a group. */
  shardsOf(group: SavedGroup): number[] {
    const name = this.nameOf(group);
    return [...this.copies].filter(([, { owner }]) => owner === name).map(([shard]) => shard);
  }

  /**
   * Returns the snapshot with which a group begins in the new store. A group that is no part of the store loses its
   * shards.
   *
   * @param whole The group with its data.
   * @param group The object that stood for this group in the call of `find`: its outline (`outlineOf`), or `whole`.
   */
  snapshotOf(whole: GroupStore, next: NewStore, group: SavedGroup = whole): Iterable<Uint8Array> {
    const { id, floor, address } = next;
    const plain = rebasedSnapshot(whole, floor, next.droppedFrom(whole));
    const name = this.nameOf(group);
    if (name === undefined && group !== this.mapGroup) return plain;

    const slots = new Map<number, SavedSlot>();
    if (group === this.mapGroup) {
      slots.set(MAP_SHARD, { epoch: MAP_EPOCH, state: "serving", store: this.#buildMap(next) });
    }
    if (name === undefined) return groupSnapshot(plain, null, slots);
    // With these slots the group refuses an old placement at once, instead of waiting for the shard to arrive.
    for (const { shard } of this.state.placements) slots.set(shard, { epoch: floor - 1, state: "gone" });
    for (const shard of this.shardsOf(group)) {
      const store = whole.slots.get(shard)?.store as KvStore;
      const snapshot = (): Iterable<Uint8Array> => rebasedSnapshot(store, floor, next.droppedFrom(store));
      slots.set(shard, { epoch: floor, state: "serving", store: { snapshot } });
    }
    return groupSnapshot(
      plain,
      { member: [id, name], count: this.state.placements.length, mapAddress: address },
      slots,
    );
  }

  /**
   * Builds the new map. It has no pause, problems or leftovers, and of the configurations only the current and the
   * newest.
   */
  #buildMap(next: NewStore): KvStore {
    const { id, floor, address } = next;
    const old = this.mapGroup.slots.get(MAP_SHARD)?.store as KvStore;
    const map = new KvStore();
    void map.restore(emptySnapshot(floor));
    const context = { rules: MIN_SERVING_VERSION, limits: MAP_LIMITS };
    const put = (key: string, value: unknown): unknown => map.apply([OpKind.put, key, JSON.stringify(value)], context);

    // Keep the keys that are not the map's own state or configurations, which are rewritten below. Skip keys with a
    // lease, because the new map has no leases.
    for (const { key, value, lease } of old.entries()) {
      if (!key.startsWith(STATE) && !key.startsWith(CONFIGS) && !lease) map.apply([OpKind.put, key, value], context);
    }

    for (const [name, { clusterIdentity }] of next.groups) {
      if (clusterIdentity) put(IDENTITIES + name, clusterIdentity);
    }
    const groups = new Map(Array.from(next.groups, ([name, group]) => [name, withoutIdentity(group)]));
    const relocated = (config: ShardConfig): ShardConfig => ({
      number: config.number,
      shards: config.shards.map((name) => (name !== null && groups.has(name) ? name : null)),
      groups: config.groups.flatMap(({ name }) => groups.get(name) ?? []),
    });

    const { config, current, placements } = this.state;
    if (this.#currentConfig !== undefined) put(CONFIGS + current, relocated(this.#currentConfig));

    // A group that was joining, and is not in the backup, has no new address. So it leaves.
    const absent = config.groups.map(({ name }) => name).filter((name) => !groups.has(name));
    const newest = relocated(absent.length === 0 ? config : leaveGroups(config, absent));
    put(CONFIGS + newest.number, newest);
    put(CONFIG_KEY, newest);
    put(CURRENT_KEY, current);
    put(STORE_KEY, { id, floor, address });

    for (const { shard } of placements) {
      const copy = this.copies.get(shard);
      put(PLACEMENTS + shard, { owner: copy === undefined ? null : groups.get(copy.owner), epoch: floor, to: null });
    }
    return map;
  }
}
