// Keeps a slow pipe from holding up an export. The store's history keeps the export's revision only for a while, so
// the keys must be read at the store's pace, and not at the reader's.

import { tmpdir } from "node:os";

import { realRuntime } from "../../../runtime/index.js";
import { Spool } from "../../../server/backup/spool.js";
import { nodeDisk } from "../../../storage/index.js";

/** A reader counts as slow if it takes this long for one chunk. */
const SLOW_MS = 200;
const CHUNK_BYTES = 1 << 20;

/** Yields the bytes of `chunks`. Once the caller is slow to take one, the rest goes through a temporary file. */
export async function* readAhead(chunks: AsyncGenerator<Uint8Array>): AsyncGenerator<Uint8Array> {
  const runtime = realRuntime();
  const retryAdvice = "or set TMPDIR to a larger disk, or export to a file";
  const spool = new Spool({ directory: tmpdir(), disk: nodeDisk, runtime, retryAdvice });
  let spooling: ReturnType<Spool["addBytes"]> | undefined;
  const spoolTheRest = (): void => {
    spooling = spool.addBytes(chunks);
    // Its error is thrown below, unless the caller has left by then.
    spooling.catch(() => {});
  };

  try {
    for (;;) {
      const next = await chunks.next();
      if (next.done === true) return;
      const timer = runtime.clock.setTimeout(spoolTheRest, SLOW_MS);
      try {
        yield next.value;
      } finally {
        runtime.clock.clearTimeout(timer);
      }
      if (spooling !== undefined) break;
    }

    const rest = await spooling;
    const size = await rest.size();
    for (let at = 0; at < size; at += CHUNK_BYTES) yield await rest.read(at, Math.min(CHUNK_BYTES, size - at));
  } finally {
    await chunks.return(undefined);
    await spool.close();
  }
}
