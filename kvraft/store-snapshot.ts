import { decode, encodeBriefly, InvariantError } from "../runtime/index.js";
import type { Value } from "./commands.js";
import { pastOf, type Past } from "./history.js";
import { costOf, sizeOf, type Item } from "./items.js";
import type { LeaseRow } from "./leases.js";

/** The first part of a snapshot: what there is one of. `remembered`: how many of the last revisions are. */
export type Head = readonly [format: number, revision: number, deletedVersion: number, remembered: number];
export const FORMAT = 3;

/** Describes the other parts, and stands before them. */
export const PartKind = { items: -1, history: -2, leases: -3 } as const;

/** A part takes about so many bytes, or one item. */
const PART_BYTES = 256 << 10;

type Cell = Value | number | boolean;
const ITEM_CELLS = 6;
/** The revision stands in front. A key that was absent has version 0. */
const PAST_CELLS = 1 + ITEM_CELLS;
const LEASE_CELLS = 3;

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

/** Each part is made when it is asked for. */
export function* encodeParts(
  head: Head,
  leases: readonly LeaseRow[],
  items: Iterable<Item>,
  history: Iterable<Past>,
): Generator<Uint8Array> {
  yield encodeBriefly(head);
  yield* pack(PartKind.leases, leases, (lease) => [lease as readonly Cell[], 10]);
  yield* pack(PartKind.items, items, (item) => [cellsOf(item), costOf(item)]);
  yield* pack(PartKind.history, history, ({ revision, key, before }) =>
    before === null ? [[revision, key, "", 0, 0, 0, 0], key.length] : [[revision, ...cellsOf(before)], costOf(before)],
  );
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

/** Where the content of a part goes. */
export interface Restored {
  head(head: Head): void;
  lease(lease: LeaseRow): void;
  item(item: Item): void;
  past(past: Past): void;
}

export function readPart(bytes: Uint8Array, to: Restored): void {
  const part = decode(bytes) as readonly Cell[];
  const rows = function* (cells: number): Generator<readonly Cell[]> {
    for (let at = 1; at < part.length; at += cells) yield part.slice(at, at + cells);
  };
  switch (part[0]) {
    case FORMAT:
      return to.head(part as unknown as Head);
    case PartKind.leases:
      for (const row of rows(LEASE_CELLS)) to.lease(row as unknown as LeaseRow);
      return;
    case PartKind.items:
      for (const row of rows(ITEM_CELLS)) to.item(itemOf(row));
      return;
    case PartKind.history:
      for (const [revision, ...cells] of rows(PAST_CELLS)) {
        const key = cells[0] as string;
        to.past(pastOf(revision as number, key, cells[2] === 0 ? null : itemOf(cells)));
      }
      return;
    default:
      throw new InvariantError(`the snapshot is of another version: format ${String(part[0])}`);
  }
}
