// The store's snapshot format: a header chunk, followed by chunks of leases, items and history. Each of those is a flat array
// that starts with its `ChunkKind` and continues with rows of a fixed number of cells. A key is stored as text if it is valid
// UTF-8, and otherwise as bytes. From cluster version 4 on, a chunk may instead hold a page of records (tree/saved-pages.ts), which
// is much faster to write and to load. A shard always moves as rows, because its target may run an earlier release.

import { decode, encodeBriefly, InvariantError, runToEnd } from "../../runtime/index.js";
import { SINCE, supports } from "../../service/internal.js";
import type { Value } from "../commands.js";
import { decodeUtf8, isAscii, toVersion1Key, utf8Of } from "../keys.js";
import { pastOf, type Past } from "./change-log.js";
import { History } from "./history.js";
import { costOf, ITEM_BYTES, sizeOf, type Item } from "./items.js";
import { Keyspace } from "./keyspace.js";
import type { Granted, LeaseRow, TimedLeaseRow } from "./leases.js";
import { spareBytes, type Retention } from "./retention.js";
import { fromStored, toStored } from "./stored-value.js";
import { damagedPage } from "./tree/records.js";
import { savedPages } from "./tree/saved-pages.js";
import type { CohortRow } from "./wall-deadlines.js";

/**
 * The first chunk of a snapshot. `historyRevisions` counts the revisions in the history. Cluster version 2 adds the lease
 * clock, the revision at which a restored cluster began, and the mark of etcd's compaction. Version 3 adds the TTL clock, and
 * version 4 the wall-clock deadlines.
 */
export type SnapshotHeader = readonly [
  format: number,
  revision: number,
  deletedVersion: number,
  historyRevisions: number,
  leaseClockMs?: number,
  leaseTerm?: number,
  floor?: number,
  compacted?: number,
  ttlClockMs?: number,
  wallMs?: number,
  deadlines?: readonly CohortRow[],
];
export const FORMAT = 3;

/** `oldest` is the first revision in the snapshot's history. Trailing fields that have their default are left out. */
export function headerOf(keys: Keyspace, revision: number, oldest: number, clusterVersion: number): SnapshotHeader {
  const { compacted, deletedVersion, floor, leases } = keys;
  const common = [FORMAT, revision, deletedVersion, revision + 1 - oldest] as const;
  const timed = [...common, leases.clockMs, leases.term] as const;
  if (!supports(clusterVersion, "byteKeys")) return common;
  if (leases.ttlClock.ms > 0) return [...timed, floor, compacted, ...leases.ttlClock.save()];
  return compacted >= 0 ? [...timed, floor, compacted] : floor === 0 ? timed : [...timed, floor];
}

/** The tag at the start of each chunk after the header. The "based" rows, of cluster version 2, end with a base. */
export const ChunkKind = {
  items: -1,
  history: -2,
  leases: -3,
  timedLeases: -4,
  basedItems: -5,
  basedHistory: -6,
  itemPage: -7,
  ttlPage: -8,
} as const;

/** The target size of a chunk. A single large item can exceed it. */
const CHUNK_BYTES = 256 << 10;

/** A restore drops the single-key leases whose key is gone. It scans this many leases per step, in a few milliseconds. */
const SLICE_LEASES = 4096;
/** The position of the value in an item's cells, and in those of a past, which begin with its revision. */
const ITEM_VALUE_AT = 1;
const PAST_VALUE_AT = 2;

type Cell = Value | number | bigint | boolean | null;
export const ITEM_CELLS = 6;
/**
 * A history row is a revision followed by an item. An absent key has version 0. For an append, the value is the old string's
 * length.
 */
const PAST_CELLS = 1 + ITEM_CELLS;
const LEASE_CELLS = 3;
export const TIMED_LEASE_CELLS = 5;

function cellOfKey(key: string): Value {
  if (isAscii(key)) return key;
  return decodeUtf8(key) ?? Buffer.from(key, "latin1");
}

function keyOfCell(cell: Value, clusterVersion: number): string {
  if (typeof cell !== "string") return Buffer.from(cell).toString("latin1");
  return supports(clusterVersion, "byteKeys") ? utf8Of(cell) : toVersion1Key(cell);
}

const cellsOf = ({ key, value, version, created, modified, lease }: Item): Cell[] => [
  cellOfKey(key),
  fromStored(value),
  version,
  created,
  modified,
  lease,
];

function itemOf([key, value, version, created, modified, lease, base = 0]: readonly Cell[]): Item {
  const bytes = sizeOf(value as Value);
  const numbers = { version, base, created, modified, lease } as Omit<Item, "key" | "value" | "bytes">;
  return { key: key as string, value: toStored(value as Value, bytes), bytes, ...numbers };
}

/** Encodes the chunks lazily. A null in `items` is a tombstone. Skipping it takes time too, so a chunk may have no rows. */
export function* encodeChunks(
  header: SnapshotHeader,
  leases: Iterable<TimedLeaseRow>,
  items: Iterable<Item | null>,
  history: Iterable<Past>,
): Generator<Uint8Array> {
  yield encodeBriefly(header);
  const isNew = header.length > 4;
  yield* leaseRows(leases, isNew);
  yield* itemRows(items, isNew);
  yield* historyRows(history, isNew);
}

/** Like `encodeChunks`, with pages. It captures the keys at the time of the call, which must have no garbage. */
export function encodePages(header: SnapshotHeader, keys: Keyspace, history: Iterable<Past>): Generator<Uint8Array> {
  const { leases } = keys;
  const ttlLeaves = leases.ttls.leaves();
  const otherLeases = ttlLeaves === null ? leases.snapshot() : leases.rowsOf(leases.objects.slice());
  const itemLeaves = keys.items.copy().all.leaves();
  return (function* () {
    yield encodeBriefly(header);
    yield* leaseRows(otherLeases);
    for (const { records, objects } of savedPages(ttlLeaves ?? [], CHUNK_BYTES)) {
      yield encodeBriefly([ChunkKind.ttlPage, records]);
      yield* leaseRows(leases.rowsOf(objects.map((record) => leases.ttls.leaseOf(record))));
    }
    for (const { records, objects } of savedPages(itemLeaves, CHUNK_BYTES)) {
      yield encodeBriefly([ChunkKind.itemPage, records]);
      yield* itemRows(objects);
    }
    yield* historyRows(history);
  })();
}

// Each row has a fixed cost on top of its size, so that all chunks take about equally long to encode. `isNew` chooses the rows of
// cluster version 2.

function leaseRows(leases: Iterable<TimedLeaseRow>, isNew = true): Generator<Uint8Array> {
  if (isNew) return pack(ChunkKind.timedLeases, leases, (lease) => [lease, ITEM_BYTES]);
  return pack(ChunkKind.leases, leases, (lease) => [lease.slice(0, LEASE_CELLS), ITEM_BYTES]);
}

function itemRows(items: Iterable<Item | null>, isNew = true): Generator<Uint8Array> {
  return pack(isNew ? ChunkKind.basedItems : ChunkKind.items, items, (item) =>
    item === null ? [[], ITEM_BYTES] : [withBase(cellsOf(item), item, isNew), costOf(item)],
  );
}

function historyRows(history: Iterable<Past>, isNew = true): Generator<Uint8Array> {
  return pack(isNew ? ChunkKind.basedHistory : ChunkKind.history, history, (past) => [
    withBase(pastCellsOf(past), past.before, isNew),
    past.bytes,
  ]);
}

function withBase(cells: Cell[], item: Item | null, isNew: boolean): Cell[] {
  if (isNew) cells.push(item?.base ?? 0);
  return cells;
}

function pastCellsOf({ revision, key, before, appendedAt }: Past): Cell[] {
  if (before === null) return [revision, cellOfKey(key), "", 0, 0, 0, 0];
  const cells = [revision, ...cellsOf(before)];
  return appendedAt < 0 ? cells : cells.with(PAST_VALUE_AT, appendedAt);
}

function pastIn([revision, ...cells]: readonly Cell[]): Past {
  const [key, value, version] = cells as [string, Cell, number];
  if (typeof value === "number") return pastOf(revision as number, key, itemOf(cells.with(ITEM_VALUE_AT, "")), value);
  return pastOf(revision as number, key, version === 0 ? null : itemOf(cells));
}

function* pack<T>(
  kind: number,
  all: Iterable<T>,
  write: (one: T) => readonly [cells: readonly Cell[], bytes: number],
): Generator<Uint8Array> {
  let chunk: Cell[] = [kind];
  let bytes = 0;
  for (const one of all) {
    const [cells, size] = write(one);
    chunk.push(...cells);
    bytes += size;
    if (bytes < CHUNK_BYTES) continue;
    yield encodeBriefly(chunk);
    chunk = [kind];
    bytes = 0;
  }
  if (chunk.length > 1) yield encodeBriefly(chunk);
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
   * The keys seen so far in the history revision that is being restored. Release 0.1.0 stored a row for every write of a
   * transaction; only a key's first row holds its state before the revision.
   */
  #seen = { revision: 0, keys: new Set<string>() };
  #unchecked: Iterator<Granted, void> | undefined;
  #hasTtlPages = false;

  add(bytes: Uint8Array): void {
    const { clusterVersion, keyspace } = this;
    const chunk = decode(bytes) as readonly Cell[];
    const rows = function* (cells: number, keyAt?: number): Generator<readonly Cell[]> {
      for (let at = 1; at < chunk.length; at += cells) {
        const row = chunk.slice(at, at + cells);
        if (keyAt !== undefined) row[keyAt] = keyOfCell(row[keyAt] as Value, clusterVersion);
        yield row;
      }
    };
    switch (chunk[0]) {
      case FORMAT:
        return this.#addHeader(chunk as unknown as SnapshotHeader);
      case ChunkKind.leases:
        for (const row of rows(LEASE_CELLS)) keyspace.leases.restore(row as unknown as LeaseRow);
        return;
      case ChunkKind.timedLeases:
        for (const row of rows(TIMED_LEASE_CELLS)) keyspace.leases.restore(row as unknown as TimedLeaseRow);
        return;
      case ChunkKind.items:
      case ChunkKind.basedItems:
        for (const row of rows(ITEM_CELLS + Number(chunk[0] === ChunkKind.basedItems), 0)) keyspace.add(itemOf(row));
        return;
      case ChunkKind.ttlPage:
        this.#expectPages();
        this.#hasTtlPages = true;
        return keyspace.leases.ttls.restorePage(chunk[1]);
      case ChunkKind.itemPage:
        this.#expectPages();
        return keyspace.addPage(chunk[1], this.#hasTtlPages);
      case ChunkKind.history:
      case ChunkKind.basedHistory:
        for (const row of rows(PAST_CELLS + Number(chunk[0] === ChunkKind.basedHistory), 1)) this.#addPast(pastIn(row));
        return;
      default:
        throw new InvariantError(
          `the snapshot is of another version: format ${String(chunk[0])}; run the release that wrote it`,
        );
    }
  }

  #expectPages(): void {
    if (!this.keyspace.isUpgraded) throw damagedPage("the snapshot's header is missing or too old for it");
    this.clusterVersion = SINCE.packedPages;
  }

  #addHeader([, revision, deletedVersion, historyRevisions, clockMs, ...later]: SnapshotHeader): void {
    const { history, keyspace } = this;
    const [term = 0, floor = 0, compacted = -1, ttlClockMs = 0, wallMs = 0, deadlines] = later;
    if (clockMs !== undefined) this.clusterVersion = SINCE.byteKeys;
    if (supports(this.clusterVersion, "byteKeys")) runToEnd(keyspace.upgradeInSteps());
    this.revision = revision;
    keyspace.deletedVersion = deletedVersion;
    keyspace.floor = floor;
    keyspace.compacted = compacted;
    history.oldest = revision + 1 - historyRevisions;
    Object.assign(keyspace.leases, { clockMs: clockMs ?? 0, term });
    keyspace.leases.ttlClock.set(ttlClockMs, wallMs, deadlines);
  }

  #addPast(past: Past): void {
    if (past.revision !== this.#seen.revision) this.#seen = { revision: past.revision, keys: new Set() };
    if (!this.#seen.keys.has(past.key)) this.history.add(past, this.#maxHistoryBytes);
    this.#seen.keys.add(past.key);
  }

  /** A snapshot has its history after its keys, so their size is known by then. */
  get #maxHistoryBytes(): number {
    const { history, keyspace, retention } = this;
    if (retention === undefined) return Infinity;
    const keys = { bytes: keyspace.bytesIn(SINCE.packedPages), heapBytes: keyspace.heapBytesIn(SINCE.packedPages) };
    return retention.historyBytes + spareBytes(retention, keys, history);
  }

  /**
   * Drops the dedicated leases whose key was deleted but not yet garbage-collected when the snapshot was taken, a slice at a
   * time. Returns whether more are left.
   */
  finish(): boolean {
    const { leases } = this.keyspace;
    if (!supports(this.clusterVersion, "leaseClock")) return false;
    // Pages are saved only while there is no garbage.
    this.#unchecked ??= this.#hasTtlPages ? [].values() : leases.each();
    for (let left = SLICE_LEASES; left > 0; left--) {
      const lease = this.#unchecked.next().value;
      if (lease === undefined) return false;
      if (lease.isOwn && lease.keyCount === 0) leases.take(lease.id);
    }
    return true;
  }
}
