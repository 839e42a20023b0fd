// The form in which the server queues changes for the Clerk's watches. Long text stays in its stored form, UTF-8
// outside the heap (stored-value.ts), and is decoded only when it is sent, because each watch would otherwise queue a
// copy of its own on the heap.

import { KeyValueAt, type ChangeRow, type RevisionRow } from "../../commands.js";
import { fromByteString } from "../../keys.js";
import type { Item, UnknownRevision } from "./items.js";
import { LongText, type StoredValue } from "./stored-value.js";

/** A `ChangeRow` whose value has the store's form. */
export type StoredRow =
  | readonly [key: string, value: StoredValue | null, version: number, created: number, modified: number]
  | readonly [key: string];
export type StoredRevision = readonly [revision: number, ...changes: StoredRow[]];

/**
 * Returns an item's row, without decoding the value. A key of data format 1 has 0 for its revisions, and the row
 * shows the number `unknownRevision`, which is 0 or 1, in their place.
 */
export function storedRowOf(
  { key, value, version, created, modified }: Item,
  unknownRevision: UnknownRevision,
): StoredRow {
  return [fromByteString(key), value, version, created || unknownRevision, modified || unknownRevision];
}

/** Takes any element of a `StoredRevision`, whose first element is the revision's number and not a row. */
const hasLongText = (row: number | StoredRow): boolean =>
  typeof row !== "number" && row[KeyValueAt.value] instanceof LongText;

/** Returns a revision's changes as a client gets them. By default `LongText.toString` decodes the UTF-8. */
export function decodedRevision(changes: StoredRevision, decode: (text: LongText) => string = String): RevisionRow {
  if (!changes.some(hasLongText)) return changes as RevisionRow;
  const decodedRow = (row: StoredRow): ChangeRow =>
    row.map((cell) => (cell instanceof LongText ? decode(cell) : cell)) as unknown as ChangeRow;
  const [revision, ...rows] = changes;
  return [revision, ...rows.map(decodedRow)];
}
