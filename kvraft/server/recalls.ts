// Ends the watches and lists that may have got wrong data from a diverged replica.
//
// A replica that finds that its state differs from the others' issues a *recall*. A watch that has got changes from it
// may continue on a healthy leader, which then ends the watch as "compacted", so that its client lists the keys again.
//
// The leader sees only the revision `from` at which a watch continues. Say that the healthy store was at revision 100
// at the recall (`revision`), and the diverged replica may have served up to revision 105 (`served`):
//
//     from ≤ 100     The watch is older than the recall, and is ended.
//     101 to 106     The *doubtful range*. The watch may come from the diverged replica, or may have just begun here.
//     from ≥ 107     The watch cannot come straight from the diverged replica, and goes on.

import type { ListResult } from "../commands.js";
import { EventKind, type StreamEvent } from "../stream-protocol.js";

/** The last recall, as a store keeps it. */
interface Recall {
  /** A later recall has a higher index. */
  readonly index: number;
  /** The revision of this healthy store at the time of the recall. */
  readonly revision: number;
  /** The last revision that the diverged replica may have served. It exceeds `revision` if that replica was ahead. */
  readonly served: number;
}

/**
 * Returns the event that ends a watch on a stream, or undefined if the watch may go on. In the doubtful range, only a
 * resumed watch is ended, because a new one has got no data yet.
 */
export function recallEventFor(recall: Recall, id: number, from: number, isResumed: boolean): StreamEvent | undefined {
  // The fields of the event are: the watch, the kind, the revision that cannot be delivered, and the first that can.
  const oldest = recall.revision + 1;
  if (from < oldest) return [id, EventKind.compacted, from, oldest];

  // This event also names the recall. If the client knows that its watch began after that recall, it ignores the event
  // and subscribes again with `isResumed` false.
  if (isResumed && from <= recall.served + 1) return [id, EventKind.compacted, recall.revision, oldest, recall.index];
  return undefined;
}

/** Adds the last recall to a page of a list, so that the client notices a recall between two pages. */
export function withRecall(page: ListResult, recall: Recall): ListResult {
  const [revision, rows, hasMore, total = 0] = page;
  // The recall is the tuple's last field, so those before it must be filled in. Only cluster versions that sort keys by
  // their bytes have recalls.
  const isByteOrder = true;
  return [revision, rows, hasMore, total, isByteOrder, [recall.index, recall.served]];
}
