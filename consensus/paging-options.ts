import { isBytes } from "../runtime/index.js";
import type { PagingOptions } from "../storage/index.js";
import { EntryType, HardStateAt } from "./core/index.js";

/**
 * Returns the options with which the storage of Raft or Multi-Paxos keeps only `memoryBytes` of its log in memory, and
 * reads older commands back from disk on demand ("paging"). With `streamsSnapshot`, a large snapshot stays in its file
 * too.
 */
export function pagingOptionsOf(memoryBytes: number, streamsSnapshot: boolean): PagingOptions {
  return {
    memoryBytes,
    streamsSnapshot,
    // Storage holds each entry as an array, its "row". In both engines, a row ends with the entry's type and data.
    isPageable: (row) => row.at(-2) === EntryType.command && isBytes(row.at(-1)),
    // Returns the index from which storage must load entries with their data. The argument is the stored hard state,
    // such as the term and the vote, as an array.
    residentFrom: (hardState) => {
      const chosenIndex = hardState?.[HardStateAt.chosen] as number | null | undefined;
      // Raft stores no chosen index. Its elections need the data of no entry.
      if (chosenIndex === undefined || chosenIndex === null) return Infinity;
      // A new Paxos leader needs the data of all entries that are not known to be chosen, to propose them again.
      return chosenIndex + 1;
    },
  };
}
