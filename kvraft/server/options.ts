// The options of a key/value server, and how they describe the store as a replicated service.

import type { MemberOptions } from "../../consensus/index.js";
import { NO_LIMITS, REPLICA_OPTIONS, type Guard, type ServiceOptions } from "../../service/internal.js";
import { isQuery, isWriteOp } from "../command-checks.js";
import type { QueryResult, Query, WriteOp, WriteResult } from "../commands.js";
import { KV_SERVICE } from "../service-name.js";
import type { Retention } from "../store/history/retention.js";
import type { KvStore } from "../store/kv-store.js";
import { oldFormat } from "../store/old/format-1.js";
import { DEFAULT_MAX_REPLY_BYTES } from "../store/reads.js";
import { isStreamQuery } from "../stream-protocol.js";
import { withLeases, type KvGuard } from "./lease-guard.js";
import { withStreams } from "./stream-hub.js";

export const DEFAULT_HISTORY_BYTES = 16 << 20;
/**
 * Bytes of history that a snapshot keeps per byte of `maxRaftState`. The history is measured in memory, where a small
 * change takes 260 bytes, but only about 15 in a snapshot. So with a `maxRaftState` of 1,000, a snapshot keeps 19
 * changes in 285 bytes, which fits the 500 bytes that the course's tests allow.
 */
const SAVED_PER_LOG_BYTE = 5;

type Settings = ServiceOptions<WriteOp, WriteResult, Query, QueryResult>;
/**
 * The options of `startKVServer`: those of a replicated service, except the ones that the key/value store sets itself.
 * @interface
 */
export type KVServerOptions = MemberOptions &
  Omit<Settings, "name" | "stateMachine" | "isCommand" | "isQuery" | "old" | "rules" | "maxRules" | "guard"> & {
    /** @internal Authorizes each command and query. Default: every caller may send everything. */
    readonly guard?: KvGuard | undefined;
    /**
     * Maximum watches and lock waiters on this server, across all clients. Default: 250,000, or one per 4 KiB of a
     * small heap.
     */
    readonly maxWatches?: number | undefined;
    /**
     * Whether TTLs stand still while there is no leader, as they do if the runtime has no `timeOfDay`. Default: false.
     */
    readonly ttlIgnoresDowntime?: boolean | undefined;
    /** @internal Returns how many bytes of history the next snapshot may hold. */
    readonly maxSavedHistory?: (() => number) | undefined;
    /** @internal */
    readonly retention?: Retention | undefined;
  };

/** @internal The type makes the compiler check that this list is complete. */
export const OPTION_NAMES = Object.keys({
  ...REPLICA_OPTIONS,
  maxWatches: 0,
  ttlIgnoresDowntime: 0,
  maxSavedHistory: 0,
  retention: 0,
} satisfies Record<keyof KVServerOptions, 0>);

/** The further commands and queries of a server that holds shards. */
export interface Extension {
  isCommand(command: unknown): boolean;
  isQuery(query: unknown): boolean;
  /** Extends `plain`, the complete guard of the unsharded store. `keyGuard` is the option `guard`. */
  guard(plain: Guard<WriteOp, Query>, keyGuard: KvGuard, isCaughtUp: () => boolean): Guard<WriteOp, Query>;
}

/**
 * Describes the store as a replicated service: Put and Append are among its commands, and Get is one of its queries.
 * The guard judges leases only while `isCaughtUp` returns true.
 */
export function serviceOptionsOf(
  options: KVServerOptions,
  store: KvStore,
  isCaughtUp: () => boolean,
  extension: Extension | undefined,
): Settings {
  // The option `guard` checks only keys, so add the checks of leases, of watch streams, and of the extension's calls.
  const completeGuard = (keyGuard: KvGuard): Guard<WriteOp, Query> => {
    const plain = withStreams(withLeases(keyGuard, store, isCaughtUp));
    return extension?.guard(plain, keyGuard, isCaughtUp) ?? plain;
  };
  const { historyBytes = DEFAULT_HISTORY_BYTES, ...limits } = options.limits ?? NO_LIMITS;
  return {
    ...options,
    name: KV_SERVICE,
    stateMachine: store,
    isCommand: (op) => extension?.isCommand(op) === true || isWriteOp(op),
    isQuery: (query) => isQuery(query) || isStreamQuery(query) || extension?.isQuery(query) === true,
    guard: options.guard && completeGuard(options.guard),
    limits: { ...limits, historyBytes },
    old: oldFormat,
  };
}

/**
 * @internal Returns how many bytes of history a snapshot keeps: all, unless `historyBytes` is unset and `maxRaftState`
 * limits the log.
 */
export function savedHistoryOf({ limits, maxRaftState, maxSavedHistory }: KVServerOptions): () => number {
  const bytes = limits?.historyBytes === undefined && maxRaftState > 0 ? SAVED_PER_LOG_BYTE * maxRaftState : Infinity;
  return () => Math.min(bytes, maxSavedHistory?.() ?? Infinity);
}

/** @internal Returns the reply size limit. Like a log entry, a reply must fit into one frame. */
export function maxReplyBytesOf({ config }: KVServerOptions): number {
  return Math.min(config?.maxEntryBytes ?? Infinity, DEFAULT_MAX_REPLY_BYTES);
}
