// Detects that the replay of an old log may have lost writes, so that the node can warn
// (server/node/space/replay-check.ts).
//
// Releases 0.3.0 to 0.5.0 have a bug on Node 25.4 and later: if a put or an append leaves a long text, they may store
// NUL bytes (0x00) in place of its end. Their log has the whole text. That can make a replay differ from the original
// run:
//
// 1. A client read the damaged text, and made a write conditional on it. The comparison held, and the write happened.
// 2. A later release replays the log, and stores the intact text. Now the comparison fails, and the write is lost.
//
// The store only reports such a comparison, and still lets it fail. Release 0.6.0 lets it fail too, and all replicas
// must decide alike.

import type { Value } from "../../values.js";
import type { Item } from "./items.js";
import { isStoredText, LONG_TEXT_BYTES, undecoded } from "./stored-value.js";

/** Whether a comparison's operand is the item's long text, except that it has NUL bytes in some places. */
export function isDamagedCopy(operand: Value, item: Item): boolean {
  if (item.bytes < LONG_TEXT_BYTES) return false;
  const hasZero = typeof operand === "string" ? operand.includes("\0") : operand.includes(0);
  if (!hasZero || !isStoredText(item.value) || Buffer.byteLength(operand) !== item.bytes) return false;

  // Compare both as UTF-8. `undecoded` returns the stored bytes of long text without building a string.
  const copy = Buffer.from(operand);
  const text = Buffer.from(undecoded(item.value));
  return Buffer.compare(copy, text) !== 0 && copy.every((byte, at) => byte === 0 || byte === text[at]);
}
