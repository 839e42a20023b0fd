// Membership changes: their format in a plan, and their generation from a seed.

import { requiredFields, boolean, forkRandom, integer, listOf, type Random } from "../../../runtime/index.js";
import { chance, pick, shuffled } from "./random.js";
import { kinds, MOST_SERVERS, ms, server, serverOrAny, type Of } from "./shape.js";

/**
 * An operator's edit of the desired members. A `server` of null is the leader at that moment. An edit that does not fit
 * the desired members of that moment is skipped, so any part of a plan's changes is valid too.
 */
const change = kinds("type", {
  /**
   * Adds a server, or makes a voter of a learner. A removed server returns with its data, and a dead one with a new
   * disk.
   */
  add: { atMs: ms, server, isVoter: boolean },
  remove: { atMs: ms, server: serverOrAny },
  /** Replaces a member by one with a new id. With `isDead`, the old machine fails for good at that moment. */
  replace: { atMs: ms, server: serverOrAny, by: server, isDead: boolean },
  /** A member loses its disk, and returns `forMs` later under the same id, as a new incarnation. */
  wipe: { atMs: ms, server: serverOrAny, forMs: ms },
});
export type MemberChange = Of<typeof change>;

export const membersPlan = requiredFields(
  {
    /** This many servers, from 0 on, begin the cluster. The others start empty and wait to be added. */
    first: integer(1, MOST_SERVERS),
    changes: listOf(change, "changes"),
  },
  {
    /**
     * By server: how late it learns of new desired members, as if it lagged in the Raft group that stores them.
     * Default: at once.
     */
    lagMs: listOf(ms, "times"),
  },
);
export type MembersPlan = Of<typeof membersPlan>;

/**
 * The time that a replacement on whole nodes may spend waiting for clients to learn the new members. The manual allows
 * 10 s before the promotion, and 10 s before the removal.
 */
export const CLIENT_WAITS_MS = 2 * 10_000;

/** The smallest pool of machines. It lets three members grow to five. */
export const LEAST_POOL = 5;

/**
 * Generates changes for a pool of machines. They come in bursts, so that the desired members often change again before
 * they are reached.
 */
export function generateMembers(random: Random, pool: number, chaosMs: number): MembersPlan {
  // An even number of voters lets two changes have disjoint majorities (Ongaro, raft-dev, 2015).
  const first = pool > LEAST_POOL ? pick(random, [4, 5]) : pick(random, [1, 2, 3, 3, 3, 3, 4, 4]);
  const lag = forkRandom(random, "lag");
  const mostLagMs = pick(lag, [0, 50, 1000]);
  const lagMs = Array.from({ length: pool }, () => lag.int(0, mostLagMs));
  const count = random.int(1, 2 + Math.ceil(chaosMs / 1000));
  const times: number[] = [];
  while (times.length < count) {
    const last = times.at(-1);
    times.push(last !== undefined && chance(random, 0.4) ? last + random.int(0, 300) : random.int(0, chaosMs - 100));
  }
  // The generator follows the desired members as far as it can know them, so that most changes fit.
  const order = [...Array(pool).keys()];
  const inside = order.slice(0, first);
  const outside = order.slice(first);
  const changes = times.sort((a, b) => a - b).map((atMs) => generateChange(random, atMs, inside, outside));
  return { first, changes, lagMs };
}

function generateChange(random: Random, atMs: number, inside: number[], outside: number[]): MemberChange {
  const move = (from: number[], to: number[]): number => {
    const [one] = from.splice(shuffled(random, from.length)[0] as number, 1) as [number];
    to.push(one);
    return one;
  };
  const type = pick(random, [
    ...(outside.length > 0 ? (["add", "add", "replace", "replace"] as const) : []),
    ...(inside.length > 1 ? (["remove", "remove"] as const) : []),
    ...(inside.length > 2 ? (["wipe"] as const) : []),
  ]);
  const isLeader = chance(random, 0.3);
  switch (type) {
    case "add":
      return { type, atMs, server: move(outside, inside), isVoter: chance(random, 0.75) };
    case "remove":
      return { type, atMs, server: isLeader ? null : move(inside, outside) };
    case "replace": {
      const old = isLeader ? null : move(inside, []);
      const by = move(outside, inside);
      if (old !== null) outside.push(old);
      return { type, atMs, server: old, by, isDead: chance(random, 0.4) };
    }
    case "wipe":
      return { type, atMs, server: isLeader ? null : pick(random, inside), forMs: pick(random, [0, 50, 800]) };
  }
}

/** Describes a change briefly, in the same style as a fault. */
export function describeChange(one: MemberChange): string {
  const whom = one.server === null ? "the leader" : `S${one.server}`;
  switch (one.type) {
    case "add":
      return `add ${whom}${one.isVoter ? "" : " as a learner"}`;
    case "remove":
      return `remove ${whom}`;
    case "replace":
      return `replace ${whom}${one.isDead ? ", which dies," : ""} by S${one.by}`;
    case "wipe":
      return `replace the disk of ${whom}`;
  }
}
