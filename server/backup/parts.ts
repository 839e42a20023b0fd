// Splits a group's snapshot and log entries into the parts of a backup file (format.ts), of about 1 MiB each.

import { PIECE_BYTES } from "./capture.js";
import type { BackupEntry, BackupGroup, BackupPart } from "./format.js";

const ENTRY_OVERHEAD_BYTES = 16;

export const bytesOf = (entries: readonly BackupEntry[]): number =>
  entries.reduce((sum, [, , data]) => sum + data.length + ENTRY_OVERHEAD_BYTES, 0);

export async function* partsOfGroup({ snapshot, entries, ...group }: BackupGroup): AsyncGenerator<BackupPart> {
  yield { type: "group", group };
  if (snapshot !== null) {
    for (let at = 0; at < snapshot.length; at += PIECE_BYTES) {
      yield { type: "snapshot", bytes: await snapshot.read(at, PIECE_BYTES) };
    }
  }
  let first = 0;
  let bytes = 0;
  for (const [i, entry] of entries.entries()) {
    bytes += bytesOf([entry]);
    if (bytes < PIECE_BYTES && i < entries.length - 1) continue;
    yield { type: "entries", entries: entries.slice(first, i + 1) };
    first = i + 1;
    bytes = 0;
  }
}
