// Estimates the size of the Clerk's requests, and reports transactions that are too large.

import { InvalidArgumentError, isBytes, utf8Length } from "../../runtime/index.js";
import { MAX_TRANSACTION_BYTES, type WriteOp } from "../commands.js";

/** Measuring a string as UTF-8 takes time, so a string below this length counts as one byte for each character. */
const LONG_TEXT = 1024;

/**
 * Roughly estimates the size in bytes of a command or query. The size is dominated by strings and byte arrays, which
 * count with their length. The numbers in a tuple are ignored, and any other value counts as 8 bytes.
 */
export function sizeOf(what: unknown): number {
  if (typeof what === "string") return what.length < LONG_TEXT ? what.length : utf8Length(what);
  if (isBytes(what)) return what.length;
  if (!Array.isArray(what)) return 8;
  let bytes = 0;
  for (const element of what as unknown[]) bytes += typeof element === "number" ? 0 : sizeOf(element);
  return bytes;
}

export function checkTransactionBytes(transaction: WriteOp): void {
  const bytes = sizeOf(transaction);
  if (bytes <= MAX_TRANSACTION_BYTES) return;
  const limit = `${MAX_TRANSACTION_BYTES >> 20} MiB`;
  throw new InvalidArgumentError(`a transaction may take at most ${limit}; this one takes ${bytes} bytes, so split it`);
}
