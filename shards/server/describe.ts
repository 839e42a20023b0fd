// Puts the calls that manage shards into words, for the audit log.

import { OpKind, TransactionAt, type WriteOp } from "../../kvraft/internal.js";
import { visibleJson } from "../../runtime/index.js";
import { checkConfig, type ShardConfig } from "../config.js";
import { ABANDONED, CONFIG_KEY, CONFIGS, PAUSE_KEY } from "../map.js";
import { MAP_EPOCH, MAP_SHARD, RoutedAt, ShardKind, type ShardCommand, type ShardQuery } from "../protocol.js";
import type { GroupStore } from "./group-store.js";

const MAX_NAMED_KEYS = 5;

/** Returns the write to the shard map that a command carries, or null. */
export function mapWriteOf(command: ShardCommand): WriteOp | null {
  return command[0] === ShardKind.routed && command[RoutedAt.shard] === MAP_SHARD ? command[RoutedAt.inner] : null;
}

/**
 * Describes a step of a mover, or returns null for a call that needs no operator. All parts of one transfer get the
 * same text.
 */
export function describeStep(call: ShardCommand | ShardQuery): string | null {
  const on = (verb: string, shard: number, epoch: number): string => `${verb} shard ${shard} at epoch ${epoch}`;
  switch (call[0]) {
    case ShardKind.routed:
    case ShardKind.report:
      return null;
    case ShardKind.createMap:
      return "create the shard map";
    case ShardKind.enroll: {
      const [, [, name]] = call;
      return `enroll as shard group ${visibleJson(name)}`;
    }
    case ShardKind.claim:
    case ShardKind.export: {
      const [kind, shard, epoch] = call;
      return on(kind === ShardKind.claim ? "reserve disk space for" : "export", shard, epoch);
    }
    default: {
      const [kind, , shard, epoch] = call;
      const [verb] = Object.entries(ShardKind).find(([, each]) => each === kind) as [string, number];
      return on(verb, shard, epoch);
    }
  }
}

/**
 * Describes a write to the map of `group`. An operator may write anything there, so other writes are named by their
 * keys.
 */
export function describeMapWrite(write: WriteOp, group: GroupStore): string {
  if (write[0] === OpKind.grant) return "open a lease in the shard map";
  if (write[0] === OpKind.revoke) return "end a lease in the shard map, and any pause that it holds";
  const ops: readonly (readonly unknown[])[] =
    write[0] === OpKind.transaction ? [...write[TransactionAt.thenOps], ...write[TransactionAt.otherwiseOps]] : [write];
  const keys = ops.map(([, key]) => String(key));
  const puts = new Map(
    ops.flatMap(([kind, key, value]) => (kind === OpKind.put || kind === OpKind.putIf ? [[String(key), value]] : [])),
  );
  const config = configOf(puts.get(CONFIG_KEY));
  if (config !== null) {
    const stored = group.serving(MAP_SHARD, MAP_EPOCH)?.query(CONFIGS + (config.number - 1)) as unknown[] | undefined;
    return `store shard configuration ${config.number}: ${differences(configOf(stored?.[0]), config).join("; ")}`;
  }
  const abandoned = [...puts.keys()].find((key) => key.startsWith(ABANDONED));
  if (abandoned !== undefined) {
    return `abandon shard group ${JSON.stringify(abandoned.slice(ABANDONED.length).split("/")[0])}`;
  }
  if (puts.has(PAUSE_KEY) && keys.length === 1) return "pause the moves of shards";
  const more = keys.length > MAX_NAMED_KEYS ? ` and ${keys.length - MAX_NAMED_KEYS} more keys` : "";
  return `write ${visibleJson(keys.slice(0, MAX_NAMED_KEYS))}${more} in the shard map`;
}

function configOf(value: unknown): ShardConfig | null {
  try {
    return checkConfig(JSON.parse(String(value)));
  } catch {
    return null;
  }
}

function differences(before: ShardConfig | null, { groups, shards }: ShardConfig): string[] {
  const texts = before === null ? [`${shards.length} shards`] : [];
  for (const { name } of before?.groups ?? []) {
    if (!groups.some((group) => group.name === name)) texts.push(`group ${name} leaves`);
  }
  for (const { name, servers } of groups) {
    const known = before?.groups.find((group) => group.name === name);
    if (known?.servers.join() === servers.join()) continue;
    texts.push(`group ${name} ${known === undefined ? "joins" : "is now"} at ${servers.join()}`);
  }
  for (const { name } of groups) {
    const gained = shards.flatMap((owner, shard) => (owner === name && before?.shards[shard] !== name ? shard : []));
    if (gained.length > 0) {
      texts.push(`group ${name} gets ${gained.length === 1 ? "shard" : "shards"} ${gained.join()}`);
    }
  }
  return texts.length === 0 ? ["no shard moves"] : texts;
}
