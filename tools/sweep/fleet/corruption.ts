// Silent corruption of a simulated node's files: the ways in which a disk returns wrong bytes without an error from the
// write. steps/damage.ts uses it to check that a cluster repairs itself.

import { posix } from "node:path";

import { getOrMake, type Random } from "../../../runtime/index.js";
import type { SimDisk } from "../../../sim/internal.js";
import { segmentLayoutOf, snapshotPaddingOf, type ByteRange, type SegmentLayout } from "../../../storage/index.js";
import { pick } from "../index.js";

const KINDS = ["flipped bit", "stale block", "lost block", "misdirected write", "unreadable sector"] as const;
const BLOCK_BYTES = [16, 128, 512, 4096];
const SEGMENT = /^wal-(?<sequence>\d+)\.log$/;
/**
 * The files that a node reads: its identity, its log, its snapshots while they are written and afterwards, and its
 * markers.
 */
const IN_USE = /^(node\.json|wal-\d+\.log|snapshot-\d+\.data(-\d+\.tmp)?|diverged)$/;

/** One piece of damage. */
export interface Corruption {
  readonly kind: (typeof KINDS)[number];
  readonly path: string;
  readonly position: number;
  /** Whether the node still depends on the damaged bytes. */
  remains(): boolean;
}

/** Damages the files of one node. */
export class Corrupter {
  readonly #disk: SimDisk;
  readonly #directories: readonly string[];
  readonly #random: Random;
  /** The contents that files have had, which a disk may return for a block that it has reused. */
  readonly #earlier: Uint8Array[] = [];
  /** The content of each file before its first damage, by inode. */
  readonly #intact = new Map<object, Uint8Array>();

  constructor(disk: SimDisk, directories: readonly string[], random: Random) {
    this.#disk = disk;
    this.#directories = directories;
    this.#random = random;
    this.#remember();
  }

  /** Damages a random file, and returns null if that happens to change nothing that is ever read. */
  strike(): Corruption | null {
    const disk = this.#disk;
    const random = this.#random;
    const paths = this.#paths().filter((path) => this.#limitOf(path) > 0);
    if (paths.length === 0) return null;
    const path = pick(random, paths);
    const kind = pick(random, KINDS);
    const limit = this.#limitOf(path);
    const blockBytes = kind === "flipped bit" || kind === "unreadable sector" ? 1 : pick(random, BLOCK_BYTES);
    const position = blockBytes * Math.floor(random.int(0, limit - 1) / blockBytes);
    const right = disk.peek(path).subarray(position, Math.min(position + blockBytes, limit));
    // The damage is tracked by inode, because a temporary file keeps it when it is renamed. A new file of the same name
    // may legitimately hold the same bytes.
    const inode = disk.inodeOf(path);
    const existing = (): string[] => this.#paths().filter((each) => disk.inodeOf(each) === inode);
    if (kind === "unreadable sector") {
      disk.loseSector(path, position);
      return { kind, path, position, remains: () => existing().some((each) => disk.hasLostSector(each)) };
    }
    const wrong = this.#wrongBytes(kind, right, position);
    this.#remember();
    if (Buffer.compare(wrong, right) === 0) return null;
    const padding = this.#paddingOf(path);
    const isPadding = (i: number): boolean =>
      right[i] === 0 && padding.some(([start, end]) => position + i >= start && position + i < end);
    const isHarmless = wrong.every((byte, i) => byte === right[i] || isPadding(i));
    const intact = getOrMake(this.#intact, inode, () => disk.peek(path));
    disk.overwrite(path, position, wrong);
    // A stale block can undo earlier damage.
    if (isHarmless || Buffer.compare(disk.peek(path), intact) === 0) return null;
    const hasWrong = (each: string): boolean =>
      Buffer.compare(disk.peek(each).subarray(position, position + wrong.length), wrong) === 0;
    return { kind, path, position, remains: () => existing().some(hasWrong) };
  }

  #wrongBytes(kind: Corruption["kind"], right: Uint8Array, position: number): Uint8Array {
    const random = this.#random;
    if (kind === "flipped bit") return Uint8Array.of((right[0] as number) ^ (1 << random.int(0, 7)));
    const wrong = new Uint8Array(right.length);
    if (kind === "lost block") return wrong;
    const source = pick(random, this.#earlier);
    const from = kind === "stale block" ? position : random.int(0, source.length);
    wrong.set(source.subarray(from, from + wrong.length));
    return wrong;
  }

  #remember(): void {
    this.#earlier.push(...this.#paths().map((path) => this.#disk.peek(path)));
  }

  #paths(): string[] {
    return this.#directories.flatMap((directory) =>
      this.#disk.names(directory).flatMap((name) => (IN_USE.test(name) ? `${directory}/${name}` : [])),
    );
  }

  /**
   * Returns how many of a file's bytes may be damaged. That leaves out the last records of the log, as the manual does.
   * Until a later record or a seal (a record that vouches for the earlier ones) is durable, damage there looks like a
   * write that a power loss has torn.
   */
  #limitOf(path: string): number {
    const { dir: directory, base: name } = posix.parse(path);
    if (!SEGMENT.test(name)) return this.#disk.peek(path).length;
    const later = this.#disk.names(directory).filter((other) => SEGMENT.test(other) && other > name);
    const isClosed = later.some((other) => (this.#scan(directory, other)?.records ?? 0) > 1);
    const scanned = this.#scan(directory, name);
    return (isClosed ? scanned?.end : scanned?.syncedEnd) ?? 0;
  }

  #paddingOf(path: string): readonly ByteRange[] {
    const { dir, base } = posix.parse(path);
    if (base.startsWith("snapshot")) return [snapshotPaddingOf(this.#disk.peek(path))];
    return SEGMENT.test(base) ? (this.#scan(dir, base)?.padding ?? []) : [];
  }

  /** Reads the durable part of a segment, or returns null if that is damaged already. */
  #scan(directory: string, name: string): SegmentLayout | null {
    const sequence = Number(SEGMENT.exec(name)?.groups?.["sequence"]);
    return segmentLayoutOf(sequence, this.#disk.peek(`${directory}/${name}`, "durable"));
  }
}
