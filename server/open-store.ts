// `openStore` runs a cluster of one node without a port, and returns a Clerk that owns the node.

import { closeOptionsOf, facadeOf, KV_SERVICE, KVClerk, remainingOf, StoppedError } from "../kvraft/internal.js";
import type { Clerk, KVServer } from "../kvraft/internal.js";
import type { ClientEnd } from "../labrpc/internal.js";
import {
  checkOptions,
  followingRuntime,
  HeapTooSmallError,
  Internal,
  realRuntime,
  type CallOptions,
  type Runtime,
} from "../runtime/index.js";
import { resolveLimits } from "../transport/index.js";
import type { NodeOptions } from "./assembly/node-options.js";
import type { BackupOptions } from "./backup/options.js";
import { defaultTimeoutOf, type DefaultTimeout } from "./client/default-timeout.js";
import { ConfigError, configured } from "./config/error.js";
import { DEFAULT_GROUP, nodeSettings, type WithUnits } from "./config/settings.js";
import { partOfMemory } from "./config/state-limits.js";
import type { Group } from "./group/group.js";
import { afterLocalLeases, type GatedEnd } from "./local-leases.js";
import { LocalReads } from "./local-reads.js";
import type { KvNode } from "./node.js";
import { untilClosed } from "./peers/local-end.js";
import { makeNode } from "./start.js";

/** The store takes one of so many parts of the machine's memory, and leaves the others to its application. */
const MEMORY_PARTS = 4;

const NODE_OPTIONS: readonly (keyof StoreOptions)[] = [
  "dataDir",
  "engine",
  "maxValueBytes",
  "maxMemoryBytes",
  "maxStateBytes",
  "maxKeys",
  "maxHistoryBytes",
  "maxWatches",
  "ttlIgnoresDowntime",
  "maxRaftState",
  "maxClusterVersion",
  "logger",
  "runtime",
  "disk",
];
const OPTIONS: readonly (keyof StoreOptions)[] = [...NODE_OPTIONS, "timeoutMs"];

/** The options of `openStore`. All but `dataDir` and `timeoutMs` mean the same as in `startNode`. */
export interface StoreOptions
  extends
    DefaultTimeout,
    Pick<NodeOptions, "maxValueBytes" | "maxStateBytes" | "maxKeys" | "maxHistoryBytes" | "maxWatches">,
    Pick<NodeOptions, "maxMemoryBytes" | "ttlIgnoresDowntime">,
    Pick<NodeOptions, "engine" | "maxRaftState" | "maxClusterVersion" | "logger" | "runtime" | "disk"> {
  /** The directory of a durable store. It is created if it is missing. Without it, the store is in memory. */
  readonly dataDir?: string | undefined;
}

/** A store in this process: a Clerk that owns its node. */
export interface Store extends Clerk {
  /** Streams a backup while the store is in use, as `KvClient.backup` does. */
  backup(options?: BackupOptions): AsyncIterable<Uint8Array>;
}

/**
 * Opens a key/value store in this process: one node, with no port and no replicas. It is in memory unless `dataDir` is given.
 * Close the clerk, or the process does not exit; that also stops the node and releases the directory. If the log is long, closing
 * first replaces it with a snapshot, so that the next start is quick.
 *
 * TTLs also run while the directory is closed. The leases and locks of an earlier `openStore` of it end at once.
 *
 * A store in memory follows the fake timers of vitest, Jest and node:test: advancing them expires its keys and runs its jobs.
 *
 * To serve the directory to other processes later, run `kvraft serve --nodes 1=127.0.0.1:7001 --myid 1 --data-dir DIR`.
 * If the disk fails or the files are gone, calls fail with STOPPED, and the error's `cause` is the reason. The data is loaded in the background, so
 * if it does not fit into the heap, `openStore` or else every call fails with HEAP_TOO_SMALL.
 *
 * @example
 * await using kv = await openStore({ dataDir: "data" });
 * await kv.put("greeting", "hello");
 *
 * @throws ConfigError (CONFIG) naming the option; DirectoryLockedError (DIRECTORY_LOCKED) if the directory is already open; the
 * other errors of `startNode` about a data directory.
 */
export async function openStore(options: WithUnits<StoreOptions> = {}): Promise<Store> {
  checkStoreOptions(options);
  const timeoutMs = defaultTimeoutOf(options);
  const { dataDir } = options;
  // A fake time must not reach a disk, where it would outlast the test.
  const runtime = options.runtime ?? {
    ...(dataDir === undefined ? followingRuntime() : realRuntime()),
    [Internal.runningJobs]: new Map(),
  };
  const given = Object.fromEntries(NODE_OPTIONS.map((name) => [name, options[name]]));
  given["maxMemoryBytes"] ??= partOfMemory(runtime, MEMORY_PARTS);
  const nodes = [{ id: 1, host: "127.0.0.1", port: 0 }];
  const node = makeNode({
    ...given,
    nodes,
    myid: 1,
    runtime,
    enableDataPersistence: dataDir !== undefined,
  });
  // The caller cannot listen to the node, so a failure is reported by the clerk's calls instead of crashing the process.
  node.on("error", () => {});
  await node.start({ hasPort: false });
  // The election starts with a timer. Once that has fired, the first call finds a leader and needs no retry.
  await runtime.clock.sleep(0);
  const clerk = facadeOf(owningClerk(node, runtime), timeoutMs, runtime.clock[Internal.fake]);
  return Object.assign(clerk, { backup: node.backup.bind(node) });
}

function checkStoreOptions(options: WithUnits<StoreOptions>): void {
  if (typeof options === "string") {
    throw new ConfigError("dataDir", "openStore takes an object of options; write openStore({ dataDir })");
  }
  for (const [name, value] of Object.entries(options ?? {})) {
    const isOfNode = Object.hasOwn(nodeSettings, name) || ["host", "port", "stateMachines"].includes(name);
    if (isOfNode && value !== undefined && !OPTIONS.includes(name as keyof StoreOptions)) {
      const instead = "use startNode for a node of a cluster, or connect for a client";
      throw new ConfigError(name, `openStore has no option ${name}; ${instead}`);
    }
  }
  configured(() => checkOptions("openStore", options, OPTIONS));
}

/** Returns a clerk of the node's store. Closing it closes the node too, even if its pending calls do not finish in time. */
function owningClerk(node: KvNode, runtime: Runtime): Clerk {
  const owner = { name: "the store", isClosed: false };
  const group = node.groupOf(DEFAULT_GROUP);
  const end: GatedEnd = group.wasEmpty
    ? { ...group.localEnd, isOpen: () => true }
    : afterLocalLeases(group.localEnd, group.kv as KVServer);
  const clerk = new KVClerk({
    name: KV_SERVICE,
    servers: [untilClosed(untilFailed(group, end), owner)],
    runtime,
    maxBytes: resolveLimits().maxClientFrameBytes,
    [Internal.readLocally]: new LocalReads(group, runtime, end.isOpen).answer,
  });
  KVClerk.useLocalLeases(clerk);
  const close = clerk.close.bind(clerk);
  const dispose = clerk[Symbol.asyncDispose].bind(clerk);
  let stopping: Promise<void> | undefined;
  const stop = (limits: CallOptions): Promise<void> => {
    owner.isClosed = true;
    return (stopping ??= node[Internal.prepareToClose](limits).then(() => node.close()));
  };
  clerk.close = async (passed?: CallOptions, ...surplus: unknown[]) => {
    const options = closeOptionsOf(passed, surplus) ?? {};
    const beganAt = runtime.clock.now();
    let timeLeft: CallOptions = { timeoutMs: 0 };
    try {
      await close(options).catch(ignoreStopped);
      timeLeft = remainingOf(runtime.clock, beganAt, options);
    } finally {
      await stop(timeLeft);
    }
  };
  clerk[Symbol.asyncDispose] = () => dispose().finally(() => stop({}));
  return clerk;
}

/** A store that has failed cannot end the clerk's session, which is no reason for `close` to fail. */
function ignoreStopped(error: unknown): void {
  if (!(error instanceof StoppedError)) throw error;
}

/** Returns the group's endpoint, whose calls fail once the group has stopped, because no other node can take over. */
function untilFailed(group: Group, localEnd: ClientEnd): ClientEnd {
  return {
    ...localEnd,
    call: (method, args, hint) => {
      const failure = group.failure ?? group.suspension.cause;
      if (failure === null) return localEnd.call(method, args, hint);
      if (failure instanceof HeapTooSmallError) return Promise.reject(failure);
      const error = new StoppedError(`the store has stopped: ${failure.message}`);
      return Promise.reject(Object.assign(error, { cause: failure }));
    },
  };
}
