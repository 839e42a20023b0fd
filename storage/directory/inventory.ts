// Lets file-watch.ts notice that another program has changed a file that the node needs to restart: a log segment, a
// snapshot or node.json. It records each file's stamp (inode, size and modification time) as this node has left it. A
// different stamp is only a suspicion, because `touch` causes one too. A scrub, which reads the file back, then decides
// whether the file is damaged.

import { basename, dirname } from "node:path";

import type { Disk, FileInspector, FileStamp } from "../../runtime/index.js";
import { joinPath } from "../paths.js";

const NEEDED = /^(wal-\d+\.log|snapshot-\d+\.data|node\.json)$/;
/** No file has this stamp, so the next check reports a change. */
const SUSPECT: FileStamp = { size: -1, isSocket: false, version: "" };

interface Entry {
  /** Null if the file is known to be missing. While it is undefined, the file is not compared. */
  stamp: FileStamp | null | undefined;
}

/** A growing file is one that this node still writes to. It gets its stamp only when it is closed. */
export type FileStage = "growing" | "complete";

export interface ChangedFile {
  readonly path: string;
  /** False once this node has replaced or removed the file. */
  isCurrent(): boolean;
  /** Records the new stamp, so that the change is not reported again. */
  accept(): void;
}

export class Inventory {
  readonly #disk: Disk;
  readonly #inspector: FileInspector;
  readonly #entries = new Map<string, Entry>();

  constructor(disk: Disk, inspector: FileInspector) {
    this.#disk = disk;
    this.#inspector = inspector;
  }

  /** Records a directory's files as they are now. */
  async recordDirectory(directory: string): Promise<void> {
    for (const path of this.#entries.keys()) if (dirname(path) === directory) this.forget(path);
    const paths = await this.#list(directory).catch(() => []);
    await Promise.all(paths.map((path) => this.recordFile(path, "complete")));
  }

  /** Records a file as it is now, or only its name if it will still grow. */
  async recordFile(path: string, stage: FileStage): Promise<void> {
    if (!NEEDED.test(basename(path))) return;
    const entry: Entry = { stamp: undefined };
    this.#entries.set(joinPath(path), entry);
    if (stage === "complete") entry.stamp = await this.#tryToStamp(path);
  }

  /** Records a file that has stopped growing, unless compaction has removed it already. */
  async recordClosed(path: string, isIntact: boolean): Promise<void> {
    const entry = this.#entries.get(joinPath(path));
    if (entry === undefined) return;

    // The segment should hold this node's last writes, and should exist. Otherwise the next check must report it.
    if (!isIntact) {
      entry.stamp = SUSPECT;
      return;
    }
    const stamp = await this.#tryToStamp(path);
    const isMissing = stamp === null;
    entry.stamp = isMissing ? SUSPECT : stamp;
  }

  /** Runs `rename`. The stamp is taken before it, so that no change under the new name passes for this node's own. */
  async move(from: string, to: string, stage: FileStage, rename: () => Promise<void>): Promise<void> {
    const stamp = stage === "complete" ? await this.#tryToStamp(from) : undefined;
    await rename();
    this.forget(from);
    if (NEEDED.test(basename(to))) this.#entries.set(joinPath(to), { stamp });
  }

  forget(path: string): void {
    this.#entries.delete(joinPath(path));
  }

  async findChanged(): Promise<ChangedFile[]> {
    const changed: ChangedFile[] = [];
    for (const [path, entry] of Array.from(this.#entries)) {
      if (entry.stamp === undefined) continue;
      const stamp = await this.#inspector.stamp(path).catch(() => entry.stamp);
      // A missing file has a null stamp. So a file that stays missing is unchanged, and one that appears or vanishes is
      // not.
      if (stamp?.version === entry.stamp?.version) continue;
      changed.push({
        path,
        isCurrent: () => this.#entries.get(path) === entry,
        accept: () => {
          entry.stamp = stamp;
        },
      });
    }
    return changed;
  }

  /**
   * Whether the directory shows no sign of another writer: each data file in it is recorded here, with its present
   * length. file-watch.ts asks this before it keeps a lock that it has taken again. A missing file is no mismatch,
   * because it does not prove that another process has written there; `findChanged` reports it. Call it between writes.
   * @throws the disk's error
   */
  async matches(directory: string): Promise<boolean> {
    for (const [path, { stamp }] of this.#entries) {
      if (dirname(path) !== directory || stamp === undefined) continue;
      const found = await this.#inspector.stamp(path);
      if (found === null) continue;
      const hasAppeared = stamp === null;
      if (hasAppeared || found.size !== stamp.size) return false;
    }
    return (await this.#list(directory)).every((path) => this.#entries.has(path));
  }

  /** Resolves to null if the file is missing, and to undefined if it cannot be inspected. */
  #tryToStamp(path: string): Promise<FileStamp | null | undefined> {
    return this.#inspector.stamp(path).catch(() => undefined);
  }

  async #list(directory: string): Promise<string[]> {
    const names = await this.#disk.list(directory);
    return names.filter((name) => NEEDED.test(name)).map((name) => joinPath(directory, name));
  }
}
