import { isBytes, isCount, isWellFormed } from "../runtime/index.js";

/** A stored value: a string or bytes. The store never converts one into the other. */
export type Value = string | Uint8Array;

/** The longest TTL: 100 years. */
export const MAX_TTL_MS = 100 * 365 * 86_400_000;

/** Whether a value is a well-formed string. UTF-8 cannot encode a lone surrogate, so a snapshot could not store one. */
export function isText(value: unknown): value is string {
  return typeof value === "string" && isWellFormed(value);
}

export const isTtl = (value: unknown): boolean => isCount(value) && value > 0 && value <= MAX_TTL_MS;
export const isValue = (value: unknown): boolean => isBytes(value) || isText(value);
