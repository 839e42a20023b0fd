// Paging of log entries, which bounds a log's memory. If the storage can read entries back, the log keeps only the
// term, type and size of its older commands in memory. The core handles such an entry like any other. The driver reads
// its data back before it sends or applies it (../entry-reader.ts).

import { InvariantError } from "../../runtime/index.js";
import { PagedBytes, sizeOf, type Row } from "../../storage/contract.js";
import { EntryType, type Entry, type ServerLog } from "./types.js";

/** A command whose data is only on disk. */
export class PagedEntry implements Entry {
  readonly term: number;
  /** The length of the command's data in bytes. */
  readonly length: number;

  constructor(term: number, length: number) {
    this.term = term;
    this.length = length;
  }

  get type(): EntryType {
    return EntryType.command;
  }

  /** The encoded size of the whole entry, `[term, type, data]`. `PagedBytes` stands in for the missing data. */
  get size(): number {
    return sizeOf([this.term, this.type, new PagedBytes(this.length)]);
  }

  get data(): Uint8Array {
    throw notInMemory();
  }

  toRow(): Row {
    throw notInMemory();
  }
}

const notInMemory = (): Error => new InvariantError("the data of this entry is on disk, and must be read first");

export const isPaged = (entry: Entry): entry is PagedEntry => entry instanceof PagedEntry;

/** Returns the size of an entry's data, whether or not that is in memory. */
export const lengthOf = (entry: Entry): number => (isPaged(entry) ? entry.length : entry.data.length);

/** Returns a command's entry without its data. Other entries are returned as they are, because the core reads them. */
export function pagedOut(entry: Entry): Entry {
  return entry.type !== EntryType.command || isPaged(entry) ? entry : new PagedEntry(entry.term, entry.data.length);
}

/** A sliding window over the newest entries that are committed and durable. Entries that leave it are paged out. */
export class ResidentWindow {
  readonly #log: ServerLog;
  readonly #maxBytes: number;
  /** The window holds the entries after `#start`, up to `#end`. */
  #start = 0;
  #end = 0;
  #bytes = 0;

  constructor(log: ServerLog, maxBytes: number) {
    this.#log = log;
    this.#maxBytes = maxBytes;
  }

  /** Extends the window to `index`, then pages out its oldest entries until the rest fits in `#maxBytes`. */
  advanceTo(index: number): void {
    const log = this.#log;

    // If compaction has dropped entries of the window, their sizes are unknown now. Empty the window, so that the next
    // loop counts the remaining entries again.
    if (this.#start < log.lastIncludedIndex) {
      this.#start = this.#end = log.lastIncludedIndex;
      this.#bytes = 0;
    }

    while (this.#end < index) {
      this.#end++;
      this.#bytes += log.sizeAt(this.#end);
    }

    while (this.#bytes > this.#maxBytes) {
      this.#start++;
      this.#bytes -= log.sizeAt(this.#start);
      log.pageOut?.(this.#start);
    }
  }
}
