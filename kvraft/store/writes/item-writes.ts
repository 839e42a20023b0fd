// The changes that all commands are made of: put, append and delete of an *item*, which is a key with its value.
//
// A put or an append checks the store's limits first, then records the old item in the undo log, and only then changes
// the keyspace. So if it is refused, it has changed nothing. The caller has already looked the key up, and passes
// `item`. The result returns through ../writer.ts.
//
// A key's *version* rises by one with each write. A new key starts above the version of every key that was ever
// deleted, so that a client cannot mistake a recreated key for the one that it has read.

import { chargeBytes, mustPause, utf8Length, type Steps } from "../../../runtime/index.js";
import { followsOldRule } from "../../../service/internal.js";
import { Refused, type Refusal, type Span } from "../../commands.js";
import type { Int64 } from "../../etcd-commands.js";
import { WHOLE_VALUE } from "../history/change-log.js";
import { isShort } from "../items/item-record.js";
import { sizeOf, type Item } from "../items/items.js";
import { appended, isStoredText, toStored, type StoredValue } from "../items/stored-value.js";
import { MAX_EAGER_DELETES, type Keyspace } from "../keyspace.js";
import { boundsOf } from "../reads.js";
import { MAX_VALUE_BYTES, refusalOf, type WriteContext } from "../refusals.js";
import type { Revision } from "./revision.js";

export const NO_LEASE = 0;

/**
 * Each entry of the undo log copies an item to the heap. Beyond this many, even a small range is deleted lazily, which
 * takes one entry for the whole range.
 */
const MAX_UNDO_ENTRIES = 8192;

export class ItemWrites {
  readonly #keys: Keyspace;
  readonly #revision: Revision;

  constructor(keys: Keyspace, revision: Revision) {
    this.#keys = keys;
    this.#revision = revision;
  }

  /** Returns the key's new version. */
  put(key: string, item: Item | undefined, value: StoredValue, lease: Int64, context: WriteContext): number | Refusal {
    chargeBytes(value.length);
    const bytes = sizeOf(value);
    const refusal = refusalOf(this.#keys, item, { key, value, bytes, lease }, context);
    if (refusal !== null) return refusal;

    // The value needs a buffer of its own, which `toStored` ensures. But from cluster version 2 on (`isUpgraded`),
    // the B+tree copies a short item anyway. And a touch puts the value that is stored already.
    const isCopiedByTree = isShort(key, bytes) && this.#keys.isUpgraded;
    const needsCopy = !isCopiedByTree && value !== item?.value;
    const stored = needsCopy ? toStored(value, bytes) : value;

    this.#revision.record(key, item ?? null);
    if (item === undefined) return this.#create(key, stored, bytes, lease, context);
    return this.#overwrite(item, stored, bytes, lease, context);
  }

  /** Appends to the text of an existing key, which keeps its lease. Returns the key's new version. */
  append(item: Item, text: string, context: WriteContext): number | Refusal {
    const { key, lease, value } = item;
    if (!isStoredText(value)) return [Refused.notText, 0, 0];

    chargeBytes(text.length);
    const bytes = item.bytes + utf8Length(text);
    // Check the size before concatenating, because V8 throws if the string gets too long.
    if (bytes > MAX_VALUE_BYTES) {
      return [Refused.valueBytes, bytes, Math.min(context.limits.valueBytes, MAX_VALUE_BYTES)];
    }
    const joined = appended(value, text, bytes);
    const refusal = refusalOf(this.#keys, item, { key, value: joined, bytes, lease }, context);
    if (refusal !== null) return refusal;

    // The old text is a prefix of the new one, so the history needs only its length. A rollback needs the text itself.
    // The lease table is the one part of the store that tracks whether a transaction is open.
    const mayRollBack = this.#keys.leases.isInTransaction;
    const isLengthEnough = !mayRollBack && !followsOldRule(context.rules, "appendsRecordWholeText");
    this.#revision.record(key, item, isLengthEnough ? value.length : WHOLE_VALUE);
    return this.#overwrite(item, joined, bytes, lease, context);
  }

  #create(key: string, value: StoredValue, bytes: number, lease: Int64, context: WriteContext): number {
    const version = this.#keys.deletedVersion + 1;
    // etcd counts a key's versions from 1, so its clients see `version - base`.
    const base = followsOldRule(context.rules, "itemsWithoutBase") ? 0 : version - 1;
    const modified = this.#revisionOfItem(context);
    this.#keys.add({ key, value, bytes, version, base, created: modified, modified, lease });
    return version;
  }

  #overwrite(item: Item, value: StoredValue, bytes: number, lease: Int64, context: WriteContext): number {
    const { key, base, created } = item;
    const version = item.version + 1;
    const modified = this.#revisionOfItem(context);
    this.#keys.change(item, { key, value, bytes, version, base, created, modified, lease });
    return version;
  }

  #revisionOfItem(context: WriteContext): number {
    return followsOldRule(context.rules, "itemsWithoutRevisions") ? 0 : this.#revision.number;
  }

  delete(item: Item, context: WriteContext): void {
    const keys = this.#keys;
    this.#revision.record(item.key, item);
    if (!followsOldRule(context.rules, "keyVersionsRestart")) {
      keys.deletedVersion = Math.max(keys.deletedVersion, item.version);
    }
    keys.delete(item);
  }

  /**
   * Deletes the keys in a span, and returns their number. A large delete is *lazy*: its keys vanish at once, but remain
   * in memory as *garbage* until they are collected (../keyspace.ts).
   */
  *deleteRange(span: Span, context: WriteContext): Steps<number> {
    const [from, to] = boundsOf(span);
    const count = this.#keys.items.countIn(from, to);

    if (this.#shouldDeleteLazily(count, context)) {
      const removed = yield* this.#keys.cut(from, to, context.rules);
      this.#revision.recordLazyDelete(removed);
    } else if (count > 0) {
      yield* this.#deleteOneByOne(from, count, context);
    }
    return count;
  }

  #shouldDeleteLazily(count: number, context: WriteContext): boolean {
    if (count > MAX_EAGER_DELETES) return true;

    if (followsOldRule(context.rules, "unboundedUndoLog")) return false;
    // A single key takes one entry of the undo log either way.
    return this.#revision.undoLogLength > MAX_UNDO_ENTRIES && count > 1;
  }

  *#deleteOneByOne(from: string, count: number, context: WriteContext): Steps {
    // Gather the items first, because the map must not change during an iteration.
    const items: Item[] = [];
    for (const item of this.#keys.items.from(from)) {
      items.push(item);
      if (items.length === count) break;
      if (mustPause()) yield;
    }

    for (const item of items) {
      this.delete(item, context);
      if (mustPause()) yield;
    }
  }
}
