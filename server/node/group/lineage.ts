// Records from which replicas a state was copied, because a copy that agrees with its source proves nothing.
//
// A replica becomes a copy when it installs another's snapshot or is rebuilt, and independent again when a comparison
// confirms its state. Until then its sources only accumulate, so the record holds for whichever state a crash leaves on
// the disk. Each source is an empty file, `copy-of-ID`, which needs no disk block and has no content that could be
// damaged.
//
// Replicas with a common source count once in a comparison, and must still be a majority of
// all voters. A copy does not count at all if its source stopped without naming its own sources. A directory without a
// record, such as a restored one, is independent.
//
// For example, node 2 has installed node 1's snapshot, and node 3 disagrees with both. Nodes 1 and 2 count as one of
// three, so they do not prove node 3 wrong. If all three agree, node 2 is independent again.

import type { Directory } from "../../../storage/index.js";
import type { Sources } from "../../protocol/comparison.js";

const PREFIX = "copy-of-";
/** Takes the place of an id if the state came from a node that has not said which nodes it had copied from. */
const UNKNOWN = "unknown";

export class Lineage {
  readonly #directory: Directory | null;
  /** The sources (ids or `UNKNOWN`) for which the directory should have a file, and those for which it has one. */
  readonly #wanted = new Set<string>();
  readonly #stored = new Set<string>();
  /** The nodes that have yet to name their own sources. */
  readonly #unresolved = new Set<number>();
  #latestCopyIndex = 0;
  #saving: Promise<void> = Promise.resolve();

  /** `directory` is null without persistence. */
  constructor(directory: Directory | null) {
    this.#directory = directory;
  }

  /** Takes the record from the names of the directory's files. */
  load(names: readonly string[]): void {
    for (const name of names.filter((each) => each.startsWith(PREFIX))) {
      this.#wanted.add(name.slice(PREFIX.length));
      this.#stored.add(name.slice(PREFIX.length));
    }
  }

  get isCopy(): boolean {
    return this.#wanted.size > 0;
  }

  get sources(): Sources {
    return this.#wanted.has(UNKNOWN) || this.#unresolved.size > 0 ? null : Array.from(this.#wanted, Number);
  }

  /** Notes that the state up to entry `index` comes from `node`. The sources are unknown until `resolve`. */
  addCopy(node: number, index: number): void {
    this.#wanted.add(String(node));
    this.#unresolved.add(node);
    this.#latestCopyIndex = Math.max(this.#latestCopyIndex, index);
  }

  /** Adds the sources that `node` itself has. */
  resolve(node: number, sources: Sources): void {
    if (!this.#unresolved.delete(node)) return;
    for (const source of sources ?? [UNKNOWN]) this.#wanted.add(String(source));
  }

  /**
   * Makes the replica independent, unless it has received a copy since the entry `index`, at which its state was
   * confirmed.
   */
  confirm(index: number): void {
    if (index <= this.#latestCopyIndex) return;
    this.#wanted.clear();
    this.#unresolved.clear();
  }

  /** Makes the record durable. That must precede every snapshot. @throws DiskFullError, or the disk's own error. */
  save(): Promise<void> {
    const saved = this.#saving.then(() => this.#write());
    this.#saving = saved.catch(() => {});
    return saved;
  }

  async #write(): Promise<void> {
    const directory = this.#directory;
    if (directory === null) return;
    const wanted = [...this.#wanted, ...(this.sources === null ? [UNKNOWN] : [])];
    for (const source of wanted.filter((each) => !this.#stored.has(each))) {
      const file = await directory.retryable(() => directory.disk.open(directory.pathOf(PREFIX + source), "create"));
      await file.close();
      await directory.syncNames();
      this.#stored.add(source);
    }
    for (const source of [...this.#stored].filter((each) => !wanted.includes(each))) {
      this.#stored.delete(source);
      await directory.removeNow([PREFIX + source]);
    }
  }
}
