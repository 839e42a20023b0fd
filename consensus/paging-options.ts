import { isBytes } from "../runtime/index.js";
import type { PagingOptions } from "../storage/index.js";
import { EntryType, HeadAt } from "./core/index.js";

/**
 * Returns the options with which the storage of either engine keeps only `memoryBytes` of its log in memory, and reads
 * older commands back from disk on demand. A row is an entry's stored form, and the head holds the term and the vote.
 */
export function pagingOf(memoryBytes: number, streamsSnapshot: boolean): PagingOptions {
  return {
    memoryBytes,
    streamsSnapshot,
    // The rows of both engines end with an entry's type and data.
    isPageable: (row) => row.at(-2) === EntryType.command && isBytes(row.at(-1)),
    // Phase 1 of Paxos proposes again the votes that are not known to be chosen. Raft stores no such index, and needs
    // no data.
    residentFrom: (head) => ((head?.[HeadAt.chosen] as number | undefined) ?? Infinity) + 1,
  };
}
