// Validates a page of packed items (tree/saved-pages.ts) when a snapshot is restored. Decoding every item would take
// most of the restore's time. So items of the same sizes are counted together, and only one sample of them is decoded.

import { utf8Length } from "../../runtime/index.js";
import type { Int64 } from "../etcd-commands.js";
import { ITEM_RECORD } from "./items/item-record.js";
import { metadataAt } from "./item-refs.js";
import type { Item } from "./items/items.js";
import { QUEUE_ROOTS } from "./lock-queues.js";
import type { Page } from "./tree/page.js";
import { damagedPage, HEADER_BYTES, keyLengthAt, MAX_RECORD_BYTES, sizeAt, type PageBytes } from "./tree/records.js";
import { checkedRecord, readPage } from "./tree/saved-pages.js";

/**
 * One item that stands for `count` items of the same *shape*: they have the same key length, value size and type of
 * value, and either all or none of them have a lease.
 */
export interface Sample {
  readonly item: Item;
  count: number;
}

/**
 * Returns the page, with samples that cover all its items. An item is a sample of its own if it is in a wait queue, if
 * its text is not ASCII, or if `needsOwnSample` says so. @throws InvariantError
 */
export function readPageWithSamples(
  records: unknown,
  needsOwnSample: (keyLength: number, lease: Int64) => boolean,
): { readonly page: Page<Item>; readonly samples: readonly Sample[] } {
  const samples: Sample[] = [];
  const byShape = new Map<number, Sample>();
  const page = readPage<Item>(records, (pageBytes, offset) => {
    const { bytes: valueSize, lease, value } = metadataAt(pageBytes, offset);
    const keyLength = keyLengthAt(pageBytes, offset);
    const end = offset + sizeAt(pageBytes, offset);
    // `metadataAt` returns an empty value, which still has the type of the real one.
    const isText = typeof value === "string";
    const isUnique =
      needsOwnSample(keyLength, lease) ||
      mayBeInQueue(pageBytes, offset) ||
      (isText && !isAscii(pageBytes, end - valueSize, end));

    const shape = shapeOf(keyLength, valueSize, isText, lease !== 0);
    const known = isUnique ? undefined : byShape.get(shape);
    if (known !== undefined) {
      known.count++;
      return;
    }

    const sample = { item: checkedItem(pageBytes, offset), count: 1 };
    samples.push(sample);
    if (!isUnique) byShape.set(shape, sample);
  });
  return { page, samples };
}

/** Returns a different number for each shape, as a cheap key for a map. */
function shapeOf(keyLength: number, valueSize: number, isText: boolean, hasLease: boolean): number {
  // A value is smaller than its record, so no two pairs of sizes give the same sum.
  const sizes = keyLength * MAX_RECORD_BYTES + valueSize;
  // The two flags take the lowest two bits.
  return 4 * sizes + (isText ? 2 : 0) + (hasLease ? 1 : 0);
}

/**
 * Decodes an item, and throws if it is damaged. Invalid UTF-8 decodes without an error: the bad bytes become U+FFFD.
 * That character takes three bytes, so the text then usually has another size than its record states.
 */
function checkedItem(bytes: PageBytes, offset: number): Item {
  const item = checkedRecord(ITEM_RECORD, bytes, offset);
  const { value } = item;
  if (typeof value === "string" && value.includes("\ufffd") && utf8Length(value) !== item.bytes) {
    throw damagedPage("a text is not valid UTF-8");
  }
  return item;
}

function isAscii(bytes: Uint8Array, start: number, end: number): boolean {
  let bits = 0;
  for (let at = start; at < end; at++) bits |= bytes[at] as number;
  return bits < 0x80;
}

/** Whether the record's key starts with a prefix under which locks and jobs keep their wait queues. */
function mayBeInQueue(bytes: Uint8Array, offset: number): boolean {
  for (const root of QUEUE_ROOTS) {
    let matched = 0;
    while (matched < root.length && bytes[offset + HEADER_BYTES + matched] === root.charCodeAt(matched)) matched++;
    if (matched === root.length) return true;
  }
  return false;
}
