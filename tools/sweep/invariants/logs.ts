// Helpers for code that inspects the logs of simulated servers. A paged entry is one whose data a server has dropped
// from memory, and keeps only on disk.

import { isPaged, lengthOf, type Entry } from "../../../consensus/index.js";
import { fieldsOf, type StorageWrite } from "../../../storage/index.js";
import { entryIn, HOLE } from "../../../sim/internal.js";
import { equalBytes } from "../hash.js";

/**
 * Whether two entries have the same data. Of a paged entry only the size is known; its bytes are checked when they are
 * stored or applied.
 */
export function haveSameData(a: Entry, b: Entry): boolean {
  return isPaged(a) || isPaged(b) ? lengthOf(a) === lengthOf(b) : equalBytes(a.data, b.data);
}

/** Remembers the entries that servers write, so that a recorder can show those that a server has paged out. */
export class WrittenEntries {
  readonly #entries = new Map<string, Entry>();

  note({ firstIndex, entries: rows }: StorageWrite): void {
    for (const [i, row] of rows.entries()) {
      const entry = entryIn(row && fieldsOf(row));
      this.#entries.set(`${firstIndex + i} ${entry.term}`, entry);
    }
  }

  withData(index: number, entry: Entry): Entry {
    return isPaged(entry) ? (this.#entries.get(`${index} ${entry.term}`) ?? HOLE) : entry;
  }
}
