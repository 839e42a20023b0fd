// Pages on their way to and from a snapshot. A saved page is a sequence of records in the order of their keys, without gaps.

import type { Leaf, MapItem } from "./leaf.js";
import { Packer, Page } from "./page.js";
import { asPageBytes, damagedPage, HEADER_BYTES, keyAt, keyLengthAt, reader, sizeAt } from "./records.js";
import { MAX_PACKED_KEY, MAX_RECORD_BYTES, type RecordFormat } from "./records.js";

export interface SavedPage<T> {
  /** These bytes are valid only until any list changes, or the next page is requested. */
  readonly records: Uint8Array;
  /** The items between those records that have none. */
  readonly objects: readonly T[];
}

/** Joins leaves into pages of about `maxBytes`. `unpack` may turn some records of a leaf into objects. */
export function* savedPages<T extends MapItem>(
  leaves: Iterable<Leaf<T>>,
  maxBytes: number,
  unpack?: (leaf: Page<T>) => Page<T>,
): Generator<SavedPage<T>> {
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
 * Validates the records of a saved page, and returns a view of them for `SortedList.append`. It decodes each for `onItem`.
 * @throws InvariantError
 */
export function readPage<T extends MapItem>(
  records: unknown,
  format: RecordFormat<T>,
  onItem: (item: T) => void,
): Page<T> {
  if (!(records instanceof Uint8Array)) throw damagedPage("it has no bytes");
  const bytes = asPageBytes(records);
  const slots: number[] = [];
  let previous: string | undefined;
  for (let offset = 0; offset < bytes.length; offset += sizeAt(bytes, offset)) {
    if (!hasValidHeader(bytes, offset)) throw damagedPage(`the record at byte ${offset} has an impossible size`);
    const key = keyAt(bytes, offset);
    if (previous !== undefined && key <= previous) throw damagedPage(`the key at byte ${offset} is out of order`);
    const item = format.read(key, reader.open(bytes, offset));
    if (!format.fits(item)) throw damagedPage(`the record at byte ${offset} has an impossible field`);
    onItem(item);
    slots.push(offset);
    previous = key;
  }
  return new Page<T>(slots, bytes);
}

function hasValidHeader(bytes: Uint8Array, offset: number): boolean {
  const maxSize = Math.min(MAX_RECORD_BYTES, bytes.length - offset);
  if (maxSize < HEADER_BYTES) return false;
  const size = sizeAt(bytes, offset);
  return size <= maxSize && keyLengthAt(bytes, offset) <= Math.min(MAX_PACKED_KEY, size - HEADER_BYTES);
}
