// Formats the figures of a status for people. The dashboard shares this module with the command line, so it must not
// use Node.js APIs.

export const count = (value: number): string => Math.round(value).toLocaleString("en-US");

/** Rounds down, so that only a store at its limit shows 100 %. */
export const percent = (fraction: number): string => `${Math.floor(fraction * 100)} %`;

export function bytes(size: number): string {
  if (size < 1024) return `${size} B`;
  const units = ["KiB", "MiB", "GiB"];
  let value = size / 1024;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit++;
  }
  return `${value.toFixed(1)} ${units[unit]}`;
}

/** One shard group. The figures are null if none of its nodes answers. */
export interface ShardGroupSummary {
  readonly name: string;
  /** The number of shards that it owns. */
  readonly shards: number;
  readonly keys: number | null;
  readonly fullness: number | null;
  /** The largest history among its nodes. */
  readonly historyBytes: number | null;
  /** The least free space among its nodes. */
  readonly freeDiskBytes: number | null;
  readonly releases: readonly string[];
  readonly verdict: string;
}

export const SHARD_GROUP_COLUMNS: readonly (readonly [heading: string, cell: (group: ShardGroupSummary) => string])[] =
  [
    ["shard group", ({ name }) => name],
    ["shards", ({ shards }) => count(shards)],
    ["keys", ({ keys }) => (keys === null ? "-" : count(keys))],
    ["full", ({ fullness }) => (fullness === null ? "-" : percent(fullness))],
    ["free disk", ({ freeDiskBytes }) => (freeDiskBytes === null ? "-" : bytes(freeDiskBytes))],
    ["history", ({ historyBytes }) => (historyBytes === null ? "-" : bytes(historyBytes))],
    ["release", ({ releases }) => releases.join(", ") || "-"],
    ["health", ({ verdict }) => verdict],
  ];
