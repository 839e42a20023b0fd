// Revokes the leases of users that were removed, or may no longer write, as soon as those leases have no keys.
//
// Such a lease can never get a key again, but would take space until its TTL ends, which may be in 100 years. A lease
// that has keys keeps its TTL, because its holder may still rely on a lock.
//
// Users are replicated in another log than leases, so the entry that removes a user cannot end its leases. Instead the
// store's leader searches for them periodically. That also finds those that an earlier leader has missed, or that have
// moved here from another Raft group.

import { KvraftError, type Clock } from "../../runtime/index.js";
import type { ReadableState } from "../../service/internal.js";
import { OpKind, type LeaderOp } from "../commands.js";
import type { Granted, Leases } from "../store/leases/leases.js";

/** The users that may write at least one key. */
export interface Writers {
  /** Answers from this node's replica of the users, which may be stale. */
  has(user: string): boolean;
  /** Returns the names with a linearizable read. @throws KvraftError */
  read(): Promise<ReadonlySet<string>>;
}

export interface OrphanOptions {
  readonly clock: Clock;
  readonly leases: () => Leases;
  readonly propose: (op: LeaderOp) => Promise<unknown>;
  readonly replica: ReadableState;
  readonly writers: Writers;
  readonly term: number;
  /** The most leases that one entry may name. */
  readonly maxIds: number;
}

const INTERVAL_MS = 500;
/** A search visits this many leases at a time, and then pauses, so that it takes a small share of the thread. */
const SLICE_LEASES = 4096;
const SLICE_PAUSE_MS = 10;
/** With an argument for limits, even an empty one, `whenReadable` returns its callback's result and may reject. */
const NO_WAIT_LIMITS = {};

/** Runs until `signal` is aborted. */
export async function endOrphanLeases(options: OrphanOptions, signal: AbortSignal): Promise<void> {
  const { clock, leases, writers } = options;
  while (!signal.aborted) {
    try {
      await clock.sleep(INTERVAL_MS, signal);
      const suspects = new Set([...leases().table.owners].filter((owner) => !writers.has(owner)));
      // `objects` is the table of all leases but the packed TTLs of single keys, which have no owner.
      const all = suspects.size === 0 ? [] : leases().table.objects.slice();
      for (let at = 0; at < all.length; at += SLICE_LEASES) {
        const isSuspect = ({ owner = "" }: Granted): boolean => suspects.has(owner);
        await endIfEmpty(options, all.slice(at, at + SLICE_LEASES).filter(isSuspect));
        await clock.sleep(SLICE_PAUSE_MS, signal);
      }
    } catch (error) {
      // The next round tries again after lost leadership, overload or a timeout.
      if (!signal.aborted && !(error instanceof KvraftError)) throw error;
    }
  }
}

async function endIfEmpty(options: OrphanOptions, suspects: readonly Granted[]): Promise<void> {
  const { maxIds, propose, replica, term, writers } = options;
  // A lease that has ended meanwhile has left the lease table, and its `tableIndex` there is -1.
  const isEmpty = ({ keyCount, tableIndex }: Granted): boolean => tableIndex >= 0 && keyCount === 0;
  if (!suspects.some(isEmpty)) return;

  // This node's replica of the users may not have a new user yet, so confirm the suspicion with a linearizable read.
  const current = await writers.read();
  const orphans = suspects.filter(({ owner = "" }) => !current.has(owner));

  /** Proposes the end of those leases that are empty at this moment. */
  const expire = (batch: readonly Granted[]): Promise<unknown> | undefined => {
    const ids = batch.filter(isEmpty).map(({ id }) => id);
    if (ids.length === 0) return undefined;
    // A put that was authorized before its user was removed may precede this entry in the log, and attach a key. The
    // final `true` is `ifEmpty`, which spares the lease then.
    return propose([OpKind.expire, term, ids, true]);
  };

  for (let at = 0; at < orphans.length; at += maxIds) {
    // A long transaction is applied in slices. Between two of them a lease may seem empty, and yet get its keys back by
    // a rollback. So wait until no entry is half applied.
    await replica.whenReadable(() => expire(orphans.slice(at, at + maxIds)), NO_WAIT_LIMITS);
  }
}
