// Writes the leaves of the store's B+tree to a snapshot as pages, and validates the pages that a restore reads. A saved
// page is a sequence of records (records.ts) in the order of their keys, without gaps.

import { isBytes } from "../../../runtime/index.js";
import type { Leaf, MapItem } from "./leaf.js";
import { Packer, Page } from "./page.js";
import { asPageBytes, damagedPage, HEADER_BYTES, keyAt, keyLengthAt, reader, sizeAt } from "./records.js";
import { MAX_PACKED_KEY, MAX_RECORD_BYTES, type PageBytes, type RecordFormat } from "./records.js";

export interface SavedPage<T> {
  /** These bytes are valid only until any list changes, or the next page is requested. */
  readonly records: Uint8Array;
  /** The page's items that are kept as objects, and so are missing from `records`. */
  readonly objects: readonly T[];
}

/**
 * Joins leaves into pages of about `maxBytes`. `unpack` may turn some records of a leaf into objects first. The store
 * does so for leased items with long keys, which a snapshot must save one by one (key-refs.ts).
 */
export function* savedPages<T extends MapItem>(
  leaves: Iterable<Leaf<T>>,
  maxBytes: number,
  unpack?: (leaf: Page<T>) => Page<T>,
): Generator<SavedPage<T>> {
  // The packers get no format, so they encode nothing, and objects stay objects.
  let packer = new Packer<T>(null);
  let load = 0;
  for (const leaf of leaves) {
    packer.add(unpack?.(leaf) ?? leaf);
    load += leaf.load;
    if (load < maxBytes) continue;
    yield savedPageOf(packer.page);
    packer = new Packer<T>(null);
    load = 0;
  }
  if (load > 0) yield savedPageOf(packer.page);
}

function savedPageOf<T extends MapItem>({ bytes, slots }: Page<T>): SavedPage<T> {
  return { records: bytes, objects: slots.filter((slot) => typeof slot !== "number") };
}

/**
 * Validates the sizes and the order of a saved page's records, and returns a view of them for `SortedList.append`.
 * `onRecord` must validate their fields. @throws InvariantError
 */
export function readPage<T extends MapItem>(
  records: unknown,
  onRecord: (bytes: PageBytes, offset: number) => void,
): Page<T> {
  if (!isBytes(records)) throw damagedPage("it has no bytes");
  const bytes = asPageBytes(records);
  const slots: number[] = [];

  let previous: number | undefined;
  for (let offset = 0; offset < bytes.length; offset += sizeAt(bytes, offset)) {
    if (!hasValidHeader(bytes, offset)) throw damagedPage(`the record at byte ${offset} has an impossible size`);
    if (previous !== undefined && !precedes(bytes, previous, offset)) {
      throw damagedPage(`the key at byte ${offset} is out of order`);
    }
    onRecord(bytes, offset);
    slots.push(offset);
    previous = offset;
  }
  return new Page<T>(slots, bytes);
}

/** Decodes a record of a saved page. @throws InvariantError */
export function checkedRecord<T>(format: RecordFormat<T>, bytes: PageBytes, offset: number): T {
  const item = format.read(keyAt(bytes, offset), reader.open(bytes, offset));
  if (!format.fits(item)) throw damagedPage(`the record at byte ${offset} has an impossible field`);
  return item;
}

/** Whether the key of the record at `first` is smaller than that of the record at `second`. */
function precedes(bytes: Uint8Array, first: number, second: number): boolean {
  const firstLength = keyLengthAt(bytes, first);
  const secondLength = keyLengthAt(bytes, second);
  const end = HEADER_BYTES + Math.min(firstLength, secondLength);
  for (let i = HEADER_BYTES; i < end; i++) {
    const order = (bytes[first + i] as number) - (bytes[second + i] as number);
    if (order !== 0) return order < 0;
  }
  return firstLength < secondLength;
}

function hasValidHeader(bytes: Uint8Array, offset: number): boolean {
  const maxSize = Math.min(MAX_RECORD_BYTES, bytes.length - offset);
  if (maxSize < HEADER_BYTES) return false;
  const size = sizeAt(bytes, offset);
  if (size > maxSize) return false;

  const keyLength = keyLengthAt(bytes, offset);
  return keyLength <= MAX_PACKED_KEY && HEADER_BYTES + keyLength <= size;
}
