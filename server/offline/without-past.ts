// Removes the past from a backup of a stopped node's files. Their log and history hold values that were deleted or
// replaced, and keys may have expired since the node stopped. So each key/value group is replayed, as in a restore, and
// saved as one snapshot. The log of a program's own state machine stays, because only that program can replay it.

import { SnapshotBlob } from "../../runtime/index.js";
import type { GroupStore } from "../../shards/internal.js";
import { coalesce } from "../../storage/index.js";
import type { BackupEntry, BackupGroup, BackupPart, GroupHeader } from "../backup/format.js";
import { partsOfGroup } from "../backup/parts.js";
import { replayStore } from "../backup/restore-groups.js";

/** Gets each replayed group, and throws if the backup must not have it. */
type CheckStore = (name: string, store: GroupStore) => void;

/** It holds one group in memory at a time. @throws BackupFileError, HeapTooSmallError */
export async function* withoutPast(
  parts: AsyncIterable<BackupPart>,
  nowMs: number,
  check?: CheckStore,
): AsyncGenerator<BackupPart> {
  let store: { header: GroupHeader; chunks: Uint8Array[]; entries: BackupEntry[] } | undefined;
  async function* finishStore(): AsyncGenerator<BackupPart> {
    if (store === undefined) return;
    const { header, chunks, entries } = store;
    store = undefined;
    yield* presentOf(
      { ...header, snapshot: chunks.length === 0 ? null : new SnapshotBlob(chunks), entries },
      nowMs,
      check,
    );
  }

  for await (const part of parts) {
    if (part.type === "header" || part.type === "group") yield* finishStore();

    if (part.type === "group" && part.group.kind === "kv") {
      store = { header: part.group, chunks: [], entries: [] };
    } else if (store !== undefined && part.type === "snapshot") {
      store.chunks.push(part.bytes);
    } else if (store !== undefined && part.type === "entries") {
      for (const entry of part.entries) store.entries.push(entry);
    } else {
      yield part;
    }
  }
  yield* finishStore();
}

async function* presentOf(group: BackupGroup, nowMs: number, check?: CheckStore): AsyncGenerator<BackupPart> {
  const loaded = await replayStore(group).catch((error: Error) => {
    error.message += ". To save the files as they are, with their deleted values, add --salvage";
    throw error;
  });
  check?.(group.name, loaded.store);
  // Such a log is the only evidence that the replay has lost writes, of which a restore must warn.
  if (loaded.damagedKey !== undefined) return yield* partsOfGroup(group);

  const { index, snapshot } = loaded.firstStateWith(() => loaded.store.snapshotOfPresent(nowMs));
  const term = group.entries.reduce((highest, [each]) => Math.max(highest, each), group.term);
  yield { type: "group", group: { name: group.name, kind: group.kind, index, term } };
  for (const bytes of coalesce(snapshot(0) as Iterable<Uint8Array>)) yield { type: "snapshot", bytes };
}
