// The keys of a store, with everything that must change together with them: leases, the lengths of wait queues, and the
// count of bytes.
//
// A large range is deleted lazily. Its pages leave the tree at once, and its items become garbage that `collect` cleans
// up in slices. Garbage still counts as bytes and still holds its leases, but no result may depend on how much has been
// collected, because replicas collect at different times. So `collectUntilWithin` and `leaseOf` first collect what
// would change their result. The keys of a large lease are deleted lazily too (item-map.ts), and count as garbage in
// the same way.
//
// A wait queue is the set of keys under a lock's prefix. A *dedicated* lease belongs to one key, and ends
// with it. A method that returns `Steps` is a generator, which yields where the server may pause it.
//
// The *cluster version* selects the behaviour on which all replicas have agreed. `followsOldRule` tells
// whether a log entry of an earlier version must still be applied as it was then.

import { KeySet, mustPause, type Steps } from "../../runtime/index.js";
import { followsOldRule, type ApplyContext } from "../../service/internal.js";
import { isRemoval, type UndoEntry } from "./history/changeset.js";
import { isInQueue } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { isVersion1Key, toByteString } from "../keys.js";
import { toVersion1Key, upgradedKey } from "./old/keys.js";
import { countsTheSame, Footprint } from "./items/footprint.js";
import type { AttachedKey } from "./leases/granted.js";
import { ItemMap, type RemovedItems, type VisibleItems } from "./item-map.js";
import type { Item } from "./items/items.js";
import { needsKeyRef } from "./key-refs.js";
import { LARGE_LEASE_KEYS, Leases, type Granted } from "./leases/leases.js";
import { LockQueues, QUEUE_ROOTS } from "./lock-queues.js";
import { readPageWithSamples } from "./saved-items.js";
import type { KeyEncoder } from "./stored-commands.js";
import type { SortedList } from "./tree/sorted-list.js";

/** Larger ranges are deleted lazily. */
export const MAX_EAGER_DELETES = 512;
const BLOCK_ITEMS = 128;

export class Keyspace {
  readonly items = new ItemMap((item) => this.#footprint.count(item, -1));
  readonly leases = new Leases((key) => this.items.get(key), this.items.keyRefs);
  readonly queues = new LockQueues();
  /**
   * The highest version of any deleted key. New keys start above it, so a version that a client remembers is never
   * reused.
   */
  deletedVersion = 0;
  /**
   * If the cluster was restored from a backup, this is the revision at which it began again, and otherwise 0. A client
   * that has read at a lower revision may have seen writes that the backup lacks.
   */
  floor = 0;
  /**
   * The revision of the last compaction through etcd's API, or -1. Reads through kvraft's own API ignore it.
   */
  compacted = -1;
  /** Converts a key from the text that a client has sent to its stored form, which the upgrade changes. */
  encodeKey: KeyEncoder = toVersion1Key;
  readonly #footprint = new Footprint();
  /** The deleted ranges, each with the number of its items that have yet to be collected. */
  readonly #garbage: { readonly items: Iterator<Item>; left: number }[] = [];
  /**
   * Some non-ASCII keys are stored differently in cluster versions 1 and 2 (old/keys.ts). These are the keys that
   * `upgradeInSteps` will have to convert, and perhaps some that are garbage. Null from cluster version 2 on.
   */
  #version1Keys: KeySet | null = new KeySet();
  /**
   * Whether a key that a lease still lists is garbage. That is so if the key is absent, or if it has been put again
   * without this lease.
   */
  readonly #isDeleted = ({ key, lease }: Item): boolean =>
    this.#garbage.length > 0 && this.items.get(key)?.lease !== lease;

  /** Whether the keys have the form and the order of cluster version 2. */
  get isUpgraded(): boolean {
    return this.#version1Keys === null;
  }

  /**
   * Changes to the byte order of cluster version 2. It visits only the keys whose form changes.
   *
   * Garbage keeps its old form. That form would matter only for detaching a deleted key from its lease, and cluster
   * version 1 has done that at the time of the delete.
   */
  *upgradeInSteps(): Steps {
    const keys = this.#version1Keys?.values() ?? [];
    this.#version1Keys = null;
    this.encodeKey = toByteString;

    for (const key of keys) {
      if (mustPause()) yield;
      const item = this.items.get(key);
      if (item === undefined) continue;

      // Adding the new key first keeps a lease that is dedicated to the old one from ending.
      const moved = { ...item, key: upgradedKey(key) };
      this.#insert(moved);
      // A key's lease id can be stale, because a rollback in cluster version 1 may drop a lease but keep its key. A
      // later lease may have that id by now, and must not gain the key.
      const isListedByLease = this.leases.get(item.lease)?.keyFrom(key) === key;
      if (isListedByLease) this.attach(moved);
      this.delete(item);
    }
  }

  /**
   * Returns the estimated memory that `limits.stateBytes` bounds, including deleted items that are not yet
   * garbage-collected.
   */
  bytesIn(clusterVersion: number): number {
    return this.#footprint.bytes(this.leases.table, clusterVersion);
  }

  /** Returns the part of the estimated memory that lies on V8's heap, which `limits.heapBytes` bounds. */
  heapBytesIn(clusterVersion: number): number {
    return this.#footprint.heapBytes(this.leases.table, clusterVersion);
  }

  /** The memory of the objects around long text values, which `bytesIn` leaves out. Replicas may differ in it. */
  get uncountedBytes(): number {
    return this.#footprint.uncountedBytes;
  }

  /**
   * Collects garbage until a size is within `limit`, and returns false if all garbage is not enough for that. `bytes`
   * measures the size, which shrinks as garbage is collected.
   */
  collectUntilWithin(bytes: () => number, limit: number): boolean {
    while (bytes() > limit) {
      const hasMoreGarbage = this.collect(1);
      if (!hasMoreGarbage) return bytes() <= limit;
    }
    return true;
  }

  /**
   * Collects garbage until the store can grow by `bytes`, or none is left. `collectUntilWithin` then has nothing to
   * collect. `rules` is the cluster version.
   */
  *makeRoom(
    bytes: number,
    { limits: { stateBytes, heapBytes = Infinity }, rules }: Pick<ApplyContext, "limits" | "rules">,
  ): Steps {
    while (this.bytesIn(rules) + bytes > stateBytes || this.heapBytesIn(rules) + bytes > heapBytes) {
      if (!this.collect(1)) return;
      if (mustPause()) yield;
    }
  }

  /** Returns a lease, unless it is dedicated to one key and that key is deleted. */
  leaseOf(id: Int64): Granted | undefined {
    let lease = this.leases.get(id);
    if (lease?.isDedicated !== true || !this.hasGarbage || lease.keyCount === 0) return lease;

    // The lease's keys may be garbage. Detach such keys now, as `collect` would later, until a live key turns up or the
    // lease ends with its last key.
    while (lease !== undefined) {
      const key = lease.keyFrom("") as string;
      if (this.items.get(key)?.lease === id) return lease;
      this.leases.keys.detach(id, key);
      lease = this.leases.get(id);
    }
    return undefined;
  }

  /**
   * Whether a lease has a key that is not deleted. A large lease needs no search, because `cut` detaches deleted keys
   * from large leases at once.
   */
  hasKeys(id: Int64): boolean {
    const lease = this.leases.get(id);
    if (lease === undefined) return false;
    return (
      lease.keyCount > LARGE_LEASE_KEYS || [...lease.keysFrom("")].some((key) => this.items.get(key)?.lease === id)
    );
  }

  add(item: Item): void {
    this.#insert(item);
    this.attach(item);
  }

  /**
   * Adds the items of a page from a snapshot. If the snapshot also has pages of TTL leases (`hasTtlPages`), those
   * leases already name their keys, so the items need not be attached to them. Long keys are the exception
   * (key-refs.ts).
   */
  addPage(records: unknown, hasTtlPages: boolean): void {
    const mustAttach = (keyLength: number, lease: Int64): boolean =>
      lease !== 0 && (!hasTtlPages || needsKeyRef(keyLength) || this.leases.table.objectOf(lease) !== undefined);
    const { page, samples } = readPageWithSamples(records, mustAttach);
    this.items.append(page);

    // Most items only need to be counted, so `readPageWithSamples` groups those of equal size: each `item` here stands
    // for `count` items. An item that must be attached, or is in a wait queue, is never grouped with others.
    for (const { item, count } of samples) {
      this.queues.add(item.key);
      this.#footprint.count(item, count);
      if (mustAttach(item.key.length, item.lease)) this.attach(item);
    }
  }

  #insert(item: Item): void {
    if (this.#version1Keys !== null && isVersion1Key(item.key)) this.#version1Keys.add(item.key);
    this.items.add(item);
    this.queues.add(item.key);
    this.#footprint.count(item, 1);
  }

  attach(item: Item): void {
    this.leases.keys.attach(item, this.#isDeleted);
  }

  /** Replaces an item with its next version. */
  change(item: Item, next: Item): void {
    // Detach first, because the old lease may read the key from the record that is about to be replaced.
    if (item.lease !== next.lease) this.leases.keys.detach(item.lease, item.key);
    this.items.replace(item, next);

    if (!countsTheSame(item, next)) {
      this.#footprint.count(item, -1);
      this.#footprint.count(next, 1);
    }

    if (item.lease !== next.lease) {
      this.attach(next);
    } else if (next.lease !== 0) {
      this.leases.keys.update(next);
    }
  }

  delete(item: Item): void {
    this.leases.keys.detach(item.lease, item.key);
    this.queues.remove(item.key);
    this.#footprint.count(item, -1);
    this.items.delete(item);
    this.#untrackVersion1Key(item.key);
  }

  #untrackVersion1Key(key: string): void {
    const keys = this.#version1Keys;
    if (keys !== null && keys.size > 0 && keys.has(key) && this.items.get(key) === undefined) keys.delete(key);
  }

  /** Deletes a non-empty key range in O(log n), and returns its items. `collect` frees them later. */
  *cut(from: string, to: string, clusterVersion: number): Steps<RemovedItems> {
    const removed = this.items.cut(from, to);
    this.leases.keys.detachRangeFromLargeLeases(from, to);
    yield* this.#noteDeleted(removed);
    this.#garbage.push({ items: removed.all.from(), left: removed.all.size });

    if (followsOldRule(clusterVersion, "eagerDetaching") && this.leases.size > 0) yield* this.#collectIfLeased(removed);
    return removed;
  }

  *#collectIfLeased(removed: VisibleItems): Steps {
    for (const { lease } of removed.all.from()) {
      if (!this.hasGarbage) break;
      if (lease !== 0) {
        // This leaves no garbage, so the check above ends the loop.
        yield* this.collectAll();
      } else if (mustPause()) {
        yield;
      }
    }
  }

  /** Ends a lease with many keys, marks them as deleted in O(log n), and returns them. `collect` frees them later. */
  *revokeLazily(id: Int64): Steps<RemovedItems> {
    const removed = this.items.hide(id, this.leases.end(id)?.keyList as SortedList<AttachedKey>);
    yield* this.#noteDeleted(removed);
    return removed;
  }

  /** Does the part of a lazy delete that cannot wait: it updates `deletedVersion` and the wait queues. */
  *#noteDeleted(removed: RemovedItems): Steps {
    this.deletedVersion = Math.max(this.deletedVersion, removed.all.maxVersion);
    for (const root of QUEUE_ROOTS) {
      for (const item of removed.from(root)) {
        if (!item.key.startsWith(root)) break;
        this.queues.remove(item.key);
        if (mustPause()) yield;
      }
    }
  }

  /** Undoes a refused transaction by its undo log, and brings back the leases that it has ended. */
  *rollBack(undoLog: readonly UndoEntry[], clusterVersion: number): Steps {
    if (undoLog.some(isRemoval)) yield* this.collectAll();

    // Undoing a write deletes the key and restores its old item. The delete ends a lease that is dedicated to the key,
    // so the restore must revive that lease.
    const revivesAll = !followsOldRule(clusterVersion, "rollbackLosesLease");
    const endedBefore = revivesAll ? undefined : this.leases.idsEndedInTransaction();
    const restore = (item: Item): void => {
      if (revivesAll || endedBefore?.has(item.lease)) this.leases.revive(item.lease);
      this.add(item);
    };

    for (const entry of undoLog.toReversed()) {
      if (mustPause()) yield;
      if (isRemoval(entry)) {
        for (const item of entry.from()) {
          restore(item);
          if (mustPause()) yield;
        }
        continue;
      }
      const item = this.items.get(entry.key);
      if (item !== undefined) this.delete(item);
      if (entry.before !== null) restore(entry.before);
    }
  }

  /** Returns how many keys other than `key`, which exists, are in a wait queue. */
  *countOthersIn(queue: string, key: string): Steps<number> {
    let length = this.queues.lengthOf(queue);
    if (length === undefined) {
      // The index does not cover this prefix, so count its keys.
      length = 0;
      for (const item of this.items.from(queue)) {
        if (!item.key.startsWith(queue)) break;
        if (isInQueue(queue, item.key)) length++;
        if (mustPause()) yield;
      }
    }
    return length - Number(isInQueue(queue, key));
  }

  get hasGarbage(): boolean {
    return this.#garbage.length > 0 || this.items.hasHidden;
  }

  *collectAll(): Steps {
    while (this.collect(1)) if (mustPause()) yield;
  }

  /** Garbage-collects about `count` deleted items, in whole blocks. Returns whether more are left. */
  collect(count: number): boolean {
    let left = count;
    while (left > 0 && this.hasGarbage) {
      // The deleted ranges come first, and then the keys of revoked leases.
      const collected = this.#collectBlock();
      left -= collected > 0 ? collected : this.items.purgeHidden();
    }
    return this.hasGarbage;
  }

  /** Collects a block of a deleted range, and returns the number of its items, or 0 if no range is left. */
  #collectBlock(): number {
    const range = this.#garbage.at(-1);
    if (range === undefined) return 0;
    const count = Math.min(range.left, BLOCK_ITEMS);
    range.left -= count;
    if (range.left === 0) this.#garbage.pop();

    for (let i = 0; i < count; i++) {
      const item = range.items.next().value as Item;
      if (item.lease !== 0) this.#detachGarbage(item);
      this.items.noteFreed(item);
      this.#untrackVersion1Key(item.key);
    }
    return count;
  }

  /** Detaches a deleted item's key from its lease. If the lease no longer exists, it does nothing. */
  #detachGarbage({ key, lease }: Item): void {
    // A lease without keys is a new one that reuses the id.
    if (this.leases.get(lease)?.keyCount === 0) return;
    const wasPutAgainWithLease = this.items.get(key)?.lease === lease;
    if (!wasPutAgainWithLease) this.leases.keys.detach(lease, key);
  }
}
