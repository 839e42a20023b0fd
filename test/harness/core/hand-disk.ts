import type { Disk, DiskFile } from "../../../runtime/index.js";
import { Inode } from "../../../sim/disk/file.js";

/** A block of a write that was not synced when power was lost. */
export interface UnsyncedBlock {
  readonly path: string;
  readonly position: number;
}

/** A write that was not synced is lost or kept in blocks of this size: a record of the log is several. */
const BLOCK_BYTES = 8;

/**
 * A fake disk under the test's control. The test decides when a sync completes, at which operation power is lost, and
 * which unsynced blocks and directory entries survive. All paths are in one directory.
 */
export class HandDisk {
  isFull = false;
  /** Operations that were begun in this boot. */
  operations = 0;
  #durable = new Map<string, Inode>();
  #seen = new Map<string, Inode>();
  #isHeld = false;
  #waiting: (() => void)[] = [];
  #powerEndsAt = Infinity;
  #life = 0;

  /** Syncs of files that begin from now on wait for `releaseSyncs`. */
  holdSyncs(): void {
    this.#isHeld = true;
  }

  get heldSyncs(): number {
    return this.#waiting.length;
  }

  releaseSyncs(): void {
    this.#isHeld = false;
    for (const release of this.#waiting.splice(0)) release();
  }

  /** Cuts the power after `count` more operations. Operations that begin later never happen. */
  endPowerAfter(count: number): void {
    this.#powerEndsAt = this.operations + count;
  }

  /**
   * Cuts the power now. `survives` selects the unsynced blocks that persist, and `namesSurvive` covers directory
   * entries.
   */
  losePower(survives: (block: UnsyncedBlock) => boolean, namesSurvive: boolean): void {
    this.#life++;
    this.operations = 0;
    this.#powerEndsAt = Infinity;
    this.#isHeld = false;
    this.#waiting = [];
    if (namesSurvive) this.#durable = new Map(this.#seen);
    for (const [path, inode] of this.#durable) loseUnsynced(inode, (position) => survives({ path, position }));
    this.#seen = new Map(this.#durable);
  }

  size(path: string): number {
    return this.#inode(path).seen.size;
  }

  get names(): string[] {
    return [...this.#seen.keys()];
  }

  content(path: string): Buffer {
    return Buffer.from(this.#inode(path).seen.copy());
  }

  flipBit(path: string, position: number): void {
    for (const content of [this.#inode(path).durable, this.#inode(path).seen]) content.flipBit(position, 3);
  }

  /** Corrupts a file by overwriting it with `bytes` at `position`. */
  scribble(path: string, position: number, bytes: Uint8Array): void {
    for (const content of [this.#inode(path).durable, this.#inode(path).seen]) content.write(bytes, position);
  }

  /** Returns the disk for a newly started process. It works until the next power loss. */
  mount(): Disk {
    const life = this.#life;
    const act = <T>(what: () => T): Promise<T> => this.#operation(life, what);
    return {
      makeDirectory: () => act(() => {}),
      list: () => act(() => [...this.#seen.keys()].map((path) => path.slice(path.lastIndexOf("/") + 1))),
      read: (path) => act(() => this.#inode(path).seen.copy()),
      open: (path, mode) =>
        act(() => {
          if (mode === "create") this.#seen.set(path, new Inode());
          return this.#file(this.#inode(path), life);
        }),
      rename: (from, to) =>
        act(() => {
          this.#seen.set(to, this.#inode(from));
          this.#seen.delete(from);
        }),
      remove: (path) => act(() => void this.#seen.delete(path)),
      syncDirectory: () => act(() => void (this.#durable = new Map(this.#seen))),
      lock: () => Promise.resolve({ release: () => Promise.resolve() }),
    };
  }

  #file(inode: Inode, life: number): DiskFile {
    return {
      size: () => this.#operation(life, () => inode.seen.size),
      read: (position, length) => this.#operation(life, () => inode.seen.copy(position, position + length)),
      write: (bytes, position) =>
        this.#operation(life, () => {
          if (this.isFull) throw Object.assign(new Error("ENOSPC: no space left on device"), { code: "ENOSPC" });
          inode.change({ kind: "write", position, bytes: new Uint8Array(bytes) });
          return bytes.length;
        }),
      sync: async () => {
        const count = inode.pending.length;
        if (this.#isHeld) await new Promise<void>((resolve) => this.#waiting.push(resolve));
        await this.#operation(life, () => inode.settle(count));
      },
      truncate: (size) => this.#operation(life, () => inode.change({ kind: "truncate", size })),
      close: () => Promise.resolve(),
    };
  }

  #operation<T>(life: number, what: () => T): Promise<T> {
    if (life !== this.#life || this.operations >= this.#powerEndsAt) return new Promise(() => {});
    this.operations++;
    try {
      return Promise.resolve(what());
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #inode(path: string): Inode {
    const inode = this.#seen.get(path);
    if (inode === undefined) throw new Error(`no such file, ${path}`);
    return inode;
  }
}

function loseUnsynced(inode: Inode, survives: (position: number) => boolean): void {
  for (const change of inode.pending) {
    if (change.kind === "truncate") {
      if (survives(change.size)) inode.durable.apply(change);
      continue;
    }
    for (let at = 0; at < change.bytes.length; at += BLOCK_BYTES) {
      const position = change.position + at;
      if (survives(position)) inode.durable.write(change.bytes.subarray(at, at + BLOCK_BYTES), position);
    }
  }
  inode.restart();
}
