import { resolve } from "node:path";

import {
  AbortError,
  boolean,
  checkOptions,
  integer,
  nonEmpty,
  readText,
  realRuntime,
  TimeoutError,
} from "../../runtime/index.js";
import { withDeadline, type CallOptions, type Disk, type Runtime } from "../../runtime/index.js";
import { nodeDisk } from "../../storage/index.js";
import { ConfigError, configured } from "../config-error.js";
import { newInstanceId } from "../instance.js";
import { nodeSettings, type EngineName, type NodeAddress } from "../settings.js";
import { expandHome } from "../typed-files.js";
import { readBackup, type BackupBytes, type BackupHeader } from "./format.js";
import { checkEmpty, nodeDirectory, writeCluster } from "./restore-directories.js";
import { keepCustom, replayStore, replaySystem, type FirstState, type ReplayedStore } from "./restore-groups.js";

/** The options of `restore`. */
export interface RestoreOptions extends CallOptions {
  /** The directory in which `node-ID` is written for each node. */
  readonly dataDir: string;
  /** The nodes of the new cluster, as `startNode` takes them. Default: the one node that `openStore` runs. */
  readonly nodes?: readonly NodeAddress[] | string | undefined;
  /** Default: the engine of the cluster that the backup was taken from. */
  readonly engine?: EngineName | undefined;
  /** Default: the `clusterId` of the cluster that the backup was taken from. */
  readonly clusterId?: string | undefined;
  /**
   * A revision, version or fencing token that the new cluster must begin above. It is needed only if this machine's clock is
   * behind, or if an earlier restore was given one.
   */
  readonly above?: number | undefined;
  /** Makes each job of `every` begin anew, so that it does not run again for the periods since the backup. Default: false. */
  readonly skipMissedJobs?: boolean | undefined;
  readonly runtime?: Runtime | undefined;
  /** The file system. Default: the real one. */
  readonly disk?: Disk | undefined;
}

/** The result of `restore`, with the things that an operator should check before the nodes start. */
export interface RestoreReport {
  /** When, how and from which cluster the backup was taken. */
  readonly backup: BackupHeader;
  readonly clusterId: string;
  readonly engine: EngineName;
  /** Tells the new cluster from the old one, and from other restores. */
  readonly instanceId: string;
  /** The directory of each node. Copy it to that node's machine. */
  readonly nodes: readonly { readonly id: number; readonly directory: string }[];
  /** The first revision of the new cluster, and the version of every key. */
  readonly revision: number;
  /** The key/value groups, as the backup has them. */
  readonly stores: readonly { readonly group: string; readonly keys: number; readonly leases: number }[];
  /** The groups of a program's own state machines, whose state is unchanged. */
  readonly customGroups: readonly string[];
  /** The jobs of `every`, with the start of the last period that the backup knows to be done. */
  readonly jobs: readonly { readonly group: string; readonly name: string; readonly lastRunMs: number }[];
  /** Whether the jobs begin anew. Otherwise they run again for periods after `lastRunMs`. */
  readonly areMissedJobsSkipped: boolean;
  /** The users, including those that were removed after the backup. Their secrets work only with the old nodes' secret. */
  readonly users: readonly string[];
}

const OPTIONS = "dataDir nodes engine clusterId above skipMissedJobs runtime disk signal timeoutMs".split(" ");
/** A cluster gives out fewer revisions than this, so the time of day stays ahead of every cluster's revision. */
const REVISIONS_PER_MS = 1000;
/** This leaves 10^15 revisions before numbers stop being exact. */
const MAX_FLOOR = 8e15;
/** The clock of the machine that took the backup may be this far ahead of this one. */
const MAX_SKEW_MS = 60_000;

/**
 * Makes a new cluster from a backup, offline: writes `dataDir/node-ID` for every node. Its size, ids and engine may differ from
 * the old cluster's. Revisions, versions and fencing tokens continue above all that the old cluster has given out. The backup is
 * read into memory and checked before anything is written, and a restore that fails removes what it wrote.
 *
 * @example
 * import { createReadStream } from "node:fs";
 * await restore(createReadStream("kv.backup"), { dataDir: "data", nodes: "1=a:7001,2=b:7001,3=c:7001" });
 *
 * @throws BackupFileError; ConfigError naming the option; WrongDirectoryError if a node's directory is not empty;
 * DirectoryLockedError; DiskFullError; DiskFailedError; AbortError; TimeoutError
 */
export async function restore(backup: BackupBytes, options: RestoreOptions): Promise<RestoreReport> {
  const { dataDir, ids, above, skipMissedJobs, ...chosen } = configured(() => resolveOptions(options));
  const { runtime = realRuntime(), disk = nodeDisk, signal, timeoutMs = Infinity } = options;
  const { clock } = runtime;
  const deadline = clock.now() + timeoutMs;
  const checkCancelled = (): void => {
    if (signal?.aborted) throw new AbortError("restore was aborted", false, signal.reason);
    if (clock.now() >= deadline) throw new TimeoutError(`restore did not finish within ${timeoutMs} ms`, false);
  };
  checkCancelled();
  // A file's stream reports a failure to open as an event, which would end the process while nothing reads the stream.
  (backup as Partial<NodeJS.EventEmitter> | undefined)?.on?.("error", () => {});
  await checkEmpty(dataDir, ids, disk);
  const limits = { ...(signal && { signal }), ...(timeoutMs !== Infinity && { timeoutMs }) };
  const { header, groups } = await withDeadline(clock, "restore", limits, readBackup(backup)).catch(
    (error: unknown) => {
      // Nothing has been written yet, so the error of a cancellation must not leave that in doubt.
      checkCancelled();
      throw error;
    },
  );

  const stores: ReplayedStore[] = [];
  const states: FirstState[] = [];
  const users: string[] = [];
  for (const group of groups) {
    if (group.kind === "kv") stores.push(await replayStore(group));
    else if (group.kind === "custom") states.push(await keepCustom(group));
    else {
      const system = await replaySystem(group);
      states.push(system.state);
      users.push(...system.users);
    }
  }
  // A fixed step above the backup's revision would repeat numbers at the second restore from one file. The time of day does not.
  const nowMs = Math.floor(runtime.timeOfDay?.() ?? clock.now());
  const known = Math.max(above, ...stores.map(({ highest }) => highest));
  const floor = Math.max(known + 1, nowMs * REVISIONS_PER_MS);
  if (nowMs < header.createdAtMs - MAX_SKEW_MS && options.above === undefined) throw clockBehind(header, nowMs);
  states.push(...stores.map((store) => store.rebase(floor, skipMissedJobs)));

  const { clusterId = header.clusterId, engine = configured(() => nodeSettings.engine(header.engine, "engine")) } =
    chosen;
  const cluster = { clusterId, engine, instanceId: newInstanceId(floor, runtime) };
  checkCancelled();
  await writeCluster({ ...cluster, dataDir, ids, runtime, disk, checkCancelled }, states);
  return {
    backup: header,
    ...cluster,
    nodes: ids.map((id) => ({ id, directory: nodeDirectory(dataDir, id) })),
    revision: floor,
    stores: stores.map(({ name, keys, leases }) => ({ group: name, keys, leases })),
    customGroups: groups.filter(({ kind }) => kind === "custom").map(({ name }) => name),
    jobs: stores.flatMap(({ name, jobs }) => jobs.map((job) => ({ group: name, ...job }))),
    areMissedJobsSkipped: skipMissedJobs,
    users,
  };
}

function clockBehind({ createdAtMs }: BackupHeader, nowMs: number): ConfigError {
  const [now, then] = [nowMs, createdAtMs].map((ms) => new Date(ms).toISOString());
  return new ConfigError(
    "above",
    `this machine's clock shows ${now}, but the backup was taken at ${then}, so revisions could go back; set the clock, or ` +
      `set above (--above) to a number above every revision of the old cluster`,
  );
}

interface ResolvedOptions extends Pick<RestoreOptions, "dataDir" | "engine" | "clusterId"> {
  readonly ids: readonly number[];
  readonly above: number;
  readonly skipMissedJobs: boolean;
}

function resolveOptions(options: RestoreOptions): ResolvedOptions {
  checkOptions("restore", options, OPTIONS);
  const { dataDir, nodes, engine, clusterId, above = 0, skipMissedJobs = false } = options ?? {};
  return {
    dataDir: resolve(expandHome(nonEmpty(dataDir, "dataDir"))),
    ids: nodes === undefined ? [1] : nodesOf(nodes).map(({ id }) => id),
    engine: engine === undefined ? undefined : nodeSettings.engine(engine, "engine"),
    clusterId: clusterId === undefined ? undefined : nodeSettings.clusterId(clusterId, "clusterId"),
    above: integer(0, MAX_FLOOR)(above, "above"),
    skipMissedJobs: boolean(skipMissedJobs, "skipMissedJobs"),
  };
}

function nodesOf(nodes: unknown): readonly NodeAddress[] {
  return typeof nodes === "string" ? readText(nodeSettings.nodes, nodes, "nodes") : nodeSettings.nodes(nodes, "nodes");
}
