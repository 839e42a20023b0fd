// Opens an etcd snapshot or database file for `restore` and `inspectBackup`, so that a cluster can migrate from etcd.
// The reader of that format is in the module etcd/, which is loaded on demand.

import type { EtcdDatabase, Rebase } from "../../etcd/index.js";
import { DEFAULT_HISTORY_BYTES } from "../../kvraft/internal.js";
import { guardHeap, KvraftError, type DiskFile, type Runtime } from "../../runtime/index.js";
import { DiskFailedError, nodeDisk } from "../../storage/index.js";
import { DEFAULT_ENGINE, nodeSettings } from "../config/settings.js";
import { BackupFileError } from "../backup/errors.js";
import { describeEtcd, limitsOfNode, type EtcdContents } from "../backup/etcd-contents.js";
import type { BackupHeader } from "../backup/format.js";
import { isProgressKey, jobsOf, type Job } from "../backup/jobs.js";
import type { Source } from "./source.js";
import type { Spool } from "../backup/spool.js";

type Positioned = Pick<DiskFile, "read" | "size">;

/** A file of etcd that has been checked and indexed. */
export interface EtcdFile {
  readonly database: EtcdDatabase;
  readonly contents: EtcdContents;
  readonly jobs: readonly Job[];
  /**
   * Yields the chunks of the store's snapshot, for the node with this index among `count`. `rebase` gives the store a
   * new first revision, and null keeps etcd's revisions.
   */
  chunks(rebase: Rebase | null, node: { index: number; count: number }): AsyncIterable<Uint8Array>;
}

export interface EtcdReading {
  readonly keepsHistory: boolean;
  /** The memory of a new node. Default: that of this machine. */
  readonly maxMemoryBytes?: number | undefined;
  readonly runtime: Runtime;
  readonly checkCancelled: () => void;
}

/** etcd's file says nothing about its time, and its cluster has no name. */
export function etcdHeader({ kind }: EtcdContents, group: string): BackupHeader {
  const source = kind === "snapshot" ? "online" : "directory";
  const clusterId = nodeSettings.clusterId.defaultValue;
  return { createdAtMs: 0, source, release: "etcd", clusterId, engine: DEFAULT_ENGINE, groups: [group] };
}

/**
 * Copies a stream to a temporary file (../backup/spool.ts), because etcd's file is read by position. Returns the path
 * instead if the source has one.
 */
export async function makeSeekable(source: Source, spool: Spool): Promise<Positioned | string> {
  if (source.path === undefined) return spool.addBytes(source.chunks);
  await source.close();
  return source.path;
}

/**
 * Reads the file that `makeSeekable` has returned, and keeps it open while `use` runs. @throws BackupFileError,
 * DiskFailedError, HeapTooSmallError
 */
export async function withEtcdFile<T>(
  { onProgress }: Source,
  located: Positioned | string,
  { keepsHistory, maxMemoryBytes, runtime, checkCancelled }: EtcdReading,
  use: (file: EtcdFile) => T | Promise<T>,
): Promise<T> {
  const etcd = await import("../../etcd/index.js");
  const { stateBytes: bytes, heapBytes = bytes } = limitsOfNode(maxMemoryBytes, runtime);
  const history = keepsHistory ? { memory: { bytes, heapBytes }, minBytes: DEFAULT_HISTORY_BYTES } : null;
  let indexed = 0;
  const checkHeap = guardHeap(() => indexed);
  const report: NonNullable<Source["onProgress"]> = (pass, fraction) => {
    checkCancelled();
    if (pass === "reading") {
      indexed = fraction;
      checkHeap();
    }
    onProgress?.(pass, fraction);
  };
  let opened: DiskFile | undefined;
  try {
    const file = typeof located === "string" ? (opened = await nodeDisk.open(located, "read")) : located;
    const database = await etcd.EtcdDatabase.read(file, { history, onProgress: report });
    const progress = await database.entries(isProgressKey);
    return await use({
      database,
      contents: describeEtcd(database, etcd.nearestRights),
      jobs: jobsOf({ entries: () => progress }),
      chunks: (rebase, { index, count }) =>
        database.chunks(rebase, (done) => report("writing", (index + done) / count)),
    });
  } catch (error) {
    if (error instanceof etcd.EtcdFileError) throw new BackupFileError(error.code, error.message);
    const isOfFile = typeof located === "string" && !(error instanceof KvraftError) && "syscall" in Object(error);
    throw isOfFile ? new DiskFailedError(located, error) : error;
  } finally {
    await opened?.close();
  }
}
