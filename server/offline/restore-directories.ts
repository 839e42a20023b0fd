// Writes the data directories of a restored cluster, or of all clusters of a sharded store.
//
// A node must never start on half of a restore, nor on an empty directory beside full ones. So each directory first
// gets a node.json that no release accepts. Then all logs are written, and only then the real node.json files. A
// restore that fails removes what it wrote, and one that finds the remains of a crashed restore replaces them. If the
// crashed restore had finished some directories, the new one fails and leaves them alone, because nodes may have run on
// them since.

import { basename, dirname } from "node:path";

import { KvraftError, type Disk, type DiskLock, type Runtime } from "../../runtime/index.js";
import {
  coalesce,
  diagnosisOf,
  Directory,
  DiskFailedError,
  DiskFullError,
  hideNodeFromGit,
  IGNORE_FILE,
  isDiskFull,
  isRealDisk,
  joinPath,
  NO_CHANGE,
  openStorage,
} from "../../storage/index.js";
import type { ClosedEnd, Row, StorageWrite } from "../../storage/index.js";
import { ConfigError } from "../config/error.js";
import type { EngineName } from "../config/settings.js";
import { randomIncarnation, WrongDirectoryError } from "../node/identity/identity.js";
import { writeRestoredIdentity } from "./restored-identity.js";
import { UNFINISHED } from "../node/identity/identity-file.js";
import type { FirstState } from "../backup/restore-groups.js";

export interface NewCluster {
  readonly dataDir: string;
  readonly ids: readonly number[];
  readonly clusterId: string;
  readonly engine: EngineName;
  readonly instanceId: string;
  readonly clusterIdentity: string;
  /** The address of each node, by id. It is empty for the one node of `openStore`. */
  readonly addresses: Readonly<Record<string, string>>;
  /** Loads each group. Only one is in memory at a time. */
  readonly groups: readonly (() => Promise<FirstState>)[];
}

export interface WriteContext {
  readonly runtime: Runtime;
  readonly disk: Disk;
  /** Throws if the restore has been cancelled. */
  readonly checkCancelled: () => void;
}

/** Where each written log ends, by its node's directory and its group. */
type LogEnds = Map<string, Record<string, ClosedEnd>>;

const NODE_FILE = "node.json";
export const RETRY_ADVICE = "then run the restore again";

export const nodeDirectory = (dataDir: string, id: number): string => joinPath(dataDir, `node-${id}`);

const directoriesOf = ({ dataDir, ids }: Pick<NewCluster, "dataDir" | "ids">): string[] =>
  ids.map((id) => nodeDirectory(dataDir, id));

const codeOf = (error: unknown): string | undefined => (error as NodeJS.ErrnoException).code;

/**
 * Returns the files of a node's directory and of its groups' subdirectories, with node.json last. It leaves out the
 * lock sockets and .gitignore.
 */
async function filesIn(directory: string, disk: Disk): Promise<string[]> {
  const list = async (path: string): Promise<string[]> =>
    (await disk.list(path)).filter((name) => name !== IGNORE_FILE && !/^lock-.*\.sock/.test(name));
  const names = await list(directory).catch((error: unknown) => {
    if (codeOf(error) === "ENOENT") return [];
    const advice = diagnosisOf(error) ?? "choose a directory that this process may write to";
    throw new ConfigError("dataDir", `dataDir: ${directory} cannot be used (${codeOf(error)}); ${advice}`);
  });

  const files: string[] = [];
  // The root of a mounted volume has lost+found.
  for (const name of names.filter((each) => each !== "lost+found")) {
    // A name that cannot be listed as a directory counts as a plain file.
    const inner = await list(joinPath(directory, name)).catch(() => null);
    files.push(...(inner?.map((file) => `${name}/${file}`) ?? [name]));
  }
  const others = files.filter((file) => file !== NODE_FILE);
  return files.includes(NODE_FILE) ? [...others, NODE_FILE] : others;
}

/** Returns what a directory's node.json says, or nothing if it is missing or damaged. */
async function readNodeFile(directory: string, disk: Disk): Promise<{ format?: unknown; instanceId?: unknown }> {
  try {
    return JSON.parse(Buffer.from(await disk.read(joinPath(directory, NODE_FILE))).toString()) ?? {};
  } catch {
    return {};
  }
}

/** @throws WrongDirectoryError if a node's directory holds anything but the remains of an unfinished restore. */
export async function checkEmpty(clusters: readonly Pick<NewCluster, "dataDir" | "ids">[], disk: Disk): Promise<void> {
  // A restore writes the new cluster's instance id into each node.json, finished or not. So a finished directory
  // with the id of an unfinished one is from the same crashed restore, and gets its own error message.
  const unfinishedIds = new Set<unknown>();
  const idsOfOccupied = new Map<string, unknown>();
  for (const directory of clusters.flatMap(directoriesOf)) {
    const files = await filesIn(directory, disk);
    // A crash while node.json is first written leaves only its temporary file, which does not count.
    const contents = files.filter((file) => file !== `${NODE_FILE}.tmp`);
    if (contents.length === 0) continue;

    const { format, instanceId } = await readNodeFile(directory, disk);
    if (format === UNFINISHED) {
      unfinishedIds.add(instanceId);
    } else {
      // Null stands for no id, so that it cannot match the undefined id of an unfinished directory.
      idsOfOccupied.set(directory, instanceId ?? null);
    }
  }
  if (idsOfOccupied.size === 0) return;

  const names = [...idsOfOccupied.keys()].join(", ");
  const [are, those] = idsOfOccupied.size === 1 ? ["is", "that directory"] : ["are", "those directories"];
  const advice = `stop any node that uses ${those}, move ${those} away`;
  const isOfCrashedRestore = (instanceId: unknown): boolean => unfinishedIds.has(instanceId);
  throw new WrongDirectoryError(
    [...idsOfOccupied.values()].every(isOfCrashedRestore)
      ? `an earlier restore crashed after it had finished only ${names}; ${advice}, and run this restore again; discard any copies too`
      : `${names} ${are} not empty, and a restore never overwrites data; ${advice}, or choose another dataDir`,
  );
}

/**
 * Writes the directory of every node. @throws WrongDirectoryError, DirectoryLockedError, DiskFullError, DiskFailedError
 */
export async function writeClusters(clusters: readonly NewCluster[], context: WriteContext): Promise<void> {
  const { disk } = context;
  const { dataDir } = clusters[0] as NewCluster;
  const directories = clusters.flatMap(directoriesOf).map((path) => new Directory(path, disk));
  const locks: DiskLock[] = [];
  try {
    for (const { path } of directories) {
      await disk.makeDirectory(path, true);
      locks.push(await disk.lock(path));
    }

    // Reading the backup may have taken minutes since the first check.
    await checkEmpty(clusters, disk);
    await fill(clusters, directories, context).catch(async (error: unknown) => {
      // If this fails too, what is left cannot be started, and the next restore removes it.
      await undo(directories).catch(() => {});
      throw error;
    });

    // Write the .gitignore files that keep the data out of a Git repository. `created` says which directories are new,
    // and so cannot be tracked by Git yet.
    const created = directories.map(({ path }) => path);
    if (isRealDisk(disk)) for (const path of created) hideNodeFromGit(path, { created });
  } catch (error) {
    const cause = error instanceof DiskFullError ? error.cause : error;
    if (isDiskFull(cause)) throw new DiskFullError(dataDir, cause, RETRY_ADVICE);
    throw error instanceof KvraftError ? error : new DiskFailedError(dataDir, error);
  } finally {
    for (const lock of locks) await lock.release();
  }
}

async function fill(
  clusters: readonly NewCluster[],
  directories: readonly Directory[],
  context: WriteContext,
): Promise<void> {
  const { runtime, disk } = context;

  // 1. Mark every directory as unfinished, and remove what a crashed restore has left.
  for (const cluster of clusters) {
    const marker = Buffer.from(`${JSON.stringify({ format: UNFINISHED, instanceId: cluster.instanceId })}\n`);
    for (const directory of directoriesOf(cluster).map((path) => new Directory(path, disk))) {
      await (await directory.create(NODE_FILE, [marker])).close();
    }
  }
  for (const directory of directories) await removeFiles(directory, (file) => file !== NODE_FILE);

  // 2. Write the logs of all groups.
  const ends: LogEnds = new Map();
  // The clusters of a sharded store share their users, although a group's copy of them may lag.
  let hasRestrictedUsers = false;
  for (const cluster of clusters) {
    for (const load of cluster.groups) {
      const isRestricted = await writeToAll({ ...cluster, ...context }, load, ends);
      hasRestrictedUsers ||= isRestricted;
    }
  }

  // 3. Write the real node.json files, which let the nodes start.
  context.checkCancelled();
  for (const { dataDir, ids, groups: _, ...cluster } of clusters) {
    const members = ids.map((id) => ({ id, incarnation: randomIncarnation(runtime) }));
    for (const myid of ids) {
      const directory = nodeDirectory(dataDir, myid);
      const node = { ...cluster, myid, members, ends: ends.get(directory) ?? {} };
      await writeRestoredIdentity(directory, { ...node, ...(hasRestrictedUsers && { hasRestrictedUsers }) }, disk);
    }
  }
}

/** Removes the logs before any node.json: a node whose node.json names a missing log does not start. */
async function undo(directories: readonly Directory[]): Promise<void> {
  for (const directory of directories) await removeFiles(directory, (file) => file !== NODE_FILE);
  for (const directory of directories) await removeFiles(directory, () => true);
}

async function removeFiles({ path, disk }: Directory, isUnwanted: (file: string) => boolean): Promise<void> {
  for (const file of (await filesIn(path, disk)).filter(isUnwanted)) {
    await new Directory(dirname(joinPath(path, file)), disk).removeNow([basename(file)]);
  }
}

/** A cluster to write, together with the disk and the runtime to write it with. */
type WriteTarget = NewCluster & WriteContext;

/** Loads one group, and writes it into the directory of every node. Resolves to its `hasRestrictedUsers`. */
async function writeToAll(target: WriteTarget, load: () => Promise<FirstState>, ends: LogEnds): Promise<boolean> {
  target.checkCancelled();
  const group = await load();
  for (const [nodeIndex, path] of directoriesOf(target).entries()) {
    const noteClosedEnd = async (end: ClosedEnd): Promise<void> => {
      ends.set(path, { ...ends.get(path), [group.name]: end });
    };
    await writeGroup(target, joinPath(path, group.name), group, nodeIndex, noteClosedEnd);
  }
  return group.hasRestrictedUsers === true;
}

/** Joins the small pieces of a snapshot, because each write may cost a sync. An asynchronous one is joined already. */
function inLargePieces(snapshot: ReturnType<FirstState["snapshot"]>): ReturnType<FirstState["snapshot"]> {
  return Symbol.asyncIterator in snapshot ? snapshot : coalesce(snapshot);
}

/** Writes one replica's snapshot and log. When the storage closes, it tells `noteClosedEnd` where the log ends. */
async function writeGroup(
  target: WriteTarget,
  dir: string,
  group: FirstState,
  nodeIndex: number,
  noteClosedEnd: (end: ClosedEnd) => Promise<void>,
): Promise<void> {
  const { engine, ids, disk, runtime, checkCancelled } = target;
  const { index, entries } = group;

  // If the disk is full, a storage waits for free space and only reports its health. A restore should fail instead, so
  // such a report rejects `failed`, which each write races against.
  let fail!: (error: Error) => void;
  const failed = new Promise<never>((_, reject) => (fail = reject));
  // The report may come while no write waits, and must not be an unhandled rejection then.
  failed.catch(() => {});
  const storage = await openStorage({
    dir,
    disk,
    runtime,
    noteClosedEnd,
    onHealth: (health) => {
      if (health.state !== "ok") fail(health.error);
    },
  });

  async function* pieces(): AsyncGenerator<Uint8Array> {
    for await (const piece of inLargePieces(group.snapshot(nodeIndex))) {
      checkCancelled();
      yield piece;
    }
  }
  const write = (change: Partial<StorageWrite>): Promise<void> => {
    const written = new Promise<void>((resolve, reject) =>
      storage.write({ ...NO_CHANGE, ...change }, (error) => (error === null ? resolve() : reject(error))),
    );
    return Promise.race([failed, written]);
  };

  try {
    storage.load();
    const term = entries.at(-1)?.[0] ?? group.term;
    // The hard state: the term or promised ballot, and no vote.
    const hardState: Row = [term, null];
    if (index > 0) {
      // `take` streams the snapshot into a file. It is optional in the type, but a storage on a disk has it.
      const data = await (storage as Required<typeof storage>).take(index, pieces());
      // This write commits the file, in the way that a follower installs a leader's snapshot.
      await write({
        hardState,
        // `metadata` is the snapshot's metadata: its term and the members.
        snapshot: { index, metadata: [group.term, ids], data },
        // No stored entries cover the snapshot, so the write must not complete before the snapshot is durable.
        isInstalled: true,
        // The log is empty from this index on.
        truncateFrom: index + 1,
      });
    }

    // All nodes get the same entries, so their first leader commits them. For Paxos each is a vote in the promised
    // ballot.
    const rows = entries.map((entry): Row => (engine === "paxos" ? [term, ...entry] : entry));
    if (rows.length > 0) await write({ hardState, firstIndex: index + 1, entries: rows });
  } finally {
    await storage.close();
  }
}
