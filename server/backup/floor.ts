// Computes the floor: the first revision of a cluster that is restored from a backup. It must be above all revisions
// that the old cluster gave out, even after the backup, so that no fencing token repeats. A fixed step above the
// backup's revision would repeat numbers at the second restore from one file. So the floor follows the time of day,
// faster than any cluster writes.
//
// There are two scales. The small one counts 250 revisions per millisecond since 2026, and stays within 14 digits. The
// large one counts microseconds since 1970. A store that has reached the large scale stays on it.

import { followsOldRule } from "../../service/internal.js";

/** This leaves 10^15 revisions before numbers stop being exact. */
export const MAX_FLOOR = 8e15;
/** Lua's JSON library writes 14 significant digits, so its etcd clients cannot name a higher revision. */
export const SMALL_LIMIT = 1e14;
/** The small scale reaches its limit in 2038. */
const SMALL_SCALE = { sinceMs: Date.UTC(2026, 0, 1), revisionsPerMs: 250 };
/** The large scale counts from 1970. */
const MICROSECONDS_PER_MS = 1000;

/** Returns the revision that the time of day gives on the scale of a store whose highest number is `known`. */
export function revisionOfClock(nowMs: number, known: number): number {
  const small = (nowMs - SMALL_SCALE.sinceMs) * SMALL_SCALE.revisionsPerMs;
  return small > 0 && Math.max(small, known) < SMALL_LIMIT ? small : nowMs * MICROSECONDS_PER_MS;
}

/**
 * Returns a warning about revisions that could fall. A backup does not show whether a later restore has moved its store
 * to the large scale, so restoring it could take the store back to the small one.
 */
export function scaleWarning(floor: number, nowMs: number): string {
  if (floor >= SMALL_LIMIT) {
    const what = "a later restore of an existing backup with smaller revisions would lower them";
    return `revisions now have more than 14 digits, and ${what}; take a new backup, and restore older ones only with above (--above)`;
  }
  const advice = `discard this restore, and repeat it with above (--above) ${nowMs * MICROSECONDS_PER_MS}`;
  return `if the old cluster had revisions of 16 digits, from a restore after this backup was taken, ${advice}`;
}

/** Returns the floor for a backup of this cluster version, whose highest revision, version or epoch is `known`. */
export function floorAt(nowMs: number, known: number, clusterVersion: number): number {
  return Math.max(known + 1, lowestFloorAt(nowMs, known, clusterVersion));
}

/** Returns the floor that the time of day alone gives, on the scale of such a backup. */
export function lowestFloorAt(nowMs: number, known: number, clusterVersion: number): number {
  return revisionOfClock(nowMs, followsOldRule(clusterVersion, "largeRestoreScale") ? Infinity : known);
}
