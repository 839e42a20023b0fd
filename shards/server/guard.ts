// Permission checks in a group with shards. A routed call (an ordinary call wrapped with its shard and epoch) needs the
// same rights as the plain one. Every user may read the map and the group's report, because clients route by the map.
// Only operators may change the map, or take any step of a move.

import type { Caller } from "../../labrpc/internal.js";
import type { Guard } from "../../service/internal.js";
import { KvStore, OpKind, withLeases, withStreams } from "../../kvraft/internal.js";
import type { KvGuard, Query, WriteOp } from "../../kvraft/internal.js";
import { isShardCall, MAP_SHARD, RoutedAt, ShardKind, type Routed } from "../protocol.js";
import type { GroupStore } from "./group-store.js";

type StoreGuard = Guard<WriteOp, Query>;

/**
 * `plain` guards the group's plain store. `isCurrent` says whether the leader has applied all entries of earlier
 * leaders.
 */
export function withShards(plain: StoreGuard, users: KvGuard, group: GroupStore, isCurrent: () => boolean): StoreGuard {
  const guards = new WeakMap<KvStore, StoreGuard>();
  // The guards for a shard that is not served here at the call's epoch: one if that epoch is over, and one if it may
  // yet come.
  let absent: readonly [past: StoreGuard, future: StoreGuard] | undefined;
  const guardOf = ([, shard, epoch]: Routed<unknown>): StoreGuard => {
    const store = group.serving(shard, epoch);
    if (store !== undefined) {
      if (!guards.has(store)) guards.set(store, withStreams(withLeases(users, store, isCurrent)));
      return guards.get(store) as StoreGuard;
    }
    // The leases of a shard that may yet arrive at this epoch are unknown, so calls that use them have to wait.
    const guardWhen = (isKnown: boolean): StoreGuard => withStreams(withLeases(users, new KvStore(), () => isKnown));
    absent ??= [guardWhen(true), guardWhen(false)];
    const { epoch: known = 0, state } = group.slots.get(shard) ?? {};
    const [past, future] = absent;
    return known < epoch || (known === epoch && (state === "arriving" || state === "installed")) ? future : past;
  };
  const operator = (caller: Caller): string | null => {
    if (users.operator !== undefined) return users.operator(caller);
    return caller.role === "node" ? null : users.command(caller, [OpKind.deleteRange, "", "", ""]);
  };
  const isRouted = <T>(what: unknown): what is Routed<T> =>
    what !== null && isShardCall(what) && what[0] === ShardKind.routed && what[RoutedAt.shard] !== MAP_SHARD;
  return {
    isReady: (caller, ops = [], queries = []) =>
      plain.isReady?.(caller, ops, queries) !== false &&
      (ops as unknown[]).every(
        (op) => !isRouted<WriteOp>(op) || guardOf(op).isReady?.(caller, [op[RoutedAt.inner]]) !== false,
      ) &&
      (queries as unknown[]).every(
        (query) => !isRouted<Query>(query) || guardOf(query).isReady?.(caller, [], [query[RoutedAt.inner]]) !== false,
      ),
    command: (caller, op: unknown) => {
      if (!isShardCall(op)) return plain.command(caller, op as WriteOp);
      return isRouted<WriteOp>(op) ? guardOf(op).command(caller, op[RoutedAt.inner]) : operator(caller);
    },
    query: (caller, query: unknown) => {
      if (!isShardCall(query)) return plain.query(caller, query as Query);
      if (query[0] === ShardKind.export || query[0] === ShardKind.claim) return operator(caller);
      return isRouted<Query>(query) ? guardOf(query).query(caller, query[RoutedAt.inner]) : null;
    },
  };
}
