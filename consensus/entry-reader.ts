// Reads log entries back from disk. To bound its memory, a log may drop the data of old entries ("page them out"). The
// driver calls `readEntries` before it applies such entries or sends them to a follower.

import { InvariantError, type Clock } from "../runtime/index.js";
import { DiskFullError, type Paging } from "../storage/contract.js";
import { entryOf, isPaged, type Entry } from "./core/index.js";
import type { EntryRun } from "./engine.js";

const RETRY_MS = 100;
/**
 * Storage holds an entry as an array, its "row". In both engines, a row ends with these three fields of the entry: the
 * term, the type and the data. Paxos stores a ballot before them.
 */
const ENTRY_FIELD_COUNT = 3;

/**
 * Returns the same entries, with the data of the paged ones (core/paged-entries.ts) read back from storage.
 * @throws CorruptLogError; the disk's own error; InvariantError if an entry has been compacted or replaced meanwhile.
 */
export async function readEntries(paging: Paging, clock: Clock, { firstIndex, entries }: EntryRun): Promise<Entry[]> {
  const lastPagedIndex = firstIndex + entries.findLastIndex(isPaged);
  const rows = await readRows(paging, clock, firstIndex, lastPagedIndex);

  return entries.map((entry, i) => {
    if (!isPaged(entry)) return entry;
    const row = rows[i];
    const stored = row && entryOf(row.slice(-ENTRY_FIELD_COUNT));
    // In both engines, the same index and term mean the same entry.
    if (stored?.term === entry.term) return stored;
    throw new InvariantError(`entry ${firstIndex + i} of term ${entry.term} is no longer stored`);
  });
}

async function readRows(paging: Paging, clock: Clock, from: number, to: number): ReturnType<Paging["read"]> {
  for (;;) {
    try {
      return await paging.read(from, to);
    } catch (error) {
      // A read cannot fill the disk. Here DiskFullError means that the process is out of file descriptors, which may
      // pass, so retry.
      if (!(error instanceof DiskFullError)) throw error;
      await clock.sleep(RETRY_MS);
    }
  }
}
