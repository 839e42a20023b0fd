// `openStore`, the embedded key/value store. It runs a cluster of one node without a port, and returns a Clerk that
// closes the node when it is closed. With `shared: true`, several processes use one directory, which
// server/embedded/shared/ implements.

import { dirname } from "node:path";
import { fileURLToPath } from "node:url";

import {
  type ClerkCore,
  makeCore,
  fakeTimeGate,
  KV_SERVICE,
  withDefaultTimeout,
  type Clerk,
  type NodeKVServer,
} from "../../kvraft/internal.js";
import {
  checkEveryOption,
  emitWarning,
  followingRuntime,
  Internal,
  realRuntime,
  refuseIfSimulated,
  type Runtime,
} from "../../runtime/index.js";
import { resolveLimits } from "../../transport/index.js";
import { checkStorePath } from "../config/store-path.js";
import { refuseOverlookedData } from "../node/identity/misplaced.js";
import type { NodeOptions } from "../node/options.js";
import { defaultTimeoutOf, type DefaultTimeout } from "../client/default-timeout.js";
import { resolveNode } from "../config/config.js";
import { ConfigError, withConfigErrors } from "../config/error.js";
import { DEFAULT_GROUP, nodeSettings, type WithUnits } from "../config/settings.js";
import { stillLoading } from "../protocol/loading.js";
import { afterLocalLeases, type GatedEnd } from "./local-leases.js";
import { LocalReads } from "./local-reads.js";
import type { KvNode } from "../node/node.js";
import { untilClosed } from "../client/ends.js";
import { openShared } from "./shared/handle.js";
import { DEFAULT_LIMIT } from "./shared/link.js";
import { makeNode } from "../node/start.js";
import { storeBackup, type StoreBackupOptions, type StoreDirectory } from "./store-backup.js";
import { memberError, stopAfterClosing, storeNodeOptions, untilFailed } from "./store-node.js";

/**
 * Says who uses each option. "node" and "limit" options go to the node, and "store" options stay in this file. In a
 * shared store, one process owns the files and runs the node, so only that process's "limit" options apply.
 */
const OPTION_KINDS: Readonly<Record<keyof StoreOptions, "node" | "limit" | "store">> = {
  dataDir: "node",
  engine: "node",
  maxValueBytes: "limit",
  maxMemoryBytes: "limit",
  maxStateBytes: "limit",
  maxKeys: "limit",
  maxHistoryBytes: "limit",
  maxWatches: "limit",
  ttlIgnoresDowntime: "limit",
  maxRaftState: "limit",
  maxClusterVersion: "limit",
  logger: "node",
  runtime: "node",
  disk: "node",
  timeoutMs: "store",
  shared: "store",
};
export const STORE_OPTIONS = Object.keys(OPTION_KINDS) as readonly (keyof StoreOptions)[];
const NODE_OPTIONS = STORE_OPTIONS.filter((name) => OPTION_KINDS[name] !== "store");
const LIMITS = STORE_OPTIONS.filter((name) => OPTION_KINDS[name] === "limit");

/**
 * The options of `openStore`. All but `dataDir`, `shared` and `timeoutMs` mean the same as in `startNode`: the store is
 * a node with one group, of which it is the leader. A size may also be a string with a unit, such as "64MiB".
 */
export interface StoreOptions
  extends
    DefaultTimeout,
    Pick<NodeOptions, "maxValueBytes" | "maxStateBytes" | "maxKeys" | "maxHistoryBytes" | "maxWatches">,
    Pick<NodeOptions, "maxMemoryBytes" | "ttlIgnoresDowntime">,
    Pick<NodeOptions, "engine" | "maxRaftState" | "maxClusterVersion" | "logger" | "runtime" | "disk"> {
  /**
   * The directory of a durable store, which is created if it is missing. Without this option, the store is in memory.
   * The value `undefined` is refused, because it usually stands for a variable that is not set.
   */
  readonly dataDir?: string | undefined;
  /**
   * Lets any number of processes on this machine open `dataDir` with this option. One of them owns the files, and if it
   * ends, another takes over. An idle shared store does not keep its process alive. Default: false.
   */
  readonly shared?: boolean | undefined;
}

/** A store in this process: a Clerk that owns its node. */
export interface Store extends Clerk {
  /**
   * Streams a backup while the store is in use, as `KvClient.backup` does. If a node has served the directory before,
   * the backup also has its users.
   * @throws from the stream: ConfigError (CONFIG) if that node had another group, which the options do not name
   */
  backup(options?: StoreBackupOptions): AsyncIterable<Uint8Array>;
}

type GivenOptions = NonNullable<Parameters<typeof openStore>[0]>;

/**
 * Opens a key/value store in this process: one node, with no port and no replicas. It is in memory unless `dataDir` is
 * given. Close the clerk, or the process does not exit; that also stops the node and releases the directory. If the log
 * is long, closing first replaces it with a snapshot, so that the next start is quick.
 *
 * TTLs also run while the directory is closed. The leases and locks of an earlier `openStore` of it end at once.
 *
 * With `shared: true`, several processes use one directory. Closing is then optional, and ends only this handle. The
 * locks of a process that has died end after their TTL.
 *
 * A store in memory follows the fake timers of vitest, Jest and node:test: advancing them expires its keys and runs its
 * jobs.
 *
 * To serve the directory to other processes later, run `kvraft serve --nodes 1=127.0.0.1:7001 --myid 1 --data-dir DIR`.
 * If the disk fails or the files are gone, calls fail with STOPPED, and the error's `cause` is the reason. The data is
 * loaded in the background, so if it does not fit into the heap, `openStore` or else every call fails with
 * HEAP_TOO_SMALL.
 *
 * @example
 * await using kv = await openStore({ dataDir: "data" });
 * await kv.put("greeting", "hello");
 *
 * @throws ConfigError (CONFIG) naming the option; DirectoryLockedError (DIRECTORY_LOCKED) if the directory is already
 * open, unless both share it; WrongDirectoryError (WRONG_DIRECTORY) if it belongs to a cluster with other voters, or
 * if a new store would overlook data nearby; the other errors of `startNode` about a data directory.
 */
export async function openStore(
  options: Omit<WithUnits<StoreOptions>, "dataDir"> & { readonly dataDir?: string | URL | undefined } = {},
): Promise<Store> {
  checkStoreOptions(options);
  const settings = withPath(options);
  if (typeof settings.dataDir === "string") {
    checkStorePath(settings.dataDir, warnThroughLogger(settings) ?? settings.runtime?.warn ?? emitWarning);
  }
  const timeoutMs = defaultTimeoutOf(settings);

  if (settings.shared === true) return openSharedStore(settings, timeoutMs);

  const { dataDir } = settings;
  const runtime = settings.runtime ?? defaultRuntimeOf(dataDir);
  const node = makeNode(nodeOptionsOf(settings, runtime));
  // The caller cannot listen to the node, so a failure is reported by the clerk's calls instead of crashing the
  // process.
  node.on("error", () => {});
  await node.start({ hasPort: false });
  if (dataDir !== undefined && hasOtherVoters(node)) {
    await node.close({ timeoutMs: 0 });
    throw memberError(dataDir);
  }
  // The election starts with a timer. Once that has fired, the first call finds a leader and needs no retry.
  await runtime.clock.sleep(0);

  // The core holds the clerk and the interceptors that its calls pass through. The next steps add interceptors to
  // that same clerk, and make no new one.
  const core = owningClerk(node, runtime);
  const clerk = withDefaultTimeout(core.clerk, timeoutMs);
  // Under fake timers, another interceptor delays each call until the store has caught up with the test's time.
  const fakeTime = runtime.clock[Internal.fake];
  if (fakeTime !== undefined) core.intercept(fakeTimeGate(fakeTime));
  const directory = dataDir === undefined ? null : directoryOf(node);
  const backup: Store["backup"] = (given) => storeBackup((...args) => node.backups.backup(...args), directory, given);
  return Object.assign(clerk, { backup });
}

function directoryOf({ files }: KvNode): StoreDirectory {
  // A symbolic link in `dataDir` may lead elsewhere by the time of a backup.
  const path = dirname(files.realDirectoryOf(DEFAULT_GROUP));
  return { path, disk: files.plainDisk, identity: async () => files.identity.content };
}

function defaultRuntimeOf(dataDir: string | undefined): Runtime {
  // Only a store in memory follows a test's fake timers. A fake time on a disk would outlast the test.
  const followsFakeTimers = dataDir === undefined;
  return {
    ...(followsFakeTimers ? followingRuntime() : realRuntime()),
    // The clerk counts its periodic jobs (`Clerk.every`) by name in this map, to warn if one is started twice.
    [Internal.runningJobs]: new Map(),
  };
}

/** Learners do not count, because the only voter commits without them. */
function hasOtherVoters(node: KvNode): boolean {
  const { members } = node.groupOf(DEFAULT_GROUP).raft.members().latest;
  return members.some(({ id, isVoter }) => isVoter && id !== node.id);
}

/** Replaces a file URL in `dataDir` with its path. A string is always a path. */
function withPath(options: GivenOptions): WithUnits<StoreOptions> {
  const url = options.dataDir as URL | undefined;
  // `instanceof URL` would miss a URL of another realm, such as a test runner's sandbox.
  if (typeof url?.href !== "string") return options as WithUnits<StoreOptions>;
  try {
    return { ...options, dataDir: fileURLToPath(url.href) };
  } catch (error) {
    throw new ConfigError(
      "dataDir",
      `dataDir: ${(error as Error).message}; pass a path, or the file URL of a directory`,
    );
  }
}

/** Returns a function that logs a warning, or undefined if the options have no logger. */
function warnThroughLogger({ logger, dataDir }: WithUnits<StoreOptions>): ((message: string) => void) | undefined {
  return logger && ((message) => logger.warn({ dir: dataDir }, message));
}

function nodeOptionsOf(options: WithUnits<StoreOptions>, runtime: Runtime): NodeOptions {
  return storeNodeOptions(Object.fromEntries(NODE_OPTIONS.map((name) => [name, options[name]])), runtime);
}

async function openSharedStore(options: WithUnits<StoreOptions>, timeoutMs: number): Promise<Store> {
  if (options.dataDir === undefined) {
    throw new ConfigError("dataDir", "shared: true needs a dataDir, in which the processes find each other");
  }
  for (const name of ["runtime", "disk"] as const) {
    if (options[name] !== undefined) {
      throw new ConfigError(name, `a shared store needs the real ${name}; leave out either ${name} or shared`);
    }
  }

  const runtime = realRuntime();
  refuseIfSimulated(runtime);
  const nodeOptions = nodeOptionsOf(options, runtime);

  // Validate the options now, although this process starts a node only if it becomes the owner of the files.
  const { logger: _logger, runtime: _runtime, disk: _disk, ...settings } = nodeOptions;
  // Use `maxMemoryBytes` as the program gave it, without a store's default, so that `limits` shows if it is not set.
  const config = resolveNode({ ...settings, maxMemoryBytes: options.maxMemoryBytes });
  // Each limit as text. `openShared` compares these with the owner's, and warns if they differ.
  const limits = Object.fromEntries(LIMITS.map((name) => [name, String(Reflect.get(config, name) ?? DEFAULT_LIMIT)]));

  // A shared store creates its directory before its node starts, which would then take that for intent.
  refuseOverlookedData({ dataDir: config.dataDir, myid: 1, isAlone: true });

  const warn = warnThroughLogger(options);
  const { clerk, backup } = await openShared({
    dataDir: config.dataDir,
    node: nodeOptions,
    limits,
    warn,
    // This process is an application, and not the `kvraft` command line.
    isCommand: false,
  });
  return Object.assign(withDefaultTimeout(clerk, timeoutMs), { backup });
}

function checkStoreOptions(options: GivenOptions): void {
  if (typeof options === "string") {
    throw new ConfigError("dataDir", "openStore takes an object of options; write openStore({ dataDir })");
  }
  for (const [name, value] of Object.entries(options ?? {})) {
    const isNodeOption = Object.hasOwn(nodeSettings, name) || ["host", "port", "stateMachines"].includes(name);
    if (isNodeOption && value !== undefined && !STORE_OPTIONS.includes(name as keyof StoreOptions)) {
      const instead = "use startNode for a node of a cluster, or connect for a client";
      throw new ConfigError(name, `openStore has no option ${name}; ${instead}`);
    }
  }
  withConfigErrors(() => checkEveryOption("openStore", options, STORE_OPTIONS));
  if ("dataDir" in options && options.dataDir === undefined) {
    const remedy = "pass a path, or leave the option out for a store in memory";
    throw new ConfigError("dataDir", `dataDir is undefined, so no key would outlast this process; ${remedy}`);
  }
  const shared = options.shared ?? false;
  if (typeof shared !== "boolean") {
    throw new ConfigError("shared", `shared must be true or false, not ${JSON.stringify(shared)}`);
  }
}

/**
 * Returns a clerk of the node's store. Closing it closes the node too, even if its pending calls do not finish in time.
 *
 * The clerk's leases are "local": their ids show that only this process can hold them. So the next `openStore` of the
 * directory revokes them at once, instead of waiting for their TTL (local-leases.ts). For the same reason, this
 * store does not expire them while the clerk holds them. They still have their TTL for any other server of these files.
 */
function owningClerk(node: KvNode, runtime: Runtime): ClerkCore {
  const owner = { name: "the store", isClosed: false };
  const group = node.groupOf(DEFAULT_GROUP);

  // The endpoint holds calls back until the local leases of an earlier run are revoked. An empty log has none.
  const end: GatedEnd = group.wasEmpty
    ? { ...group.localEnd, isOpen: () => true }
    : afterLocalLeases(group.localEnd, group.kv as NodeKVServer);
  // Tells the clerk why a call has no reply yet.
  const about = (): { name: string; trouble: string | null } => {
    const loading = node.loading;
    return { name: "this node", trouble: loading && stillLoading(loading) };
  };

  const options = {
    name: KV_SERVICE,
    // The two wrappers make calls fail, instead of being retried forever, once the store is closed or has failed.
    servers: [untilClosed(untilFailed(group, { ...end, about }), owner)],
    runtime,
    maxBytes: resolveLimits().maxClientFrameBytes,
  };
  const core = makeCore(options, { readLocally: new LocalReads(group, runtime, end.isOpen).answer });
  const isWorking = (): boolean => (group.failure ?? group.suspension.cause) === null;
  (group.kv as NodeKVServer).host.expiry.isHeldHere = core.useLocalLeases(isWorking);

  // Once the clerk has closed, close the node.
  stopAfterClosing(core, runtime.clock, (limits) => {
    owner.isClosed = true;
    return node.prepareToClose(limits).then(() => node.close());
  });
  return core;
}
