// The lab tester's checks of a shard configuration, which assigns each shard to a replica group.

import type { ShardConfig } from "../../../shards/internal.js";
import { LabError } from "../lab.js";
import type { Guarantee } from "../guarantees.js";
import { ShardError } from "./history.js";
import { nameOfGroup } from "./steps.js";

/** Fails the test with `message` unless `condition` holds. */
export function check(condition: boolean, message: string, broken?: Guarantee): asserts condition {
  if (!condition) throw new LabError(message, broken);
}

export function isMember(config: ShardConfig, group: string): boolean {
  return config.groups.some(({ name }) => name === group);
}

export function shardsOf(config: ShardConfig, group: string): number[] {
  return config.shards.flatMap((owner, shard) => (owner === group ? [shard] : []));
}

/** Checks that exactly these groups share all shards, and that their numbers of shards differ by at most 1. */
export function checkConfig(config: ShardConfig, groups: readonly (string | number)[]): void {
  const names = groups.map(String).toSorted();
  const found = config.groups.map(({ name }) => name).toSorted();
  const which = `configuration ${config.number}`;
  check(found.join() === names.join(), `${which} has the groups [${found.join()}], expected [${names.join()}]`);
  for (const [shard, owner] of config.shards.entries()) {
    if (owner === null ? names.length === 0 : names.includes(owner)) continue;
    throw new ShardError(shard, `${which} gives it to ${nameOfGroup(owner)}, expected one of [${names.join()}]`);
  }
  const counts = names.map((name) => shardsOf(config, name).length);
  const least = Math.min(...counts);
  const most = Math.max(...counts);
  check(most <= least + 1, `${which} is unbalanced: one group has ${most} shards and another ${least}`);
}

export function checkServers(config: ShardConfig, group: string | number, servers: readonly string[]): void {
  const found = config.groups.find(({ name }) => name === String(group))?.servers ?? [];
  check(found.join() === servers.join(), `group ${group} has the servers [${found.join()}], not [${servers.join()}]`);
}

/**
 * Checks that every shard that moved either left a group that has gone, or went to a new group. Returns how many moved.
 */
export function checkMinimalMoves(before: ShardConfig, after: ShardConfig): number {
  let moved = 0;
  for (const [shard, from] of before.shards.entries()) {
    const to = after.shards[shard] as string;
    if (from === to) continue;
    moved++;
    if (from === null || !isMember(after, from) || !isMember(before, to)) continue;
    const both = `configurations ${before.number} and ${after.number}`;
    throw new ShardError(shard, `it moved from group ${from} to group ${to}, although both are in ${both}`);
  }
  return moved;
}
