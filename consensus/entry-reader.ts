import { InvariantError, type Clock } from "../runtime/index.js";
import { DiskFullError, type Paging } from "../storage/index.js";
import { entryOf, isPaged, type Entry } from "./core/index.js";
import type { EntryRun } from "./engine.js";

const RETRY_MS = 100;

/** Reads the data of paged entries (core/paged-entries.ts) back from storage. */
export class EntryReader {
  readonly #paging: Paging;
  readonly #clock: Clock;

  constructor(paging: Paging, clock: Clock) {
    this.#paging = paging;
    this.#clock = clock;
  }

  /**
   * Returns the same entries with their data.
   * @throws CorruptLogError; the disk's own error; InvariantError if one has been compacted or replaced meanwhile.
   */
  async read({ firstIndex, entries }: EntryRun): Promise<Entry[]> {
    const rows = await this.#rows(firstIndex, firstIndex + entries.findLastIndex(isPaged));
    return entries.map((entry, i) => {
      if (!isPaged(entry)) return entry;
      const row = rows[i];
      // In Paxos the ballot of the vote precedes the entry. In both engines, an index and a term identify an entry.
      const stored = row && entryOf(row.slice(-3));
      if (stored?.term === entry.term) return stored;
      throw new InvariantError(`entry ${firstIndex + i} of term ${entry.term} is no longer stored`);
    });
  }

  async #rows(from: number, to: number): ReturnType<Paging["read"]> {
    for (;;) {
      try {
        return await this.#paging.read(from, to);
      } catch (error) {
        // The process is out of file descriptors.
        if (!(error instanceof DiskFullError)) throw error;
        await this.#clock.sleep(RETRY_MS);
      }
    }
  }
}
