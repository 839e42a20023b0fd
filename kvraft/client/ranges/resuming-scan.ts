import type { Entry } from "../../entry.js";
import { CompactedError, RecalledError } from "../../errors.js";
import type { ListOptions } from "../call-options.js";
import type { Clerk } from "../contract.js";

/**
 * Scans a prefix. If writes compact the scan's revision, it goes on behind the last key at the latest revision. The
 * first page of a scan cannot be compacted, so each attempt makes progress.
 */
export async function* resumingScan(clerk: Clerk, prefix: string, options: ListOptions): AsyncGenerator<Entry, void> {
  let position = {};
  for (;;) {
    try {
      for await (const entry of clerk.scan(prefix, { ...options, ...position })) {
        position = { after: entry.key };
        yield entry;
      }
      return;
    } catch (error) {
      // A `RecalledError` says that earlier pages may be wrong, so the scan cannot go on from them.
      if (!(error instanceof CompactedError) || error instanceof RecalledError) throw error;
    }
  }
}
