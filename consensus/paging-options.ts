import { isBytes } from "../runtime/index.js";
import type { PagingOptions } from "../storage/index.js";
import { EntryType, HeadAt } from "./core/index.js";

/**
 * Returns the options with which the storage of Raft or Multi-Paxos keeps only `memoryBytes` of its log in memory, and
 * reads older commands back from disk on demand ("paging"). With `streamsSnapshot`, a large snapshot stays in its file
 * too.
 */
export function pagingOf(memoryBytes: number, streamsSnapshot: boolean): PagingOptions {
  return {
    memoryBytes,
    streamsSnapshot,
    // Storage holds each entry as an array, its "row". In both engines, a row ends with the entry's type and data.
    isPageable: (row) => row.at(-2) === EntryType.command && isBytes(row.at(-1)),
    // Returns the index from which storage must load entries with their data. `head` is the stored hard state, such as
    // the term and the vote, as an array.
    residentFrom: (head) => {
      // Paxos stores the last index that is known to be chosen. A new leader needs the data of all later entries, to
      // propose them again. Raft stores no such index, and its elections need no data: Infinity means no entry.
      const chosenIndex = head?.[HeadAt.chosen] as number | undefined;
      return (chosenIndex ?? Infinity) + 1;
    },
  };
}
