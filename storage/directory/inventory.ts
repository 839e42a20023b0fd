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
  /** Null if the file is known to be missing, and undefined while it is being written or could not be inspected. */
  stamp?: FileStamp | null | undefined;
}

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
  async survey(directory: string): Promise<void> {
    for (const path of this.#entries.keys()) if (dirname(path) === directory) this.forget(path);
    await Promise.all((await this.#list(directory).catch(() => [])).map((path) => this.note(path)));
  }

  /** Records a file as it is now, or only its name if it will still grow. */
  async note(path: string, isGrowing = false): Promise<void> {
    if (!NEEDED.test(basename(path))) return;
    const entry: Entry = {};
    this.#entries.set(joinPath(path), entry);
    if (!isGrowing) entry.stamp = await this.#inspector.stamp(path).catch(() => undefined);
  }

  /** Records a file that has stopped growing, unless compaction has removed it already. */
  async settle(path: string, isIntact: boolean): Promise<void> {
    const entry = this.#entries.get(joinPath(path));
    if (entry === undefined) return;

    // The segment should exist and hold this node's last writes. If it is missing (a null stamp) or was overwritten,
    // record `SUSPECT`, so that the next check reports it.
    const stamp = isIntact ? await this.#inspector.stamp(path).catch(() => undefined) : null;
    entry.stamp = stamp === null ? SUSPECT : stamp;
  }

  /** Runs `rename`. The stamp is taken before it, so that no change under the new name passes for this node's own. */
  async move(from: string, to: string, isGrowing: boolean, rename: () => Promise<void>): Promise<void> {
    const stamp = isGrowing ? undefined : await this.#inspector.stamp(from).catch(() => undefined);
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
        accept: () => void (entry.stamp = stamp),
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
      if (found !== null && found.size !== stamp?.size) return false;
    }
    return (await this.#list(directory)).every((path) => this.#entries.has(path));
  }

  async #list(directory: string): Promise<string[]> {
    const names = await this.#disk.list(directory);
    return names.filter((name) => NEEDED.test(name)).map((name) => joinPath(directory, name));
  }
}
