import { ShardKind, type ShardCommand, type ShardQuery } from "../../shards/internal.js";

/** Describes a command or query of a sharded store. `describeInner` describes the ordinary call that a routed one wraps. */
export function describeShardCall(call: ShardCommand | ShardQuery, describeInner: (inner: never) => string): string {
  switch (call[0]) {
    case ShardKind.routed:
      return `${describeInner(call[3] as never)} · shard ${call[1]} epoch ${call[2]}`;
    case ShardKind.createMap:
      return "create the shard map";
    case ShardKind.enroll:
      return `enroll as group ${call[1][1]}`;
    case ShardKind.freeze:
      return `freeze shard ${call[2]} epoch ${call[3]}`;
    case ShardKind.install:
      return `install shard ${call[2]} epoch ${call[3]}, ${call[7].length} bytes at offset ${call[6]}`;
    case ShardKind.drop:
      return `drop shard ${call[2]} epoch ${call[3]}`;
    case ShardKind.report:
      return "report the group's shards";
    case ShardKind.export:
      return `export shard ${call[1]} epoch ${call[2]} from offset ${call[3]}`;
  }
}

/** Describes a result that only a sharded store gives: an outcome such as "moved", a report or an export. Otherwise returns null. */
export function describeShardResult(result: unknown): string | null {
  if (typeof result === "string") return result;
  if (typeof result !== "object" || result === null) return null;
  if ("shards" in result) return "the group's report";
  return Array.isArray(result) && result[1] instanceof Uint8Array && typeof result[2] === "boolean"
    ? `${result[1].length} bytes of the shard`
    : null;
}
