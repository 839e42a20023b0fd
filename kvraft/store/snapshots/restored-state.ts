// Builds a store's state from the chunks of a snapshot of any cluster version, for `KvStore.restore`. store-snapshot.ts
// describes the format.
//
// The caller passes each chunk to `add`, and then calls `finish` until it returns false.
//
// A snapshot ends with the *history*: the recent changes, which only watches and reads of old revisions need. So a node
// that starts from its own snapshot can serve sooner if it *defers* them: it keeps up to 16 MiB of history undecoded,
// and decodes that after the restore. A node that is set to keep all history until etcd's Compact defers nothing.

import { decodePooled, InvariantError, KeySet, runToEnd } from "../../../runtime/index.js";
import { MIN_SERVING_VERSION } from "../../../service/internal.js";
import type { Value } from "../../commands.js";
import { utf8Of } from "../../keys.js";
import { toVersion1Key } from "../old/keys.js";
import { pastOf, WHOLE_VALUE, type Past } from "../history/change-log.js";
import { History, MAX_UNPACKED_BYTES } from "../history/history.js";
import { sizeOf, type Item } from "../items/items.js";
import { Keyspace } from "../keyspace.js";
import type { Granted } from "../leases/leases.js";
import type { LeaseRow } from "../leases/stored-forms.js";
import { spareBytes, type Retention } from "../history/retention.js";
import { ChunkKind, FORMAT, ITEM_CELLS, ItemAt, LEASE_CELLS, PAST_CELLS } from "./store-snapshot.js";
import { CHUNK_BYTES, TIMED_LEASE_CELLS, type Cell, type SnapshotHeader } from "./store-snapshot.js";
import { toStored } from "../items/stored-value.js";
import { damagedPage } from "../tree/records.js";

/**
 * A restore drops the single-key leases whose key is gone. It scans this many leases per step, in a few milliseconds.
 */
const SLICE_LEASES = 4096;
/** The position of the records in the chunk of a page. */
const PAGE_AT = 1;
/** A snapshot does not name its cluster version, but its fields show that it has at least one of these. */
const VERSION_OF_LEASE_CLOCK = 2;
const VERSION_OF_PAGES = 4;

function keyOfCell(cell: Value, hasByteKeys: boolean): string {
  if (typeof cell !== "string") return Buffer.from(cell).toString("latin1");
  return hasByteKeys ? utf8Of(cell) : toVersion1Key(cell);
}

/**
 * Reads the item whose cells begin at `at`. From cluster version 2 on, a row has one more cell, the *base*: the number
 * that is subtracted from the key's version for etcd's clients.
 *
 * The cells are read in place, because a snapshot may have millions of rows, and copying each would be slow.
 */
function itemAt(cells: readonly Cell[], at: number, hasBase: boolean, hasByteKeys: boolean): Item {
  const cell = cells[at + ItemAt.value];
  // In place of the text from before an append, a history row has its length.
  const value = typeof cell === "number" ? "" : (cell as Value);
  const bytes = sizeOf(value);
  return {
    key: keyOfCell(cells[at + ItemAt.key] as Value, hasByteKeys),
    value: toStored(value, bytes),
    bytes,
    version: cells[at + ItemAt.version] as number,
    base: hasBase ? (cells[at + ItemAt.base] as number) : 0,
    created: cells[at + ItemAt.created] as number,
    modified: cells[at + ItemAt.modified] as number,
    lease: cells[at + ItemAt.lease] as Item["lease"],
  };
}

/**
 * Reads a row of the history as the undo record (`Past`) of one change. The row has a revision, and then the key's item
 * before that revision. Version 0 means "absent".
 */
function changeAt(cells: readonly Cell[], at: number, hasBase: boolean, hasByteKeys: boolean): Past {
  const item = itemAt(cells, at + 1, hasBase, hasByteKeys);
  const cell = cells[at + 1 + ItemAt.value];
  // For an append, the value's cell has the length of the old text.
  const appendedAt = typeof cell === "number" ? cell : WHOLE_VALUE;
  return pastOf(cells[at] as number, item.key, item.version === 0 ? null : item, appendedAt);
}

/**
 * A chunk with a page is `[kind, bytes]`. If the page is long, its MessagePack encoding is:
 *
 *   byte 0   0x92, an array of two
 *   byte 1   the kind, a small negative integer
 *   byte 2   0xc6, "bin 32"
 *   3 to 6   the length of the page
 *   from 7   the page
 */
const PAGE_PREFIX = { array: 0x92, bin32: 0xc6, kindAt: 1, lengthAt: 3, bytes: 7 } as const;

/** Like `decode`, but a long page is a view of the chunk, which saves a seventh of a restore's time. */
function decodeChunk(bytes: Uint8Array): readonly Cell[] {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const page = bytes.subarray(PAGE_PREFIX.bytes);
  const [array, , type] = bytes;

  const hasPagePrefix = array === PAGE_PREFIX.array && type === PAGE_PREFIX.bin32 && page.length > 0;
  const isPage = hasPagePrefix && view.getUint32(PAGE_PREFIX.lengthAt) === page.length;
  if (isPage) return [view.getInt8(PAGE_PREFIX.kindAt), page];
  return decodePooled(bytes) as readonly Cell[];
}

/**
 * The MessagePack encoding of a chunk of 16 to 65,535 cells begins with:
 *
 *   byte 0   0xdc, "array 16"
 *   1 to 2   the number of cells, including the kind
 *   byte 3   the kind
 */
const ROWS_PREFIX = { array16: 0xdc, cellCountAt: 1, kindAt: 3, bytes: 4 } as const;
/** The widths of the rows that have a base. */
const BASED_ITEM_CELLS = ITEM_CELLS + 1;
const BASED_PAST_CELLS = PAST_CELLS + 1;
/** A chunk with fewer changes is decoded too quickly to be worth deferring. */
const MIN_DEFERRED_CHANGES = 256;

/** Returns the number of changes in a chunk of the history without decoding it, or 0 if it is in any other form. */
function countChanges(bytes: Uint8Array): number {
  if (bytes.length < ROWS_PREFIX.bytes || bytes[0] !== ROWS_PREFIX.array16) return 0;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const count = (view.getUint16(ROWS_PREFIX.cellCountAt) - 1) / BASED_PAST_CELLS;
  return view.getInt8(ROWS_PREFIX.kindAt) === ChunkKind.basedHistory && Number.isInteger(count) ? count : 0;
}

function* changesIn(bytes: Uint8Array, hasByteKeys: boolean): Generator<Past> {
  const cells = decodeChunk(bytes);
  for (let at = 1; at < cells.length; at += BASED_PAST_CELLS) yield changeAt(cells, at, true, hasByteKeys);
}

/** The state of a store while it is read from a snapshot. */
export class RestoredState {
  readonly keyspace = new Keyspace();
  readonly history = new History();
  revision = 0;
  /** The cluster version that the snapshot's format implies. */
  clusterVersion = 1;
  /** Bounds the history, because the snapshot may come from a node with more memory. */
  retention: Retention | undefined;
  /**
   * The keys seen so far in the history revision that is being restored. Cluster version 1 may have a row for every
   * write of a transaction; only a key's first row holds its state before the revision.
   */
  #seen = { revision: 0, keys: new KeySet() };
  /** The leases for which `finish` has yet to check that their key exists. */
  #leasesToCheck: Iterator<Granted, void> | undefined;
  #hasTtlPages = false;
  /** Whether the history may be decoded after the restore. The server then calls `History.decodeSaved`. */
  mayDeferHistory = false;
  hasDeferredHistory = false;
  /**
   * The number of keys if the snapshot has them all in rows, and otherwise 0. Rows load four times as slowly as pages,
   * so the server uses this to decide whether to replace the snapshot early.
   */
  unpagedKeys = 0;
  #hasItemPages = false;

  add(bytes: Uint8Array): void {
    if (this.mayDeferHistory && this.#deferHistory(bytes)) return;

    const { keyspace } = this;
    const hasByteKeys = keyspace.isUpgraded;
    const chunk = decodeChunk(bytes);
    const rows = function* (cells: number): Generator<readonly Cell[]> {
      for (let at = 1; at < chunk.length; at += cells) yield chunk.slice(at, at + cells);
    };
    const hasBase = chunk[0] === ChunkKind.basedItems || chunk[0] === ChunkKind.basedHistory;

    switch (chunk[0]) {
      case FORMAT:
        return this.#addHeader(chunk as unknown as SnapshotHeader);
      case ChunkKind.leases:
        for (const row of rows(LEASE_CELLS)) keyspace.leases.restore(row as unknown as LeaseRow);
        return;
      case ChunkKind.timedLeases:
        for (const row of rows(TIMED_LEASE_CELLS)) keyspace.leases.restore(row as unknown as LeaseRow);
        return;
      case ChunkKind.items:
      case ChunkKind.basedItems: {
        const rowCells = hasBase ? BASED_ITEM_CELLS : ITEM_CELLS;
        for (let at = 1; at < chunk.length; at += rowCells) keyspace.add(itemAt(chunk, at, hasBase, hasByteKeys));
        if (!this.#hasItemPages) this.unpagedKeys += (chunk.length - 1) / rowCells;
        return;
      }
      case ChunkKind.ttlPage:
        this.#expectPages();
        this.#hasTtlPages = true;
        return keyspace.leases.packed.restorePage(chunk[PAGE_AT]);
      case ChunkKind.itemPage:
        this.#expectPages();
        this.#hasItemPages = true;
        return keyspace.addPage(chunk[PAGE_AT], this.#hasTtlPages);
      case ChunkKind.history:
      case ChunkKind.basedHistory:
        return this.#addHistory(chunk, hasBase);
      default:
        throw new InvariantError(
          `the snapshot is of another version: format ${String(chunk[0])}; run the release that wrote it`,
        );
    }
  }

  /** Checks that the header allows pages. Only cluster version 4 writes them, so a page also reveals that version. */
  #expectPages(): void {
    // `#addHeader` has upgraded the keyspace if it has read a header of cluster version 2 or later.
    if (!this.keyspace.isUpgraded) throw damagedPage("the snapshot's header is missing or too old for it");
    this.clusterVersion = VERSION_OF_PAGES;
  }

  #addHeader([, revision, deletedVersion, historyRevisions, clockMs, ...later]: SnapshotHeader): void {
    const { history, keyspace } = this;
    const [term = 0, floor = 0, compacted = -1, ttlClockMs = 0, wallMs = 0, deadlines] = later;

    // The header does not name its cluster version. But only version 2 and later write the lease clock, and those
    // versions also store keys as bytes.
    if (clockMs !== undefined) {
      this.clusterVersion = VERSION_OF_LEASE_CLOCK;
      runToEnd(keyspace.upgradeInSteps());
    }

    this.revision = revision;
    keyspace.deletedVersion = deletedVersion;
    keyspace.floor = floor;
    keyspace.compacted = compacted;
    history.oldest = revision + 1 - historyRevisions;
    keyspace.leases.leaseClock.ms = clockMs ?? 0;
    keyspace.leases.leaseClock.term = term;
    keyspace.leases.ttlClock.set(ttlClockMs, wallMs, deadlines);
  }

  /**
   * Keeps a chunk of the history for later decoding if possible, and returns whether it did. The amount is limited,
   * because if the node takes a new snapshot in the meantime, it must decode all deferred chunks without a pause.
   */
  #deferHistory(bytes: Uint8Array): boolean {
    const { history, retention } = this;
    const count = countChanges(bytes);
    if (count < MIN_DEFERRED_CHANGES) return false;
    if (retention === undefined || retention.lastsUntilCompacted) return false;
    if (history.bytes >= Math.min(retention.historyBytes, MAX_UNPACKED_BYTES)) return false;

    // The generator decodes the chunk only when the history first asks for a change.
    const lazyChanges = changesIn(bytes, this.keyspace.isUpgraded);
    const estimatedBytes = CHUNK_BYTES;
    history.reserveSaved(lazyChanges, count, estimatedBytes, this.#maxHistoryBytes);
    this.hasDeferredHistory = true;
    return true;
  }

  #addHistory(chunk: readonly Cell[], hasBase: boolean): void {
    const { history, retention } = this;
    const maxBytes = this.#maxHistoryBytes;
    // The history decides by its usual limit whether to pack its changes. During a restore it may borrow spare memory,
    // but afterwards only if it is kept until etcd's Compact.
    const borrowsOnlyForRestore = retention !== undefined && !retention.lastsUntilCompacted;
    const usualBytes = borrowsOnlyForRestore ? retention.historyBytes : maxBytes;

    const rowCells = hasBase ? BASED_PAST_CELLS : PAST_CELLS;
    // Only a snapshot of cluster version 1, whose rows have no base, can have several rows for a key in one revision.
    const mayRepeatKeys = !hasBase;
    for (let at = 1; at < chunk.length; at += rowCells) {
      const past = changeAt(chunk, at, hasBase, this.keyspace.isUpgraded);
      if (!mayRepeatKeys || this.#isFirstOfKey(past)) history.add(past, maxBytes, usualBytes);
    }
  }

  #isFirstOfKey({ key, revision }: Past): boolean {
    if (revision !== this.#seen.revision) this.#seen = { revision, keys: new KeySet() };
    const isFirst = !this.#seen.keys.has(key);
    this.#seen.keys.add(key);
    return isFirst;
  }

  /** A snapshot has its history after its keys, so their size is known by then. */
  get #maxHistoryBytes(): number {
    const { history, keyspace, retention } = this;
    if (retention === undefined) return Infinity;
    // A snapshot does not reveal its exact cluster version, so the keys are measured by the current formula.
    return retention.historyBytes + spareBytes(retention, keyspace, MIN_SERVING_VERSION, history);
  }

  /**
   * Does one slice of the final clean-up. Returns true if more is left, so the caller must call it again.
   *
   * A key's own lease ends with the key. But a snapshot may hold such a lease without its key, if the key was deleted
   * but not yet garbage-collected. The clean-up drops those leases.
   */
  finish(): boolean {
    const { leases } = this.keyspace;
    // Cluster version 1 has no garbage with leases.
    if (!this.keyspace.isUpgraded) return false;
    // Pages are saved only while there is no garbage. So a snapshot with pages of TTL leases needs no check, which
    // saves visiting those many leases.
    this.#leasesToCheck ??= this.#hasTtlPages ? [].values() : leases.each();
    for (let left = SLICE_LEASES; left > 0; left--) {
      const lease = this.#leasesToCheck.next().value;
      if (lease === undefined) return false;
      if (lease.isDedicated && lease.keyCount === 0) leases.end(lease.id);
    }
    return true;
  }
}
