// Keeps a client from talking to the wrong cluster. A client's home is the cluster that it first met. An address says
// little about that, because machines are reused, so the client believes a node only by two ids in its handshake: the
// cluster's random identity, and the instance id, which changes with each restore from a backup. discovery.ts asks this
// file about each link, which holds the client's connections to one address. The seeds are the links to the addresses
// that the program gave.
//
// - If the seeds lead to several clusters, the home is that of most of them. A tie is an error. A seed that is down
//   does not count.
// - It is an error too if the seeds lead to a cluster and to a restore of it, and both have a leader.
// - If the client is given an identity beforehand, no other identity counts, however many addresses lead to it. For
//   example, the map of a sharded store records the identity of each group's cluster.
// - A node without an identity counts if the home has none either, or if the home lists that node's boot id, the
//   random id of its process.
// - The home moves only to a restore of itself, and only while it has no leader. The client does not look for a restore
//   at the addresses of removed members, because those machines may serve something else by now.
//
// Each instance has a floor (`floorOf`), the revision at which it began. The original cluster has floor 0, and a later
// restore has a higher one. A trial restore, which is a copy for testing a backup, has a negative floor. A named
// restore comes from a backup without an identity, so only the cluster's name ties it to the original.

import { identityRefusal, isNamedRestore, RefusedError, type InstanceId } from "../../transport/index.js";
import { addressText } from "../config/address-text.js";
import { floorOf, isRestoreOf } from "../protocol/instance.js";
import type { Membership } from "../protocol/members.js";
import { describeSplit, SPLIT_ADVICE } from "../protocol/split.js";
import { UNPROVEN } from "../protocol/status.js";
import type { Link } from "./link.js";

const OUTDATED = "it belongs to the cluster as it was before a restore; stop that node, and keep its data";
const NOT_FOLLOWED =
  "it belongs to a restored copy of the cluster, and the original still serves or has removed this address; " +
  "to use the copy, stop the original and give this client the copy's addresses";

/** Adds a second remedy to the refusal by another cluster. A client never leaves the cluster that it first met. */
export const withRestartAdvice = (refusal: string): string =>
  `${refusal}, or restart this client if its cluster was wiped and has begun anew`;

/** The state of a client from which it decides which links to use. */
export interface Survey {
  readonly seeds: readonly Link[];
  readonly links: readonly Link[];
  /**
   * The links that are trusted as soon as they lead to the home, or to a restore that the client moves to; see
   * fallback-links.ts.
   */
  readonly fallbacks: readonly Link[];
  /** The newest members that a node of the home has listed. */
  readonly listed: Membership | null;
  /** Whether the client has waited long enough for the seeds that have not answered. */
  readonly isOverdue: boolean;
  /** Whether the client still waits for a reply that is on its way. That wait is the longer one. */
  readonly isPatient: boolean;
  /** The seeds whose nodes accept no login yet, for as long as the client waits for them. */
  readonly busy: readonly Link[];
}

export class Home {
  /**
   * The identity of the home. It is null until the client has met one, which a cluster without persistence never has.
   */
  identity: string | null = null;
  /** Whether the client has accepted any node yet. */
  isKnown = false;
  /** Set while the seeds lead to several clusters, none of which has most of them, or to both sides of a split. */
  conflict: string | null = null;
  /** Whether the client has found a restore of its home, and stays only because the home may still have a leader. */
  hasSuccessor = false;
  /**
   * The home's instance id: undefined while it is not known, and null for a cluster that was never restored. The client
   * never returns to an earlier instance, whose fencing tokens are lower.
   */
  #instance: InstanceId | undefined;
  readonly #isIdentityGiven: boolean;

  /** `identity` is that of the home, if the client knows it beforehand. */
  constructor(identity?: string) {
    this.identity = identity ?? null;
    this.#isIdentityGiven = identity !== undefined;
  }

  /**
   * Sets each connected link's `objection`, the reason not to use it. Returns true if the home has moved to a restored
   * cluster.
   */
  review(survey: Survey): boolean {
    const connected = survey.links.filter(({ isReady }) => isReady);
    const hasMoved = this.#followRestore(connected.filter((link) => link.isTrusted || survey.fallbacks.includes(link)));
    for (const fallback of survey.fallbacks) fallback.isTrusted ||= this.includes(fallback);

    const trusted = connected.filter(({ isTrusted }) => isTrusted);
    if (this.identity === null) {
      this.#choose(trusted, survey);
    } else if (this.#instance === undefined) {
      this.#instance = latestInstanceOf(trusted, this.identity);
    }
    // If `#choose` has found no identity, the home may be a cluster that has none. Its instance still counts.
    if (this.identity === null && this.#instance === undefined) this.#instance = instanceWithoutIdentityOf(trusted);

    // After a move, the list of members is that of the cluster which the client has left.
    const listed = hasMoved ? null : survey.listed;
    for (const link of connected) link.objection = this.#objectionTo(link, listed);
    this.isKnown ||= trusted.some(({ objection }) => objection === null);
    return hasMoved;
  }

  /** Whether a link's handshake proves that it leads to the home. */
  includes({ isReady, identity, instanceId }: Link): boolean {
    return (
      isReady &&
      identity !== null &&
      identity === this.identity &&
      instanceId !== undefined &&
      instanceId === this.#instance
    );
  }

  /** The error for a client that cannot choose its home. */
  refusal(): RefusedError | null {
    return this.conflict === null ? null : new RefusedError("cluster", this.conflict);
  }

  /**
   * Returns the error for one link whose node has shown another identity than the home's, or null. A named restore is
   * exempt, because it got a new identity although it may continue the home.
   */
  refusalOf({ identity, instanceId = this.#instance, address }: Link): RefusedError | null {
    return isNamedRestore(instanceId) ? null : identityRefusal(identity, this.identity, addressText(address));
  }

  /** Moves to the latest restore of the home that a link leads to, unless the home still has a leader. */
  #followRestore(trusted: readonly Link[]): boolean {
    const [successor] = trusted
      .filter((link) => !link.isRetired && this.#isRestoreOfHome(link))
      .sort((a, b) => floorOf(b.instanceId) - floorOf(a.instanceId));
    const homeHasLeader = trusted.some(
      (link) => link.isUsable && link.instanceId === this.#instance && link.mayHaveLeader,
    );
    this.hasSuccessor = successor !== undefined && homeHasLeader;
    if (successor === undefined || homeHasLeader) return false;
    successor.isTrusted = true;
    this.identity = successor.identity;
    this.#instance = successor.instanceId;
    return true;
  }

  #isRestoreOfHome({ identity, instanceId }: Link): boolean {
    // Only a higher floor can be a later restore. That also rules out a trial restore.
    if (!this.isKnown || floorOf(instanceId) <= floorOf(this.#instance)) return false;
    if (this.#isIdentityGiven) return identity === this.identity;

    const canCompareIdentities = this.identity !== null && identity !== null && !isNamedRestore(instanceId);
    return canCompareIdentities ? identity === this.identity : true;
  }

  /** Takes the identity of the home, as soon as the links leave no doubt about it. */
  #choose(trusted: readonly Link[], survey: Survey): void {
    const { seeds, listed, isOverdue, busy } = survey;
    const candidates = trusted.filter(({ instanceId }) => {
      return instanceId !== undefined && (this.#instance === undefined || instanceId === this.#instance);
    });
    // The cluster that the client already uses may have got an identity by an upgrade. The client knows its nodes by
    // their boot ids, or, if they have restarted since the list, by their ids and addresses.
    const isKnownNode = (link: Link): boolean => isListed(link, listed) || (this.isKnown && isAtMember(link, listed));
    const upgraded = candidates.find((link) => link.identity !== null && isKnownNode(link));

    // A camp is the seeds that lead to one cluster. `first` and `second` are the two largest.
    const camps = campsOf(candidates.filter((link) => seeds.includes(link) && !link.isRetired));
    const [first = [], second = []] = camps;
    // The link whose cluster is about to be chosen.
    const favourite = upgraded ?? first[0];
    this.conflict = null;
    if (favourite === undefined || favourite.identity === null) return;

    const isDoneWaiting = isOverdue || seeds.every(({ wasTried }) => wasTried);
    if (upgraded === undefined) {
      const sides = sidesOfSplits(camps);
      if (mayMisjudgeSplit(first, sides.flat(2), survey)) return;

      const split = sides.find((pair) => pair.every(hasLeader));
      if (split !== undefined) {
        this.conflict = describeLedSplit(split.flat());
        return;
      }
    }

    // If the largest camp has no majority of the seeds, and does not list them all as members, a rival may still win.
    const isContested =
      upgraded === undefined && 2 * first.length <= seeds.length && !first.some((link) => listsAll(link, seeds));
    if (isContested) {
      // Wait while seeds have yet to answer, or while the busy seeds could put the second camp ahead.
      const isListedByFirst = (seed: Link): boolean => first.some((link) => listsAll(link, [seed]));
      const mayBeRivals = busy.filter((seed) => !isListedByFirst(seed));
      if (!isDoneWaiting || second.length + mayBeRivals.length > first.length) return;

      const [rival] = second;
      if (rival !== undefined && second.length === first.length) {
        // Wait if the tie may go away: a camp without an identity may be about to show the favourite's, and a busy seed
        // may join either camp.
        if (rival.identity === null || busy.length > 0) return;
        // Two instances of one cluster are no conflict here, because at most one has a leader. The first one wins.
        if (rival.identity !== favourite.identity) {
          this.conflict = describeTie(camps);
          return;
        }
      }
    }

    this.identity = favourite.identity;
    this.#instance = favourite.instanceId;
  }

  /** Returns the reason not to use a link, or null. */
  #objectionTo(link: Link, listed: Membership | null): string | null {
    const { identity, instanceId = this.#instance } = link;
    const foreign = this.refusalOf(link);
    if (foreign !== null) return foreign.message;
    if (this.#instance !== undefined && instanceId !== this.#instance) {
      // A trial restore has a lower floor too, a negative one, but it is no earlier instance.
      const isEarlierInstance = floorOf(instanceId) < floorOf(this.#instance) && floorOf(instanceId) >= 0;
      return isEarlierInstance ? OUTDATED : NOT_FOLLOWED;
    }

    // The node may yet prove that it belongs to the home, by an identity or by appearing in the list of members.
    const isOwn = identity === this.identity || (identity === null && isListed(link, listed));
    return isOwn ? null : UNPROVEN;
  }
}

function instanceWithoutIdentityOf(links: readonly Link[]): InstanceId | undefined {
  return links.find(({ identity, instanceId }) => identity === null && instanceId !== undefined)?.instanceId;
}

function latestInstanceOf(links: readonly Link[], identity: string): InstanceId | undefined {
  const instances = links.filter((link) => link.identity === identity).map(({ instanceId }) => instanceId);
  return instances.sort((a, b) => floorOf(b) - floorOf(a))[0];
}

/**
 * Groups links by their cluster. The largest group comes first. Among equal ones, it is that with a leader, and then
 * the latest instance.
 */
function campsOf(links: readonly Link[]): Link[][] {
  const keyOf = ({ identity, instanceId }: Link): string => `${identity} ${instanceId}`;
  return [...new Set(links.map(keyOf))]
    .map((key) => links.filter((link) => keyOf(link) === key))
    .sort(
      (a, b) =>
        b.length - a.length ||
        Number(hasLeader(b)) - Number(hasLeader(a)) ||
        floorOf(b[0]?.instanceId) - floorOf(a[0]?.instanceId),
    );
}

function hasLeader(camp: readonly Link[]): boolean {
  return camp.some(({ mayHaveLeader }) => mayHaveLeader);
}

/** Returns the pairs of camps of which one is a restore of the other. */
function sidesOfSplits(camps: readonly Link[][]): [restored: Link[], old: Link[]][] {
  return camps.flatMap((restored) => {
    const earlier = camps.filter((old) => isRestoreOf(restored[0] as Link, old[0] as Link));
    return earlier.map((old): [Link[], Link[]] => [restored, old]);
  });
}

/**
 * Whether the client should wait before it decides if its seeds lead to both sides of a split. `first` is the largest
 * camp, and `onSides` has the links to the sides that have answered.
 */
function mayMisjudgeSplit(first: readonly Link[], onSides: readonly Link[], survey: Survey): boolean {
  const { seeds, isOverdue, isPatient } = survey;
  // Only its list of members says whether a node has a leader. On a slow link, that arrives after the choice is
  // overdue.
  const lacksList = ({ list }: Link): boolean => list === null;
  if (isPatient && onSides.some(lacksList)) return true;

  // A seed that has not answered may be the other side, unless a node lists it and knows of no split.
  const isVouchedFor = (seed: Link): boolean =>
    first.some((link) => listsAll(link, [seed]) && link.list?.cluster.split === undefined);
  if (seeds.every((seed) => seed.wasTried || isVouchedFor(seed))) return false;

  // If all links are slow, the other seeds answer while the first list is on its way.
  return !isOverdue || (isPatient && first.every(lacksList));
}

function describeLedSplit(links: readonly Link[]): string {
  const sightings = links.map(({ address, instanceId = null }) => ({ address: addressText(address), instanceId }));
  return `${describeSplit(sightings)}. Give the addresses of one side only; ${SPLIT_ADVICE}`;
}

/** Whether the list of members has the boot id of the node behind the link. */
function isListed({ end }: Link, listed: Membership | null): boolean {
  return end.bootId !== "" && listed?.members.some(({ bootId }) => bootId === end.bootId) === true;
}

/**
 * Whether the link reaches a listed member's id at that member's address. The node may have restarted since it was
 * listed.
 */
function isAtMember(link: Link, listed: Membership | null): boolean {
  return listed?.members.some((member) => member.id === link.nodeId && link.isAt(member)) === true;
}

/** Whether the members of the node behind `link` include every seed. */
function listsAll({ list }: Link, seeds: readonly Link[]): boolean {
  return list !== null && seeds.every((seed) => list.members.some((member) => seed.isAt(member)));
}

function describeTie(camps: readonly (readonly Link[])[]): string {
  const parts = camps.map((camp) => {
    const addresses = camp.map(({ address }) => addressText(address)).join(", ");
    return `cluster ${camp[0]?.identity ?? "without an identity"} at ${addresses}`;
  });
  return `the addresses lead to different clusters: ${parts.join("; ")}. Give the addresses of one cluster only`;
}
