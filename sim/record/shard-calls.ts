// Formats the calls and results of a sharded store as short strings for a recorded run. describe.ts does the others.

import {
  AdminCommandAt,
  EnrollAt,
  ExportQueryAt,
  RepairKind,
  type RepairCommand,
  InstallAt,
  RoutedAt,
  ShardKind,
  ShardMemberAt,
  type ShardCommand,
  type ShardQuery,
} from "../../shards/internal.js";

/**
 * Describes a command or query of a sharded store. `describeInner` describes the ordinary call that a routed one wraps.
 */
export function describeShardCall(
  call: ShardCommand | RepairCommand | ShardQuery,
  describeInner: (inner: never) => string,
): string {
  switch (call[0]) {
    case ShardKind.routed:
      return `${describeInner(call[RoutedAt.inner] as never)} · shard ${call[RoutedAt.shard]} epoch ${call[RoutedAt.epoch]}`;
    case ShardKind.createMap:
      return "create the shard map";
    case ShardKind.enroll:
      return `enroll as group ${call[EnrollAt.member][ShardMemberAt.name]}`;
    case ShardKind.freeze:
      return `freeze shard ${call[AdminCommandAt.shard]} epoch ${call[AdminCommandAt.epoch]}`;
    case ShardKind.install:
      return `install shard ${call[InstallAt.shard]} epoch ${call[InstallAt.epoch]}, ${call[InstallAt.bytes].length} bytes at offset ${call[InstallAt.offset]}`;
    case ShardKind.activate:
      return `activate shard ${call[AdminCommandAt.shard]} epoch ${call[AdminCommandAt.epoch]}`;
    case ShardKind.resume:
      return `resume shard ${call[AdminCommandAt.shard]} after epoch ${call[AdminCommandAt.epoch]}`;
    case ShardKind.drop:
      return `drop shard ${call[AdminCommandAt.shard]} epoch ${call[AdminCommandAt.epoch]}`;
    case ShardKind.claim: {
      const [, shard, epoch, bytes] = call;
      return `reserve ${bytes} bytes for shard ${shard} epoch ${epoch}`;
    }
    case RepairKind.digest:
      return "hash a shard for its move";
    case RepairKind.recall:
      return "recall what a diverged replica has served";
    case ShardKind.report:
      return "report the group's shards";
    case ShardKind.export:
      return `export shard ${call[ExportQueryAt.shard]} epoch ${call[ExportQueryAt.epoch]} from offset ${call[ExportQueryAt.offset]}`;
  }
}

/**
 * Describes a result that only a sharded store gives: an outcome such as "moved", a report or an export. Otherwise
 * returns null.
 */
export function describeShardResult(result: unknown): string | null {
  if (typeof result === "string") return result;
  if (typeof result !== "object" || result === null) return null;
  if ("shards" in result) return "the group's report";
  const [, bytes, isLast] = (Array.isArray(result) ? result : []) as unknown[];
  return bytes instanceof Uint8Array && typeof isLast === "boolean" ? `${bytes.length} bytes of the shard` : null;
}
