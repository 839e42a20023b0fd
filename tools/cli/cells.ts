// The text form of keys and values in the output of list, watch and txn. Different keys or values never look the same:
// \n, \t, \u00XX and \\ are escapes, any other backslash stands for itself, and a cell that begins with \x is bytes in hex.

import type { Value } from "../../kvraft/internal.js";
import { table } from "./table.js";

/** The cell of a key that a transaction did not find. */
export const ABSENT = "(absent)";

const NAMED: Readonly<Record<string, string>> = { "\\": "\\\\", "\n": "\\n", "\t": "\\t" };

/** Matches what needs an escape. Backslashes are doubled only if they must be, so that most paths and JSON stay as they are. */
const escapes = (special: string): RegExp =>
  new RegExp(String.raw`${special}|\\(?=[\\nt]|u00|${special})|^\\(?=x)`, "gu");

const IN_PIPE = escapes(String.raw`\p{Cc}|^\((?=absent\)$)`);
/** A table pads its columns with spaces, which would hide those at the ends of a cell. */
const IN_TABLE = escapes(String.raw`\p{Cc}|^\((?=absent\)$)|^ | $`);

/** Formats a key or value for one line of tab-separated output, or for a table on a terminal. */
export function cellOf(value: Value, isTable = false): string {
  if (typeof value !== "string") return `\\x${Buffer.from(value).toString("hex")}`;
  return value.replace(
    isTable ? IN_TABLE : IN_PIPE,
    (found) => NAMED[found] ?? `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Formats rows of keys and values. Null is an absent key's value. */
export function rowsOf(rows: readonly (readonly (Value | null)[])[], isTable: boolean): string {
  const cells = rows.map((row) => row.map((value) => (value === null ? ABSENT : cellOf(value, isTable))));
  return isTable ? table(cells) : cells.map((row) => row.join("\t")).join("\n");
}

/** Returns a value's field in JSON output: `value` for text, and `base64` for bytes. */
export const fieldOf = (value: Value): { value: string } | { base64: string } =>
  typeof value === "string" ? { value } : { base64: Buffer.from(value).toString("base64") };
