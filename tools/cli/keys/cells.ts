// The text form of keys and values in the output of list, watch and txn. Different keys or values never look the same:
// \n, \t, \u00XX, \U0010feXX and \\ are escapes, any other backslash stands for itself, and a cell that begins with \x
// is bytes in hex.

import type { Entry, Value } from "../../../kvraft/internal.js";
import { table } from "../table.js";

/** The cell of a key that a transaction did not find. */
const ABSENT = "(absent)";

const NAMED: Readonly<Record<string, string>> = { "\\": "\\\\", "\n": "\\n", "\t": "\\t" };

/**
 * Matches what needs an escape. Backslashes are doubled only if they must be, so that most paths and JSON stay as they
 * are.
 */
const escapes = (special: string): RegExp =>
  new RegExp(String.raw`${special}|\\(?=[\\nt]|u00|U0010fe|${special})|^\\(?=x)`, "gu");

/**
 * Control characters, and the characters that stand for the bytes of a key that is not UTF-8. No font tells those
 * apart.
 */
const UNPRINTABLE = String.raw`[\p{Cc}\u{10fe80}-\u{10feff}]`;
/** The text "(absent)" gets its first character escaped, so that it differs from `ABSENT`. */
const IN_PIPE = escapes(String.raw`${UNPRINTABLE}|^\((?=absent\)$)`);
/** A table pads its columns with spaces, which would hide those at the ends of a cell. */
const IN_TABLE = escapes(String.raw`${UNPRINTABLE}|^\((?=absent\)$)|^ | $`);

/** Formats a key or value for one line of tab-separated output, or for a table on a terminal. */
export function cellOf(value: Value, isTable = false): string {
  if (typeof value !== "string") return `\\x${Buffer.from(value).toString("hex")}`;
  return value.replace(isTable ? IN_TABLE : IN_PIPE, (found) => NAMED[found] ?? escapeOf(found));
}

/** Whether text has something that reads as an escape: one of `cellOf`, or of a bidirectional override. */
export const hasEscape = (text: string): boolean => /\\([\\nt]|u00|u20|U0010fe)/.test(text);

/** Returns a character's escape, in the notation of the shell's $'...'. */
function escapeOf(character: string): string {
  const code = (character.codePointAt(0) as number).toString(16);
  return code.length > 4 ? `\\U${code.padStart(8, "0")}` : `\\u${code.padStart(4, "0")}`;
}

/** Formats rows of keys and values. Null is an absent key's value. */
export function rowsOf(rows: readonly (readonly (Value | null)[])[], isTable: boolean): string {
  const cells = rows.map((row) => row.map((value) => (value === null ? ABSENT : cellOf(value, isTable))));
  return isTable ? table(cells) : cells.map((row) => row.join("\t")).join("\n");
}

/** Formats the time until a key expires as a duration that `--ttl` and `touch` accept. */
export const timeLeftOf = ({ remainingMs }: Entry): string =>
  remainingMs === undefined ? "permanent" : `${remainingMs / 1000}s`;

/** Returns a value's field in JSON output: `value` for text, and `base64` for bytes. */
export const fieldOf = (value: Value): { value: string } | { base64: string } =>
  typeof value === "string" ? { value } : { base64: Buffer.from(value).toString("base64") };

export const isSame = (a: Value, b: Value): boolean =>
  typeof a === "string" || typeof b === "string" ? a === b : Buffer.compare(a, b) === 0;
