// The state machine of the system group, the internal group that every node runs. It holds the users (users.ts), the
// cluster's identity (a random id), and the target: the members that the cluster should have. For changes of members
// (../node/membership/), it also records each group's first members, and the acknowledgements of shard maps.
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

/** Sets the target if its generation is the next one. Its layout must not change. */
export type TargetCommand = readonly [kind: typeof SET_TARGET, target: Target];

export const setTarget = (target: Target): TargetCommand => [SET_TARGET, target];

const BEGIN_GROUPS = 4;

/** Records the first members of those groups that have none yet. */
export type BeginCommand = readonly [kind: typeof BEGIN_GROUPS, groups: readonly string[]];

export const beginGroups = (groups: readonly string[]): BeginCommand => [BEGIN_GROUPS, groups];

const SET_IDENTITY = 5;

/** Sets the identity of the cluster, unless it has one. */
export type IdentityCommand = readonly [kind: typeof SET_IDENTITY, clusterIdentity: string];

export const setIdentity = (clusterIdentity: string): IdentityCommand => [SET_IDENTITY, clusterIdentity];

const SET_MAP_ACK = 6;

/** Records which members a shard map has, unless a later acknowledgement is there. */
export type MapAckCommand = readonly [kind: typeof SET_MAP_ACK, ack: MapAck];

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

  /**
   * Returns undefined for a group whose first members are not recorded. A cluster begins to record them only just
   * before its first change of members.
   */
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

  /** Returns false if the command was refused. */
  override apply(command: UserCommand | TargetCommand | BeginCommand | IdentityCommand | MapAckCommand): boolean {
    if (command[0] === SET_TARGET) return this.#setTarget(command);
    if (command[0] === BEGIN_GROUPS) return this.#begin(command);
    if (command[0] === SET_IDENTITY) return this.#setIdentity(command);
    if (command[0] === SET_MAP_ACK) return this.#recordMapAck(command);
    return super.apply(command);
  }

  /** A target is set by compare-and-swap on its generation, so that concurrent commands cannot undo each other. */
  #setTarget([, target]: TargetCommand): boolean {
    const nextGeneration = (this.#target?.generation ?? 0) + 1;
    if (target.generation !== nextGeneration) return false;
    this.#target = target;
    this.onTarget();
    return true;
  }

  #setIdentity([, clusterIdentity]: IdentityCommand): boolean {
    this.#clusterIdentity ??= clusterIdentity;
    return true;
  }

  #recordMapAck([, ack]: MapAckCommand): boolean {
    const { revision = 0, generation = 0 } = this.#mapAcks.get(ack.group) ?? {};
    const isOutdated = ack.revision === revision ? ack.generation < generation : ack.revision < revision;
    if (!isOutdated) this.#mapAcks.set(ack.group, ack);
    return !isOutdated;
  }

  #begin([, groups]: BeginCommand): boolean {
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
    const { removed, retiredKeys } = this;
    const hasMembers = this.#target !== null || this.#firstMembers.size > 0;
    const chunks = [
      { value: this.#target, isNeeded: hasMembers },
      { value: [...this.#firstMembers], isNeeded: hasMembers },
      { value: this.#clusterIdentity, isNeeded: this.#clusterIdentity !== null },
      { value: [...this.#mapAcks], isNeeded: this.#mapAcks.size > 0 },
      { value: retiredKeys, isNeeded: retiredKeys.length > 0 },
      { value: removed, isNeeded: removed.length > 0 },
    ];

    // `restore` identifies the chunks by position, so only those at the end can be left out.
    const count = chunks.findLastIndex(({ isNeeded }) => isNeeded) + 1;
    return [...super.snapshot(), ...chunks.slice(0, count).map(({ value }) => encode(value))];
  }

  /** Returns the state in a form that is the same on all replicas, which compare its hash. It is never restored. */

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
