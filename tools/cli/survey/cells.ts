// Formats names and durations for the tables of `kvraft usage`, `locks` and `leases`.

import { cellOf } from "../keys/cells.js";

const MAX_CELL_LENGTH = 100;

/** Formats a key or a name for a table. --json has the whole of a long one. */
export function nameCell(text: string): string {
  const start = text.slice(0, MAX_CELL_LENGTH).replace(/[\ud800-\udbff]$/, "");
  return cellOf(start, true) + (start.length < text.length ? "…" : "");
}

const UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["m", 60_000],
] as const;

/** Formats a duration in the largest unit that fits into it at least twice, such as "90m" or "2h". */
export function durationCell(ms: number): string {
  const [unit, length] = UNITS.find(([, each]) => ms >= 2 * each) ?? (ms < 1000 ? ["ms", 1] : ["s", 1000]);
  return `${Math.floor(ms / length)}${unit}`;
}
