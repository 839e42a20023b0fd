// Detects that the replay of an old log may have lost writes, so that the node can warn (server/space/replay-check.ts).
//
// On Node 25.4 and later, releases 0.3.0 to 0.5.0 may store zero bytes in place of the end of a put or an append. Their
// logs have the whole text. So if a client has read damaged text and then compared it, the comparison held for the old
// release, and fails in a replay. The outcome of the comparison must stay as it is, because 0.6.0 has decided such
// comparisons as this code does.

import type { Value } from "../../values.js";
import type { Item } from "./items.js";
import { isStoredText, LONG_TEXT_BYTES, undecoded } from "./stored-value.js";

/** Whether a comparison's operand is the item's long text, except that it has zero bytes in some places. */
export function isDamagedCopy(operand: Value, item: Item): boolean {
  if (item.bytes < LONG_TEXT_BYTES) return false;
  const hasZero = typeof operand === "string" ? operand.includes("\0") : operand.includes(0);
  if (!hasZero || !isStoredText(item.value) || Buffer.byteLength(operand) !== item.bytes) return false;
  const copy = Buffer.from(operand);
  const text = Buffer.from(undecoded(item.value));
  return Buffer.compare(copy, text) !== 0 && copy.every((byte, at) => byte === 0 || byte === text[at]);
}
