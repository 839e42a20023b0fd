// The errors of setting up a sharded store and of moving its shards.

import { errorWithCode } from "../runtime/index.js";

/** The code with which a group of a sharded store denies a call that was not routed. */
export const SHARDED = "SHARDED";

/** Returns the advice to append to an error that a lost group may have caused. */
export function lostGroupAdvice(name: string): string {
  return `if the group is lost for good, see "kvraft shards leave ${name} --abandon --dry-run"`;
}

/** The group holds no shard map, or the map has no first configuration. Code `NOT_SHARDED`. */
export class NotShardedError extends errorWithCode("NOT_SHARDED") {
  static kvraftName = "NotShardedError";
}

/** The map already has a first configuration. Code `ALREADY_SHARDED`. */
export class AlreadyShardedError extends errorWithCode("ALREADY_SHARDED") {
  static kvraftName = "AlreadyShardedError";
}

/**
 * The group has keys of its own, belongs to another sharded store, or has joined under another name. Code
 * `GROUP_IN_USE`.
 */
export class GroupInUseError extends errorWithCode("GROUP_IN_USE") {
  static kvraftName = "GroupInUseError";
}

/** A shard cannot move, for example because its target has no capacity. The shard is intact. Code `MOVE_BLOCKED`. */
export class MoveBlockedError extends errorWithCode("MOVE_BLOCKED") {
  static kvraftName = "MoveBlockedError";
}
