// The state machine of the system group, the internal group that every node runs. It holds the users (users.ts), the
// cluster's identity (a random id), and the target: the members that the cluster should have. For changes of members
// (../membership/), it also records each group's first members, and the acknowledgements of shard maps.
//
// If the cluster is part of a sharded store, clients find it by the addresses in that store's shard map. The map's
// leader therefore acknowledges which members the map lists, and a new member becomes a voter only after that.

import type { MemberList } from "../../consensus/index.js";
import { decode, encode } from "../../runtime/index.js";
import type { Target } from "../protocol/admin.js";
import type { MapAck } from "../protocol/members.js";
import { UserStore, type UserCommand } from "./users.js";

/** The kinds 1, 2, 7 and 8 belong to `UserStore`. */
const SET_TARGET = 3;

/**
 * Sets the target if its generation is the next one. It needs cluster version 2 or later, and its layout must not
 * change.
 */
export type TargetCommand = readonly [kind: typeof SET_TARGET, target: Target];
/** Commands are tuples. Each `…At` object in this file names the positions of a command's fields. */
const TargetCommandAt = { target: 1 } as const;

export const setTarget = (target: Target): TargetCommand => [SET_TARGET, target];

const BEGIN_GROUPS = 4;

/** Records the first members of those groups that have none yet. It needs cluster version 2 or later. */
export type BeginCommand = readonly [kind: typeof BEGIN_GROUPS, groups: readonly string[]];
const BeginCommandAt = { groups: 1 } as const;

export const beginGroups = (groups: readonly string[]): BeginCommand => [BEGIN_GROUPS, groups];

const SET_IDENTITY = 5;

/** Sets the identity of the cluster, unless it has one. It needs cluster version 3. */
export type IdentityCommand = readonly [kind: typeof SET_IDENTITY, clusterIdentity: string];
const IdentityCommandAt = { clusterIdentity: 1 } as const;

export const setIdentity = (clusterIdentity: string): IdentityCommand => [SET_IDENTITY, clusterIdentity];

const SET_MAP_ACK = 6;

/** Records which members a shard map has, unless a later acknowledgement is there. It needs cluster version 3. */
export type MapAckCommand = readonly [kind: typeof SET_MAP_ACK, ack: MapAck];
const MapAckCommandAt = { ack: 1 } as const;

export const setMapAck = (ack: MapAck): MapAckCommand => [SET_MAP_ACK, ack];

/**
 * The members with which a group begins. "founders" stands for the nodes with which the cluster was created, and is
 * recorded if there is no target yet.
 */
type FirstMembers = MemberList | "founders";

export class SystemState extends UserStore {
  /** Called after the target or a group's first members have changed, while the log entry is still being applied. */
  onTarget: () => void = () => {};
  #target: Target | null = null;
  #clusterIdentity: string | null = null;
  #firstMembers = new Map<string, FirstMembers>();
  #mapAcks = new Map<string, MapAck>();

  /** The latest acknowledgement of a shard map for each key/value group. */
  get mapAcks(): ReadonlyMap<string, MapAck> {
    return this.#mapAcks;
  }

  /** The desired members, or null if the members have never been changed. */
  get target(): Target | null {
    return this.#target;
  }

  get clusterIdentity(): string | null {
    return this.#clusterIdentity;
  }

  /** Returns undefined for a group that has not begun, and for all groups until the members are about to change. */
  firstMembersOf(group: string): FirstMembers | undefined {
    return this.#firstMembers.get(group);
  }

  /**
   * Drops all that describes the cluster of a backup, and means nothing to the cluster that is restored from it: the
   * target, the first members, the maps' acknowledgements, and the identity. The new identity comes from node.json.
   */
  forgetMembers(): void {
    this.#clusterIdentity = null;
    this.#target = null;
    this.#firstMembers.clear();
    this.#mapAcks.clear();
  }

  /**
   * A target is set by compare-and-swap, so that concurrent commands cannot undo each other. Returns false if it was
   * not set.
   */
  override apply(command: UserCommand | TargetCommand | BeginCommand | IdentityCommand | MapAckCommand): boolean {
    if (command[0] === SET_MAP_ACK) return this.#recordMapAck(command[MapAckCommandAt.ack]);
    if (command[0] === SET_IDENTITY) {
      this.#clusterIdentity ??= command[IdentityCommandAt.clusterIdentity];
      return true;
    }
    if (command[0] === BEGIN_GROUPS) return this.#begin(command[BeginCommandAt.groups]);
    if (command[0] !== SET_TARGET) return super.apply(command);
    if (command[TargetCommandAt.target].generation !== (this.#target?.generation ?? 0) + 1) return false;
    this.#target = command[TargetCommandAt.target];
    this.onTarget();
    return true;
  }

  #recordMapAck(ack: MapAck): boolean {
    const { revision = 0, generation = 0 } = this.#mapAcks.get(ack.group) ?? {};
    // Compare the revisions, and the generations only if those are equal.
    const isOutdated = (ack.revision - revision || ack.generation - generation) < 0;
    if (!isOutdated) this.#mapAcks.set(ack.group, ack);
    return !isOutdated;
  }

  #begin(groups: readonly string[]): boolean {
    const target = this.#target;
    const first = target && {
      generation: target.generation,
      members: target.members.map(({ id, incarnation, address, isVoter }) => ({ id, incarnation, address, isVoter })),
    };
    for (const group of groups) if (!this.#firstMembers.has(group)) this.#firstMembers.set(group, first ?? "founders");
    this.onTarget();
    return true;
  }

  /**
   * The snapshot of cluster version 1 has only the users. Version 2 adds two chunks for the members, and version 3 up
   * to four more.
   */
  override snapshot(): Uint8Array[] {
    // The chunks are: users, target, first members, identity, map acknowledgements, retired keys, removed names.
    // `restore` identifies them by position, so only empty chunks at the end can be left out. That is why they are
    // built from the last to the first: each is omitted if it is empty and the one after it was omitted.
    const removed = this.removed.length === 0 ? [] : [encode(this.removed)];
    const retired = this.retiredKeys.length === 0 && removed.length === 0 ? [] : [encode(this.retiredKeys)];
    const mapAcks = this.#mapAcks.size === 0 && retired.length === 0 ? [] : [encode([...this.#mapAcks])];
    const identity = this.#clusterIdentity === null && mapAcks.length === 0 ? [] : [encode(this.#clusterIdentity)];

    if (this.#target === null && this.#firstMembers.size === 0 && identity.length === 0) return super.snapshot();
    const members = [encode(this.#target), encode([...this.#firstMembers])];
    return [...super.snapshot(), ...members, ...identity, ...mapAcks, ...retired, ...removed];
  }

  override canonicalSnapshot(): Uint8Array[] {
    const own = [this.#target, [...this.#firstMembers], this.#clusterIdentity, [...this.#mapAcks], this.retiredKeys];
    return [...super.canonicalSnapshot(), encode(own), encode(this.removed)];
  }

  override restore(chunks: Iterable<Uint8Array>): void {
    const [users, target, firstMembers, identity, mapAcks, retired, removed] = [...chunks];
    this.retiredKeys =
      retired === undefined ? [] : (decode(retired) as Uint8Array[]).map((each) => new Uint8Array(each));
    this.#clusterIdentity = identity === undefined ? null : (decode(identity) as string | null);
    this.#mapAcks = new Map(mapAcks && (decode(mapAcks) as [string, MapAck][]));
    super.restore(users === undefined ? [] : [users]);
    this.restoreRemoved(removed === undefined ? [] : (decode(removed) as string[]));
    this.#target = target === undefined ? null : (decode(target) as Target | null);
    this.#firstMembers = new Map(firstMembers && (decode(firstMembers) as [string, FirstMembers][]));
    this.onTarget();
  }
}
