import { decode, encodeBriefly, InvariantError } from "../../runtime/index.js";
import type { Value } from "../commands.js";
import { History, pastOf, type Past } from "./history.js";
import { costOf, ITEM_BYTES, sizeOf, type Item } from "./items.js";
import { Keyspace } from "./keyspace.js";
import type { Granted, LeaseRow, TimedLeaseRow } from "./leases.js";

/** The first part of a snapshot. `remembered`: how many revisions the history holds. Cluster version 2 adds the lease clock. */
export type Head = readonly [
  format: number,
  revision: number,
  deletedVersion: number,
  remembered: number,
  leaseClockMs?: number,
  leaseTerm?: number,
];
export const FORMAT = 3;

/** Describes the other parts, and stands before them. */
export const ChunkKind = { items: -1, history: -2, leases: -3, timedLeases: -4 } as const;

/** A part takes about so many bytes, or one item. */
const PART_BYTES = 256 << 10;

/** Checking this many leases takes a few milliseconds at most. */
const SLICE_LEASES = 4096;

type Cell = Value | number | boolean | null;
const ITEM_CELLS = 6;
/** The revision stands in front. A key that was absent has version 0. An append has the length of the old text as its value. */
const PAST_CELLS = 1 + ITEM_CELLS;
const LEASE_CELLS = 3;
const TIMED_LEASE_CELLS = 5;

const cellsOf = ({ key, value, version, created, modified, lease }: Item): Cell[] => [
  key,
  value,
  version,
  created,
  modified,
  lease,
];

function itemOf([key, value, version, created, modified, lease]: readonly Cell[]): Item {
  const own = typeof value === "string" ? value : new Uint8Array(value as Uint8Array);
  const numbers = { version, created, modified, lease } as Pick<Item, "version" | "created" | "modified" | "lease">;
  return { key: key as string, value: own, bytes: sizeOf(own), ...numbers };
}

/** Each part is made when it is asked for. A null among the items is a deleted one: it takes time, so a part may have no rows. */
export function* encodeChunks(
  head: Head,
  leases: Iterable<TimedLeaseRow>,
  items: Iterable<Item | null>,
  history: Iterable<Past>,
): Generator<Uint8Array> {
  yield encodeBriefly(head);
  // Rows count for more than their size, so that each part takes about as long to make.
  if (head.length > 4) yield* pack(ChunkKind.timedLeases, leases, (lease) => [lease, ITEM_BYTES]);
  else yield* pack(ChunkKind.leases, leases, (lease) => [lease.slice(0, LEASE_CELLS), ITEM_BYTES]);
  yield* pack(ChunkKind.items, items, (item) => (item === null ? [[], ITEM_BYTES] : [cellsOf(item), costOf(item)]));
  yield* pack(ChunkKind.history, history, (past) => [pastCellsOf(past), past.bytes]);
}

function pastCellsOf({ revision, key, before, appendedAt }: Past): Cell[] {
  if (before === null) return [revision, key, "", 0, 0, 0, 0];
  const cells = [revision, ...cellsOf(before)];
  return appendedAt < 0 ? cells : cells.with(2, appendedAt);
}

function pastIn([revision, ...cells]: readonly Cell[]): Past {
  const [key, value, version] = cells as [string, Cell, number];
  if (typeof value === "number") return pastOf(revision as number, key, itemOf(cells.with(1, "")), value);
  return pastOf(revision as number, key, version === 0 ? null : itemOf(cells));
}

function* pack<T>(
  kind: number,
  all: Iterable<T>,
  write: (one: T) => readonly [cells: readonly Cell[], bytes: number],
): Generator<Uint8Array> {
  let part: Cell[] = [kind];
  let bytes = 0;
  for (const one of all) {
    const [cells, size] = write(one);
    part.push(...cells);
    bytes += size;
    if (bytes < PART_BYTES) continue;
    yield encodeBriefly(part);
    part = [kind];
    bytes = 0;
  }
  if (part.length > 1) yield encodeBriefly(part);
}

/** The state of a store while it is read from a snapshot. */
export class RestoredState {
  readonly keyspace = new Keyspace();
  readonly history = new History();
  revision = 0;
  /** As far as the snapshot's own format tells. */
  clusterVersion = 1;
  /** The keys of the revision that is being read. Release 0.1.0 stored every step of a transaction; only the first counts. */
  #seen = { revision: 0, keys: new Set<string>() };
  #unchecked: Granted[] | undefined;

  add(part: Uint8Array): void {
    const { history, keyspace } = this;
    readPart(part, {
      head: ([, revision, deletedVersion, remembered, clockMs, term = 0]) => {
        if (clockMs !== undefined) this.clusterVersion = 2;
        this.revision = revision;
        keyspace.deletedVersion = deletedVersion;
        history.oldest = revision + 1 - remembered;
        Object.assign(keyspace.leases, { clockMs: clockMs ?? 0, term });
      },
      lease: (row) => keyspace.leases.restore(row),
      item: (item) => keyspace.add(item),
      past: (past) => {
        if (past.revision !== this.#seen.revision) this.#seen = { revision: past.revision, keys: new Set() };
        if (!this.#seen.keys.has(past.key)) history.add(past, Infinity);
        this.#seen.keys.add(past.key);
      },
    });
  }

  /** Drops the leases whose only keys were garbage when the snapshot was taken, a slice at a time. Returns whether more are left. */
  finish(): boolean {
    const { leases } = this.keyspace;
    if (this.clusterVersion < 2) return false;
    const unchecked = (this.#unchecked ??= leases.list());
    for (const lease of unchecked.splice(-SLICE_LEASES)) if (lease.isOwn && lease.keyCount === 0) leases.take(lease.id);
    return unchecked.length > 0;
  }
}

/** Where the content of a part goes. */
interface Restored {
  head(head: Head): void;
  lease(lease: LeaseRow | TimedLeaseRow): void;
  item(item: Item): void;
  past(past: Past): void;
}

function readPart(bytes: Uint8Array, to: Restored): void {
  const part = decode(bytes) as readonly Cell[];
  const rows = function* (cells: number): Generator<readonly Cell[]> {
    for (let at = 1; at < part.length; at += cells) yield part.slice(at, at + cells);
  };
  switch (part[0]) {
    case FORMAT:
      return to.head(part as unknown as Head);
    case ChunkKind.leases:
      for (const row of rows(LEASE_CELLS)) to.lease(row as unknown as LeaseRow);
      return;
    case ChunkKind.timedLeases:
      for (const row of rows(TIMED_LEASE_CELLS)) to.lease(row as unknown as TimedLeaseRow);
      return;
    case ChunkKind.items:
      for (const row of rows(ITEM_CELLS)) to.item(itemOf(row));
      return;
    case ChunkKind.history:
      for (const row of rows(PAST_CELLS)) to.past(pastIn(row));
      return;
    default:
      throw new InvariantError(`the snapshot is of another version: format ${String(part[0])}`);
  }
}
