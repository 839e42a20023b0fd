// The etcd front end of a node, which serves etcd's v3 API from one key/value group. `openFront` builds the services
// (KV, Watch, Lease and others) on the node's `Replica`, bounds their calls in flight, and opens the port (wire/).

import { Shares, type Runtime } from "../runtime/index.js";
import type { NodeKVServer, KvStore, StoreClient } from "../kvraft/internal.js";
import type { ConnectionBudget, Keyring, Logger, Memory } from "../transport/index.js";
import { authService, type AuthHost } from "./auth.js";
import { compactPeriodically } from "./auto-compaction.js";
import { clusterIdOf, clusterService, memberIdOf, type ClusterHost } from "./cluster.js";
import { CommitNotices } from "./commit-notices.js";
import { concurrencyService } from "./concurrency.js";
import { confirmed } from "./confirmed-calls.js";
import { etcdError, SHARDED_REASON, shardedError, Status } from "./errors.js";
import { hashService } from "./hashes.js";
import { kvService } from "./kv.js";
import { leaseService } from "./leases.js";
import { probeService } from "./probes.js";
import { Replica } from "./replica.js";
import { holdAfterRestart } from "./restart.js";
import { isPending, type AuthService, type Rights, type Services, type Unary, type WatchService } from "./rpc.js";
import { snapshotService } from "./snapshot-service.js";
import { Watches } from "./watch/index.js";
import { CALL_BYTES, listen, type MetricsSource } from "./wire/index.js";

export interface FrontOptions {
  readonly host: string;
  readonly port: number;
  /** The host names by which clients know this node. */
  readonly names: readonly string[];
  /** Holds the port's certificates, if it uses TLS. */
  readonly keyring: Keyring;
  readonly server: NodeKVServer;
  /** A client of the same group. Its owner closes it after the front end. */
  readonly client: StoreClient;
  readonly runtime: Runtime;
  readonly logger: Logger;
  /** The node's budget for the buffers of all connections. */
  readonly memory: Memory;
  readonly connectionBudget: ConnectionBudget;
  readonly auth: AuthHost;
  readonly cluster: ClusterHost;
  /** The names of the cluster and the group. */
  readonly storeName: string;
  /**
   * Returns what tells the cluster from others of its name, which may be "". A new node learns it after its start, and
   * returns null while it is about to.
   */
  readonly distinction: () => string | null;
  /** Whether the node has learned that it joins a running cluster, for example after losing its data. */
  readonly isJoining: () => boolean;
  readonly maxWatches: number | undefined;
  readonly electionTimeoutMs: number;
  readonly maxTxnOps: number;
  readonly maxRequestBytes: number;
  /** The age at which this node compacts revisions, if it does. */
  readonly retentionMs: number | undefined;
  readonly metrics: MetricsSource;
}

export interface Front {
  readonly address: { readonly host: string; readonly port: number };
  readonly connections: number;
  readonly watches: number;
  /** Background tasks, which the node starts. Each may reject once its signal is aborted. */
  readonly warmUp: (signal: AbortSignal) => Promise<void>;
  readonly compactPeriodically: (signal: AbortSignal) => Promise<void>;
  /** Returns the number of finished calls and streams, by method and then by the name of the gRPC status. */
  calls(): Record<string, Record<string, number>>;
  /**
   * Reports that the group is part of a sharded store. The open streams end, and every later call fails with the
   * reason.
   */
  refuseSharded(): void;
  /** Refuses new calls, ends the streams, and gives unary calls `timeoutMs` to finish. */
  close(timeoutMs: number): Promise<void>;
}

/**
 * The maximum number of unary calls in flight. Further ones fail with "too many requests". This is half of the port's
 * limit for all calls and streams, so that a user's backlog of unary calls leaves room for its keep-alives, watches and
 * calls that wait for a lock.
 */
const MAX_CALLS_IN_FLIGHT = 8192;
/** Streams that require a leader end after this many election timeouts without one, as in etcd. */
const LEADER_LOSS_TIMEOUTS = 3;
const DEFAULT_MAX_WATCHES = 250_000;
const HEAP_BYTES_PER_WATCH = 4096;

const STATUS_NAMES = new Map<number, string>(Object.entries(Status).map(([name, status]) => [status, snakeCase(name)]));

/**
 * Serves etcd's API for one key/value group. The simulator replaces `openPort`, which needs real sockets.
 * @throws ListenError
 */
export async function openFront(options: FrontOptions, openPort = listen): Promise<Front> {
  const { host, port, names, keyring, server, client, runtime, logger, memory, electionTimeoutMs } = options;
  const watchesThatFitHeap = Math.floor((runtime.heapBytes ?? Infinity) / HEAP_BYTES_PER_WATCH);
  const { maxWatches = Math.min(DEFAULT_MAX_WATCHES, watchesThatFitHeap) } = options;

  const distinction = (): string => options.distinction() ?? "";
  const clusterId = cached(distinction, (text) => clusterIdOf(`${options.storeName} ${text}`));
  const isClusterIdPending = (): boolean => options.distinction() === null;
  const memberId = memberIdOf(options.cluster.id);
  const replica = new Replica({ server, client, runtime, clusterId, isClusterIdPending, memberId });
  const watches = new Watches(replica, { memory, maxWatches });
  const notices = new CommitNotices(replica, () => watches.size > 0, logger);
  const auth = authService(replica, options.auth);

  let isSharded = false;
  /** Runs for each call, once its caller has been identified. */
  const accept = (rights: Rights): Rights => {
    if (isSharded) throw shardedError();
    return rights;
  };

  const services: Services = {
    ...methodsOf(replica, watches, auth, options),
    identify: (credentials) => {
      const rights = auth.identify(credentials);
      if (!isPending(rights)) return accept(rights);
      return (signal) => rights(signal).then(accept);
    },
  };

  const callCounts = new CallCounts();
  const leaderlessMs = LEADER_LOSS_TIMEOUTS * electionTimeoutMs;
  const stopped = new AbortController();
  const stop = (): void => {
    stopped.abort();
    notices.close();
    watches.close();
    auth.close();
    replica.close();
  };
  const grpcHold = holdAfterRestart({ ...options, replica, users: options.auth.users, signal: stopped.signal });
  const listener = await openPort({
    host,
    port,
    names,
    keyring,
    services,
    version: options.cluster.version,
    memory,
    connectionBudget: options.connectionBudget,
    replacedBytes: replacedBytesOf(server.store),
    clock: runtime.clock,
    logger,
    onCall: (method, status) => callCounts.add(method, status),
    metrics: options.metrics,
    limits: { maxRequestBytes: options.maxRequestBytes },
    grpcHold,
    hasLeader: () => replica.leader !== null,
    // A new stream waits for a leader as long as an open stream outlasts the lack of one.
    leaderWaitMs: leaderlessMs,
    leaderLossMs: leaderlessMs,
  }).catch((error: unknown) => {
    stop();
    throw error;
  });

  let closing: Promise<void> | undefined;
  return {
    address: listener.address,
    get connections() {
      return listener.connections;
    },
    get watches() {
      return watches.size;
    },
    warmUp: (signal) => replica.warmUp(signal),
    compactPeriodically: async (signal) => {
      if (options.retentionMs !== undefined) await compactPeriodically(replica, options.retentionMs, signal);
    },
    calls: () => callCounts.byName(),
    refuseSharded: () => {
      if (isSharded) return;
      isSharded = true;
      notices.close();
      logger.warn({}, `the etcd port refuses all calls: ${SHARDED_REASON}`);
      // The caller may be applying a log entry, during which no watch may change.
      queueMicrotask(() => listener.endStreams(shardedError()));
    },
    close: (timeoutMs) => (closing ??= listener.close(timeoutMs).finally(stop)),
  };
}

/**
 * Builds the services, and applies two policies to their methods:
 * - A `confirmed` method waits until the node knows that its copy of the users is current (confirmed-calls.ts).
 * - A `bounded` method counts against the limit on unary calls in flight.
 */
function methodsOf(
  replica: Replica,
  watches: WatchService,
  auth: AuthService,
  options: FrontOptions,
): Omit<Services, "identify"> {
  const { range, txn, put, deleteRange, compact } = kvService(replica, options.maxTxnOps);
  const { health, status, memberList, alarm, defragment, moveLeader } = clusterService(replica, options.cluster);
  const { leaseKeepAlive, leaseGrant, leaseRevoke, leaseTimeToLive, leaseLeases } = leaseService(replica);
  const { lock, campaign, observe, unlock, proclaim, leader, resign } = concurrencyService(replica, watches);
  const { hash, hashKv } = hashService(replica);

  // In a small heap, the maximum is three quarters of the calls that fit into memory.
  const maxInFlight = Math.min(MAX_CALLS_IN_FLIGHT, Math.floor((0.75 * options.memory.calls.limit) / CALL_BYTES));
  const shortCalls = {
    // These may run on the rights that the node last confirmed, so they work while the cluster has no majority. Range
    // and Txn decide that for each request.
    range,
    txn,
    status,
    memberList,
    ...confirmed({ put, deleteRange, compact }),
    ...confirmed({ leaseGrant, leaseRevoke, leaseTimeToLive, leaseLeases }),
    ...confirmed({ unlock, proclaim, leader, resign }),
    ...confirmed({ alarm, defragment, moveLeader, hash, hashKv, authStatus: auth.authStatus }),
  };

  return {
    ...bounded(shortCalls, maxInFlight),
    // Lock and Campaign may wait for other clients indefinitely, so they are not bounded.
    ...confirmed({ lock, campaign }),

    // The policies do not apply to streams.
    watch: watches.watch,
    leaseKeepAlive,
    observe,
    ...snapshotService(replica),

    // These need no authentication.
    ...probeService(replica, options.cluster, health),
    health,
    authenticate: auth.authenticate,
  };
}

/** Wraps unary methods so that together they have at most `max` calls in flight, with a share for each user. */
export function bounded<T extends Record<string, Unary<never, unknown>>>(methods: T, max: number): T {
  const inFlight = new Shares(max);
  const wrap =
    (method: Unary<never, unknown>): Unary<never, unknown> =>
    (request, call) => {
      if (!inFlight.fits(call.holder, 1)) return Promise.reject(etcdError("tooManyRequests"));
      const response = method(request, call);
      const leave = (): void => inFlight.change(call.holder, -1);
      inFlight.change(call.holder, 1);
      response.then(leave, leave);
      return response;
    };
  return Object.fromEntries(Object.entries(methods).map(([name, method]) => [name, wrap(method)])) as T;
}

/**
 * Returns a function that gives the running total of the bytes that a store has overwritten or deleted. An unread
 * response keeps such data alive, so the port uses the total to limit slow readers (wire/slow-responses.ts).
 *
 * The store's `items` have such a counter, but a snapshot from the leader replaces that object, and with it all the
 * data. So if the function sees a new object, it adds the whole size that the store had at the previous call.
 */
function replacedBytesOf(store: KvStore): () => number {
  /** For each `items` object, its counter at the previous call. */
  const counted = new WeakMap<object, number>();
  let total = 0;
  let previousStoreBytes = 0;
  return () => {
    const { items } = store.view;
    const known = counted.get(items);
    total += known === undefined ? previousStoreBytes : items.replacedBytes - known;
    counted.set(items, items.replacedBytes);
    previousStoreBytes = store.bytes;
    return total;
  };
}

/** Returns a function that computes its result again only when the source has changed. */
function cached<T>(source: () => string, compute: (text: string) => T): () => T {
  let text = source();
  let result = compute(text);
  return () => {
    if (text !== source()) {
      text = source();
      result = compute(text);
    }
    return result;
  };
}

/** Counts the finished calls, for `Front.calls`. */
class CallCounts {
  /** For each method, a sparse array whose index is the gRPC status. */
  readonly #byMethod = new Map<string, (number | undefined)[]>();

  add(method: string, status: number): void {
    let counts = this.#byMethod.get(method);
    if (counts === undefined) {
      counts = [];
      this.#byMethod.set(method, counts);
    }
    counts[status] = (counts[status] ?? 0) + 1;
  }

  byName(): Record<string, Record<string, number>> {
    const result: Record<string, Record<string, number>> = {};
    for (const [method, counts] of this.#byMethod) {
      const byStatus: Record<string, number> = {};
      for (const [status, count] of counts.entries()) {
        if (count !== undefined) byStatus[STATUS_NAMES.get(status) ?? String(status)] = count;
      }
      result[capitalized(method)] = byStatus;
    }
    return result;
  }
}

/** Converts the name of a service's method to gRPC's, such as "LeaseGrant". */
function capitalized(name: string): string {
  return name.charAt(0).toUpperCase() + name.slice(1).replace(/Kv$/, "KV");
}

function snakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}
