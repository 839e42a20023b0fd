// Tracks the old files that repairs have set aside, and deletes them if the disk runs short (keeper.ts). A scrub sets
// aside files with a wrong checksum, and a rebuild those of a replica that differed from the majority. A file's name
// says which repair that was, so a restart forgets nothing.
//
// The node deletes the files of a scrub or a rebuild when it is short of space, but only after it has read their
// replacement back. After a rebuild, the other replicas must also have confirmed the new state. Files that were set
// aside for another reason, as when the whole node was replaced, may be the last copy of their data.
//
// So a file is "expendable" if it is of a kind that the node may ever delete, and "freeable" if it is expendable and
// waits for no confirmation. Only an operator deletes the others.

import { ignoreExpected, type Clock, type Disk } from "../../../runtime/index.js";
import { Directory, KEPT_PREFIX, type DurableStorage } from "../../../storage/index.js";
import { reportTo, type Logger } from "../../../transport/index.js";
import type { Group } from "../group/group.js";
import type { NodeStatus } from "../../protocol/status.js";

const MAX_LISTED = 10;
/** Writes wait at most this long for a repair or a confirmation that would let files go, and are refused afterwards. */
const MAX_WAIT_MS = 10_000;
/**
 * A comparison of the replicas, which confirms a rebuild, hashes the whole state on every node, so the requests for one
 * back off exponentially.
 */
const MIN_COMPARE_MS = 2000;
const MAX_COMPARE_MS = 600_000;

interface KeptFilesOptions {
  readonly dir: string;
  readonly disk: Disk;
  /** The replica whose files are in the directory. The node's own directory has none. */
  readonly replica?: { readonly group: Group; readonly storage: DurableStorage };
  readonly clock: Clock;
  readonly logger: Logger;
}

interface KeptFile {
  readonly name: string;
  readonly path: string;
  readonly bytes: number;
}

const isOfRebuild = ({ name }: KeptFile): boolean => name.startsWith(KEPT_PREFIX.rebuild);
const sizeOfAll = (files: readonly KeptFile[]): number => files.reduce((sum, { bytes }) => sum + bytes, 0);

/** The kept files in one directory. */
export class KeptFiles {
  /** The result of the last survey. */
  files: readonly KeptFile[] = [];
  readonly #options: KeptFilesOptions;
  readonly #directory: Directory;
  /** Set while the node needs the space of files that it may not delete yet. */
  #wait: { readonly sinceMs: number; compareAtMs: number } | undefined;

  constructor(options: KeptFilesOptions) {
    this.#options = options;
    this.#directory = new Directory(options.dir, options.disk);
  }

  /** The files that only an operator deletes. */
  get forOperator(): KeptFile[] {
    return this.files.filter((file) => !this.#isExpendable(file));
  }

  /** The size of the expendable files, including those that still wait for a confirmation. */
  get expendableBytes(): number {
    return sizeOfAll(this.#expendable);
  }

  /** The size of the files that `deleteIfSafe` would delete now. It is 0 while a confirmation is missing. */
  get freeableBytes(): number {
    const files = this.#expendable;
    return files.length === 0 || this.#isReplacementInDoubt(files) ? 0 : sizeOfAll(files);
  }

  /** Whether `deleteIfSafe` has had to keep files, and may soon succeed. */
  get isPending(): boolean {
    return this.#wait !== undefined && this.#options.clock.now() < this.#wait.sinceMs + MAX_WAIT_MS;
  }

  /**
   * Lists the files. A directory that cannot be listed keeps its last result, and a file that cannot be opened counts
   * as empty.
   */
  async survey(): Promise<void> {
    const { dir, disk } = this.#options;
    const known = new Map(this.files.map(({ name, bytes }) => [name, bytes]));
    const names = await disk.list(dir).catch(() => [...known.keys()]);
    const files: KeptFile[] = [];
    // The node's own directory also holds one directory for each group, whose name may begin like a kept file's. A
    // group's name has no dot.
    for (const name of names.filter((each) => each.startsWith(KEPT_PREFIX.any) && each.includes(".")).sort()) {
      const path = this.#directory.pathOf(name);
      const bytes = name.startsWith(KEPT_PREFIX.replay)
        ? await treeSize(disk, path)
        : known.get(name) || (await fileSize(disk, path).catch(() => 0));
      files.push({ name, path, bytes });
    }
    this.files = files;
    if (this.#expendable.length === 0) this.#wait = undefined;
  }

  /**
   * Deletes the expendable files if their replacement is known to be good, and resolves to whether it
   * has done so. If a confirmation is missing, it asks for one instead. It logs its errors.
   */
  async deleteIfSafe(signal: AbortSignal): Promise<boolean> {
    const { clock, dir, logger, replica } = this.#options;
    if (replica === undefined) return false;
    await this.survey();
    const files = this.#expendable;
    if (files.length === 0) return false;

    const { name: group, integrity } = replica.group;
    const report = reportTo(
      { logger, group },
      "deleting the files that a repair had kept has failed; retrying",
      signal,
    );

    const nowMs = clock.now();
    this.#wait ??= { sinceMs: nowMs, compareAtMs: nowMs };
    const wait = this.#wait;
    if (this.#isReplacementInDoubt(files)) {
      if (nowMs < wait.compareAtMs) return false;
      // Each pause adds half of the time waited so far, so the pauses grow exponentially.
      wait.compareAtMs = nowMs + Math.min(MIN_COMPARE_MS + (nowMs - wait.sinceMs) / 2, MAX_COMPARE_MS);
      integrity.verify().catch(ignoreExpected).catch(report);
      return false;
    }

    try {
      const isIntact = await readsBack(replica.storage, signal);
      // Another rebuild may have begun during the read.
      if (!isIntact || this.#isReplacementInDoubt(files)) return false;

      const names = files.map(({ name }) => name);
      await this.#directory.removeNow(names);
      logger.warn(
        { group, dir, files: names.slice(0, MAX_LISTED), count: names.length, bytes: sizeOfAll(files) },
        "disk space is short, so the files that a repair had kept are deleted; their replacement is intact",
      );
      await this.survey();
      return true;
    } catch (error) {
      report(error);
      return false;
    }
  }

  get #expendable(): KeptFile[] {
    return this.files.filter((file) => this.#isExpendable(file));
  }

  #isExpendable(file: KeptFile): boolean {
    const group = this.#options.replica?.group;
    if (group === undefined) return false;
    // A replica that does not serve yet takes part in no comparison that could confirm its rebuild.
    if (isOfRebuild(file)) return group.service.state.isServing;
    return file.name.startsWith(KEPT_PREFIX.scrub);
  }

  /** Whether the replica has failed, is being rebuilt, or was rebuilt and is not confirmed yet. */
  #isReplacementInDoubt(files: readonly KeptFile[]): boolean {
    const group = this.#options.replica?.group;
    if (group === undefined || group.failure !== null || group.service.rsm.rebuild.isActive) return true;
    return files.some(isOfRebuild) && !group.integrity.isConfirmed;
  }
}

/** Returns a node's `keptFiles`, or undefined if it has none. */
export function keptFilesStatus(directories: readonly KeptFiles[]): NodeStatus["keptFiles"] {
  const all = directories.flatMap(({ files }) => files);
  if (all.length === 0) return undefined;
  const forOperator = directories.flatMap((each) => each.forOperator).sort((a, b) => b.bytes - a.bytes);
  return {
    bytes: sizeOfAll(all),
    operatorBytes: sizeOfAll(forOperator),
    operatorCount: forOperator.length,
    operatorPaths: forOperator.slice(0, MAX_LISTED).map(({ path }) => path),
  };
}

/**
 * Reads the replica's files back (a scrub), and resolves to whether its snapshot is intact. Only the snapshot matters,
 * because it holds the data that replace the kept files. A later log segment may still be damaged: its repair may need
 * the very space that the kept files take.
 */
async function readsBack(storage: DurableStorage, signal: AbortSignal): Promise<boolean> {
  const before = storage.stats();
  if (storage.scrub === undefined || storage.hasIntactSnapshot !== true) return false;

  // The scrub awaits this callback after each read. It adds no pause, and only stops the scrub after an abort.
  await storage.scrub(() => (signal.aborted ? Promise.reject(signal.reason as Error) : Promise.resolve()));
  const { health, snapshotIndex } = storage.stats();
  // A scrub does not read a snapshot that was saved after it had begun.
  return !signal.aborted && health !== "failed" && storage.hasIntactSnapshot && snapshotIndex === before.snapshotIndex;
}

async function fileSize(disk: Disk, path: string): Promise<number> {
  const file = await disk.open(path, "read");
  return file.size().finally(() => file.close());
}

async function treeSize(disk: Disk, path: string): Promise<number> {
  const names = await disk.list(path).catch(() => []);
  if (names.length === 0) return fileSize(disk, path).catch(() => 0);
  const sizes = await Promise.all(names.map((name) => treeSize(disk, `${path}/${name}`)));
  return sizes.reduce((sum, bytes) => sum + bytes, 0);
}
