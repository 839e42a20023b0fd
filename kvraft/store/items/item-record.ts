// The binary encoding of an item (a key with its value and metadata) as a record in a page of the store's B+tree
// (tree/records.ts). After the key come the varints `version`, `modified`, `created`, `base` and the flags, then the
// lease's id if there is one, and last the value. Snapshots hold these records.

import { isWellFormed } from "../../../runtime/index.js";
import type { Int64 } from "../../etcd-commands.js";
import type { Item } from "./items.js";
import { LONG_TEXT_BYTES, LongText, type StoredValue } from "./stored-value.js";
import { damagedPage, MAX_PACKED_KEY } from "../tree/records.js";
import type { RecordFormat, RecordReader, RecordWriter } from "../tree/records.js";

/** The flags are the sum of `BYTES_VALUE`, if the value is not text, and one of the forms of a lease's id. */
const BYTES_VALUE = 1;
const LeaseForm = { none: 0, positive: 2, negative: 4, bigint: 6 } as const;

/** Whether a key and a value of `bytes` are short enough for a page. The replicated memory estimate depends on this. */
export function isShort(key: string, bytes: number): boolean {
  return key.length <= MAX_PACKED_KEY && bytes < LONG_TEXT_BYTES;
}

export const ITEM_RECORD: RecordFormat<Item> = {
  fits({ key, value, bytes }: Item): boolean {
    if (!isShort(key, bytes)) return false;
    // Bytes always fit. A `LongText` can be short too, if it is the prefix from before an append, but is never packed.
    if (typeof value !== "string") return !(value instanceof LongText);
    // UTF-8 cannot encode a lone surrogate. ASCII has none, which saves the check.
    const isAscii = value.length === bytes;
    return isAscii || isWellFormed(value);
  },

  write({ value, version, base, created, modified, lease }: Item, output: RecordWriter): void {
    output.number(version);
    output.number(modified);
    output.number(created);
    output.number(base);
    output.number(formOf(lease) + (typeof value === "string" ? 0 : BYTES_VALUE));
    if (typeof lease === "bigint") {
      output.number(Number(BigInt.asUintN(32, lease >> 32n)));
      output.number(Number(BigInt.asUintN(32, lease)));
    } else if (lease !== 0) {
      output.number(Math.abs(lease));
    }
    if (typeof value === "string") {
      output.utf8(value);
    } else {
      output.bytes(value as Uint8Array);
    }
  },

  read(key: string, input: RecordReader): Item {
    const version = input.number();
    const modified = input.number();
    const created = input.number();
    const base = input.number();
    const flags = input.number();
    // The subtraction keeps all high bits of damaged flags, so that `readLease` rejects them.
    const leaseForm = flags - (flags & BYTES_VALUE);
    const lease = readLease(leaseForm, input);
    const bytes = input.bytesLeft;
    const value: StoredValue = flags & BYTES_VALUE ? input.bytes() : input.utf8();
    return { key, value, bytes, version, base, created, modified, lease };
  },
};

function formOf(lease: Int64): number {
  if (typeof lease === "bigint") return LeaseForm.bigint;
  if (lease === 0) return LeaseForm.none;
  return lease > 0 ? LeaseForm.positive : LeaseForm.negative;
}

function readLease(form: number, input: RecordReader): Int64 {
  switch (form) {
    case LeaseForm.none:
      return 0;
    case LeaseForm.positive:
      return input.number();
    case LeaseForm.negative:
      return 0 - input.number();
    case LeaseForm.bigint:
      return BigInt.asIntN(64, (BigInt(input.number()) << 32n) | BigInt(input.number()));
    default:
      throw damagedPage(`a record has the unknown flags ${form}`);
  }
}
