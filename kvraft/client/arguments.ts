import { InvalidArgumentError, isCount, mustBe, utf8Length } from "../../runtime/index.js";
import { isText, MAX_TRANSACTION_BYTES, type WriteOp } from "../commands.js";

// The Clerk checks arguments before it sends them: a wrong one would fail all calls that travel with it.

const LONG_TEXT = 1024;

/** Counts the texts and bytes in a command or question. */
export function sizeOf(what: unknown): number {
  if (typeof what === "string") return sizeOfText(what);
  if (what instanceof Uint8Array) return what.length;
  if (!Array.isArray(what)) return 8;
  let bytes = 0;
  for (const part of what as unknown[]) bytes += typeof part === "number" ? 0 : sizeOf(part);
  return bytes;
}

/** Estimates short texts: only the size of long ones decides anything. */
function sizeOfText(text: string): number {
  return text.length < LONG_TEXT ? text.length : utf8Length(text);
}

export function checkCount(name: string, count: unknown): void {
  if (!isCount(count)) throw new InvalidArgumentError(`${name} must be a whole number, not ${String(count)}`);
}

export function checkKey(key: unknown, what = "key", wanted = "a string"): void {
  if (isText(key)) return;
  const found = typeof key === "string" ? "one with half a surrogate pair, which UTF-8 cannot carry" : typeof key;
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
  const most = `${MAX_TRANSACTION_BYTES >> 20} MiB`;
  throw new InvalidArgumentError(`a transaction may take ${most}; this one takes ${bytes} bytes, so split it`);
}
