// Makes a backup from the data directory of one stopped node (`kvraft backup --from-dir`). An operator uses it when the
// cluster has lost its majority for good, so that no online backup is possible.
//
// A node does not know which of its last entries were committed, so all of them are taken. That keeps every
// acknowledged write that reached this node, and possibly writes whose clients got no reply.
//
// Damaged files fail the backup, unless it is a salvage. A salvage saves what is intact, and describes each loss in the
// backup's header. The node's own file, node.json, names its cluster and records which log files each group should
// have.

import { readdir } from "node:fs/promises";
import { basename } from "node:path";

import {
  boolean,
  checkOptions,
  listOf,
  mustBe,
  nonEmpty,
  realRuntime,
  errorBeforeStart,
  watchDeadline,
} from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";
import { joinPath, nodeDisk, withAdvice, type OpenedState } from "../../storage/index.js";
import { ConfigError } from "../config/error.js";
import { RELEASE } from "../config/release.js";
import { USERS_GROUP, type EngineName } from "../config/settings.js";
import { engines } from "../node/group/engines.js";
import { WrongDirectoryError } from "../node/identity/identity.js";
import { decode, UNFINISHED, type Content } from "../node/identity/identity-file.js";
import { writeBackup, type BackupHeader, type BackupPart, type GroupKind } from "../backup/format.js";
import { salvageCommand } from "../node/identity/only-copy.js";
import { COMMON_OPTIONS, progressOf, type CommonBackupOptions } from "../backup/options.js";
import { kindsOf, lastIndexOf, lossesOf, lostGroup, partsOfStored, readGroup, sizeOf } from "./stored-groups.js";
import type { StoredGroup } from "./stored-groups.js";
import { withoutPast } from "./without-past.js";
import { USERS_IN_DOUBT } from "../backup/users-in-doubt.js";

/**
 * The options of `backupFromDirectory`. A directory does not record which state machine a group has. A key/value group
 * that was mistaken for a custom one would be restored with its old revisions. So every group must be named in one of
 * the two lists.
 */
export interface DirectoryBackupOptions extends CommonBackupOptions {
  /** The key/value groups, as in the node's settings. Default: `["kv"]`. */
  readonly groups?: readonly string[] | undefined;
  /** The groups with a program's own state machine. Default: none. */
  readonly customGroups?: readonly string[] | undefined;
  /**
   * For a sharded store, whose map is in `dir`: the directory of one stopped node of each further cluster. Stop all
   * clusters first. A backup that lacks a shard cannot be restored.
   */
  readonly shardDirs?: readonly string[] | undefined;
  /**
   * Saves what is intact of a damaged group instead of failing: everything before its first bad record. Default: false.
   */
  readonly salvage?: boolean | undefined;
  /**
   * With `salvage`: called with a description of what each damaged group has lost. The backup keeps these as `losses`.
   */
  readonly onLoss?: ((loss: string) => void) | undefined;
}

/** The fields of node.json that a backup needs. */
interface NodeFile extends Pick<Content, "groups" | "salts" | "ends"> {
  readonly format: number | string;
  readonly clusterId: string;
  readonly clusterIdentity?: string | undefined;
  readonly nodes?: readonly number[];
  readonly engine?: string;
}

const NODE_FILE = "node.json";
/** Format 2 is that of a restored cluster. It only adds the id of the instance. */
const NODE_FORMATS: readonly unknown[] = [1, 2];
/** A salvage uses this in place of a node.json that is missing or damaged. */
const UNKNOWN_NODE: NodeFile = { format: 1, clusterId: "kvraft" };
const NOTHING_TO_SALVAGE = "Nothing can be salvaged; keep the directory, and use another node or an earlier backup";

/**
 * Streams a backup from a stopped node's directory, `DATA_DIR/node-ID`, and changes nothing there. **Acknowledged
 * writes may be missing**, because a majority may have stored them without this node. If the cluster still has a
 * leader, use `backup()`. Unless it is a salvage, it loads each key/value group to leave out deleted and expired
 * values.
 * @throws InvalidArgumentError at once. From the stream: DirectoryLockedError if the node is running;
 * WrongDirectoryError; ConfigError if the options do not name every group; CorruptLogError; KvraftError (DATA_LOST) if
 * the newest log file is missing; FormatTooNewError.
 * @example
 * await restore(backupFromDirectory("data/node-2"), { dataDir: "new", nodes });
 */
export function backupFromDirectory(dir: string, options: DirectoryBackupOptions = {}): AsyncIterable<Uint8Array> {
  const parts = storedParts(dir, options);
  return writeBackup(options.salvage === true ? parts : withoutPast(parts, Date.now()));
}

/** Like `backupFromDirectory`, with the logs and the history. It is for a caller that replays them itself. */
export function wholeBackupFromDirectory(dir: string, options: DirectoryBackupOptions): AsyncIterable<Uint8Array> {
  return writeBackup(storedParts(dir, options));
}

function storedParts(dir: string, options: DirectoryBackupOptions): AsyncGenerator<BackupPart> {
  checkOptions("backupFromDirectory", options, [
    ...COMMON_OPTIONS,
    "groups",
    "customGroups",
    "shardDirs",
    "salvage",
    "onLoss",
  ]);
  const { salvage = false, onLoss } = options;
  boolean(salvage, "salvage");
  if (onLoss !== undefined && typeof onLoss !== "function") throw mustBe("onLoss", "a function", onLoss);

  const kinds = kindsOf(options);
  const dirs = [nonEmpty(dir, "dir"), ...listOf(nonEmpty, "directories")(options.shardDirs ?? [], "shardDirs")];
  return partsOf(dirs, kinds, options, progressOf(options));
}

/** Yields the parts of the backup (../backup/format.ts). `dirs` has the directory of one node for each cluster. */
async function* partsOf(
  dirs: readonly string[],
  kinds: ReadonlyMap<string, GroupKind>,
  options: DirectoryBackupOptions,
  progress: ReturnType<typeof progressOf>,
): AsyncGenerator<BackupPart> {
  // A backup does not begin if its timeout is 0 or its signal has fired.
  const errorAtStart = errorBeforeStart("backup", options);
  if (errorAtStart !== undefined) throw errorAtStart;

  let cancelError: Error | undefined;
  const checkCancelled = (): void => {
    if (cancelError !== undefined) throw cancelError;
  };
  const stopWatching = watchDeadline(realRuntime().clock, "backup", options, (makeError) => {
    cancelError = makeError(/* maybeApplied */ false);
  });

  const opened: OpenedState[] = [];
  try {
    // All groups are read first, so that a damaged one is reported before any byte is written.
    const clusters: StoredCluster[] = [];
    for (const dir of dirs) {
      clusters.push(await readCluster(dir, kinds, checkCancelled, options.salvage === true, opened));
    }
    const losses = clusters.flatMap(({ nodeLosses, groups }) => [...nodeLosses, ...lossesOf(groups)]);
    for (const loss of losses) options.onLoss?.(loss);

    const totalBytes = sizeOf(clusters.flatMap(({ groups }) => groups));
    const createdAtMs = Date.now();
    for (const [i, cluster] of clusters.entries()) {
      // Each cluster has a header. Only the first one lists the losses, and says whether more clusters follow.
      const isFirst = i === 0;
      const header = headerOf(cluster, createdAtMs, isFirst ? losses : []);
      const hasMoreClusters = isFirst && clusters.length > 1;
      yield { type: "header", header: hasMoreClusters ? { ...header, isSharded: true } : header };

      for (const group of cluster.groups) {
        const onBytes = (bytes: number): void => progress(group.name, bytes, totalBytes);
        for await (const part of partsOfStored(group, kinds.get(group.name) as GroupKind, onBytes)) {
          checkCancelled();
          yield part;
        }
      }
    }
  } finally {
    stopWatching?.();
    for (const each of opened) await each.close();
  }
}

function headerOf(cluster: StoredCluster, createdAtMs: number, losses: readonly string[]): BackupHeader {
  const { clusterId, clusterIdentity, engine, groups } = cluster;
  return {
    createdAtMs,
    source: "directory",
    release: RELEASE,
    clusterId,
    ...(clusterIdentity && { clusterIdentity }),
    engine,
    ...(losses.length > 0 && { losses }),
    groups: groups.map(({ name }) => name),
  };
}

interface StoredCluster {
  readonly clusterId: string;
  readonly clusterIdentity?: string | undefined;
  readonly engine: EngineName;
  readonly groups: StoredGroup[];
  /** The loss of node.json, as a message. Only a salvage goes on without that file. */
  readonly nodeLosses: readonly string[];
}

/** Reads all groups of one node. It adds the files that it leaves open to `opened`, for the caller to close. */
async function readCluster(
  given: string,
  kinds: ReadonlyMap<string, GroupKind>,
  checkCancelled: () => void,
  isSalvage: boolean,
  opened: OpenedState[],
): Promise<StoredCluster> {
  const dir = await nodeDirectory(given);
  const nodeFile = await readNodeFile(dir, isSalvage);
  const node = nodeFile ?? UNKNOWN_NODE;
  // If node.json is lost, the loop below corrects this when it meets a log of Paxos.
  let engine = (node.engine ?? "raft") as EngineName;

  const { present, lost } = await groupsIn(dir, node, kinds, isSalvage);
  const groups = lost.map((name) => lostGroup(dir, name));
  const advice = isSalvage ? NOTHING_TO_SALVAGE : salvageAdvice(dir, kinds);
  for (const name of present) {
    checkCancelled();
    const group = await readGroup(name, { dir, disk: nodeDisk, node, engine, isSalvage, advice });
    if (group.files !== undefined) opened.push(group.files);
    if (nodeFile === null && group.isOfPaxos) engine = "paxos";
    groups.push(group);
  }

  // An empty backup must not look like a success.
  const dataGroups = groups.filter(({ name }) => name !== USERS_GROUP);
  const hasNothingIntact = (group: StoredGroup): boolean => group.damage !== undefined && lastIndexOf(group) === 0;
  if (dataGroups.length > 0 && dataGroups.every(hasNothingIntact)) {
    throw withAdvice(dataGroups[0]?.damage, () => NOTHING_TO_SALVAGE);
  }

  const consequence = `the cluster's name and identity are unknown, and so is whether the newest log files are missing`;
  const nodeFileLoss = `${joinPath(dir, NODE_FILE)} is missing or damaged: ${consequence}. ${USERS_IN_DOUBT}`;
  return {
    clusterId: node.clusterId,
    clusterIdentity: node.clusterIdentity,
    engine,
    groups,
    nodeLosses: nodeFile === null ? [nodeFileLoss] : [],
  };
}

function salvageAdvice(directory: string, kinds: ReadonlyMap<string, GroupKind>): string {
  const namesOf = (kind: GroupKind): string[] => [...kinds.keys()].filter((name) => kinds.get(name) === kind);
  const command = salvageCommand({ directory, groups: namesOf("kv"), customGroups: namesOf("custom") });
  return `Use another node, or add --salvage to a backup, which saves what is intact: run "${command}"`;
}

async function list(dir: string): Promise<string[]> {
  try {
    return (await readdir(dir)).sort();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const ifFile = code === "ENOTDIR" ? ", and not a file such as a backup" : "";
    throw new ConfigError("dir", `${dir} cannot be read (${code}); name the directory of a stopped node${ifFile}`);
  }
}

/** Returns `dir` if it is a node's directory, and otherwise the only node's directory in it. */
async function nodeDirectory(dir: string): Promise<string> {
  const found = await list(dir);
  if (found.includes(NODE_FILE) || /^node-\d+$/.test(basename(dir))) return dir;
  const nodes = found.filter((name) => /^node-\d+$/.test(name)).map((name) => joinPath(dir, name));
  if (nodes.length === 1) return nodes[0] as string;
  if (nodes.length === 0) {
    throw new ConfigError(
      "dir",
      `${dir} has no ${NODE_FILE}; name the directory of a stopped node, such as data/node-1`,
    );
  }
  const advice = "name the one with the newest entries, which `kvraft inspect DIR` shows";
  throw new ConfigError("dir", `${dir} holds several nodes (${nodes.join(", ")}); ${advice}`);
}

/** With `isSalvage`, it resolves to null if the file is missing or damaged. */
async function readNodeFile(dir: string, isSalvage: boolean): Promise<NodeFile | null> {
  const file = joinPath(dir, NODE_FILE);
  const node = await retrying
    .readFile(file)
    .then(String)
    .then((text) => decode(text) as NodeFile | null)
    .catch(() => null);
  if (node?.format === UNFINISHED) {
    throw new WrongDirectoryError(`${dir} holds an unfinished restore; run kvraft restore again`);
  }
  if (typeof node?.clusterId !== "string" || !Object.hasOwn(engines, node.engine ?? "raft")) {
    if (isSalvage) return null;
    throw new WrongDirectoryError(`${file} is missing or damaged; use another node, or add --salvage`);
  }
  if (NODE_FORMATS.includes(node.format)) return node;
  throw new WrongDirectoryError(`${file} has format ${JSON.stringify(node.format)}; use the release that wrote it`);
}

/**
 * Returns the groups that have a log or a snapshot in `dir` as `present`, and the others that node.json lists as
 * `lost`.
 * @throws WrongDirectoryError if no group is present, or if one is lost and this is no salvage; ConfigError if `kinds`
 * lacks one of the groups
 */
async function groupsIn(
  dir: string,
  node: NodeFile,
  kinds: ReadonlyMap<string, GroupKind>,
  isSalvage: boolean,
): Promise<{ present: string[]; lost: string[] }> {
  const groups: string[] = [];
  for (const name of await list(dir)) {
    const isKnown = kinds.has(name) || Object.hasOwn(node.groups ?? {}, name);
    // Other names need not be readable directories: node.json itself, or a volume's lost+found.
    const files = await list(joinPath(dir, name)).catch((error: unknown) => (isKnown ? Promise.reject(error) : []));
    if (files.some((file) => /^(wal|snapshot)-\d/.test(file))) groups.push(name);
  }

  const lost = Object.keys(node.groups ?? {}).filter((name) => !groups.includes(name));
  if (groups.length === 0 || (lost.length > 0 && !isSalvage)) {
    // The message names the first lost group, if there is one. It suggests a salvage only if a group is left to save.
    const what = lost.length === 0 ? "holds no log" : `has lost the log of group "${lost[0]}"`;
    const salvage = groups.length === 0 ? "" : ", or add --salvage to save the other groups";
    throw new WrongDirectoryError(`${dir} ${what}; use the directory of another node${salvage}`);
  }

  const unknown = [...groups, ...lost].filter((name) => !kinds.has(name));
  if (unknown.length === 0) return { present: groups, lost };
  const advice = "name key/value groups in groups (--groups), and the others in customGroups (--custom-groups)";
  throw new ConfigError("groups", `${dir} has groups of unknown kind: ${unknown.join(", ")}; ${advice}`);
}
