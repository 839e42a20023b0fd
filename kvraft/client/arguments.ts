import { InvalidArgumentError, isCount, mustBe, utf8Length } from "../../runtime/index.js";
import { isText, MAX_TRANSACTION_BYTES, type WriteOp } from "../commands.js";

// The clerk validates arguments before sending them, because one invalid call would fail its whole batch.

const LONG_TEXT = 1024;

/** Estimates the bytes of the strings and byte arrays in a command or query. */
export function sizeOf(what: unknown): number {
  if (typeof what === "string") return sizeOfText(what);
  if (what instanceof Uint8Array) return what.length;
  if (!Array.isArray(what)) return 8;
  let bytes = 0;
  for (const element of what as unknown[]) bytes += typeof element === "number" ? 0 : sizeOf(element);
  return bytes;
}

/** Uses the length of a short string as its size. Only long strings are worth measuring as UTF-8. */
function sizeOfText(text: string): number {
  return text.length < LONG_TEXT ? text.length : utf8Length(text);
}

export function checkCount(name: string, count: unknown): void {
  if (!isCount(count)) throw new InvalidArgumentError(`${name} must be a non-negative integer, not ${String(count)}`);
}

export function checkKey(key: unknown, what = "key", wanted = "a string"): void {
  if (isText(key)) return;
  const found = typeof key === "string" ? "one with a lone surrogate, which UTF-8 cannot encode" : typeof key;
  throw new InvalidArgumentError(`a ${what} must be ${wanted}, not ${found}`);
}

export function checkValue(value: unknown): void {
  if (!(value instanceof Uint8Array)) checkKey(value, "value", "a string or a Uint8Array");
}

export function checkOptions(call: string, options: unknown): void {
  if (typeof options !== "object" || options === null) throw mustBe(`the options of ${call}`, "an object", options);
}

export function checkBytes(transaction: WriteOp): void {
  const bytes = sizeOf(transaction);
  if (bytes <= MAX_TRANSACTION_BYTES) return;
  const limit = `${MAX_TRANSACTION_BYTES >> 20} MiB`;
  throw new InvalidArgumentError(`a transaction may take at most ${limit}; this one takes ${bytes} bytes, so split it`);
}
