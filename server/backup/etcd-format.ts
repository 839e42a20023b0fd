// Writes a backup in the format of `etcdctl snapshot save`, from a running store or from a kvraft backup. Such a file
// holds one key/value group that is not sharded. The writer is in etcd/, which is loaded only when one is asked for.

import { InvalidArgumentError, realRuntime, errorBeforeStart } from "../../runtime/index.js";
import type { KvStore, Retention } from "../../kvraft/internal.js";
import { BackupError } from "./errors.js";
import { limitsOfNode } from "./etcd-contents.js";
import { visitBackup, type BackupBytes } from "./format.js";
import { replayStore } from "./restore-groups.js";

/**
 * Freezes a store, and returns the chunks of its file. They are encoded lazily, and some are empty. @throws BackupError
 */
export type EtcdWriter = (
  group: string,
  store: KvStore & { readonly isSharded: boolean },
  nowMs: number,
) => Generator<Uint8Array, undefined>;

export async function loadEtcdWriter(): Promise<EtcdWriter> {
  const { SnapshotWriter } = await import("../../etcd/index.js");
  return (group, store, nowMs) => {
    if (!store.isSharded) return new SnapshotWriter(store, nowMs).chunks();
    const why = "etcd has one sequence of revisions, while each shard has its own";
    const advice = "take a backup in kvraft's format, or copy the keys with `kvraft export`";
    throw new BackupError(
      "BACKUP_UNSUPPORTED",
      `group "${group}" is part of a sharded store, which etcd's format cannot hold: ${why}; ${advice}`,
    );
  };
}

export function noSuchStore(group: string, stores: readonly string[]): InvalidArgumentError {
  const advice = `name one with --group (there are: ${stores.join(", ") || "none"})`;
  return new InvalidArgumentError(
    `etcd's format holds one key/value group, and "${group}" is none; ${advice}`,
    "group",
  );
}

/** Keeps as much of the history since the last compaction as fits into this process. */
function fittingHistory(): Retention {
  const { stateBytes: bytes, heapBytes = bytes, historyBytes = 0 } = limitsOfNode(undefined, realRuntime());
  return { bytes, heapBytes, historyBytes, lastsUntilCompacted: true, onEvicted: () => {} };
}

/**
 * Converts one group of a backup, which it loads into memory. @throws BackupFileError, BackupError,
 * InvalidArgumentError
 */
export async function* toEtcdFormat(
  backup: BackupBytes,
  group: string,
  nowMs: number,
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const write = await loadEtcdWriter();
  const stores: string[] = [];
  let chunks: Iterable<Uint8Array> | undefined;
  await visitBackup(backup, {
    onCluster: () => {},
    onGroup: async (found) => {
      if (found.kind !== "kv") return;
      stores.push(found.name);
      if (found.name !== group || chunks !== undefined) return;
      const { store } = await replayStore(found, fittingHistory());
      store.collectAll();
      chunks = write(group, store, nowMs);
    },
  });
  if (chunks === undefined) throw noSuchStore(group, stores);
  for (const chunk of chunks) {
    if (signal?.aborted) throw errorBeforeStart("backup", { signal });
    if (chunk.length > 0) yield chunk;
  }
}
