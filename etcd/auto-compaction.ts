// Compacts the store's history by age, like etcd's periodic compactor.
//
// Revisions carry no time, so the node samples its revision at intervals, and compacts up to the newest sample that is
// old enough. The samples are not stored, so a restart only delays compaction. Each node with the setting compacts,
// because the leader may have no etcd port. The log orders their commands, and refuses those that come too late.
//
// A compaction may be late by a fifth of the retention time. For revisions that were written before the node started,
// the age counts from the node's start.

import { OpKind } from "../kvraft/internal.js";
import { poll } from "../runtime/index.js";
import { EtcdError } from "./errors.js";
import type { Replica } from "./replica.js";

const SAMPLES_PER_RETENTION = 10;
const MAX_INTERVAL_MS = 3_600_000;

/**
 * Compacts the revisions that were replaced more than `retentionMs` ago. Runs until it rejects with the reason of
 * `signal`.
 */
export async function compactPeriodically(replica: Replica, retentionMs: number, signal: AbortSignal): Promise<void> {
  const { clock } = replica.runtime;
  const { store } = replica;
  const samples: { readonly atMs: number; readonly revision: number }[] = [];
  // The revision up to which the history is old enough to be compacted.
  let due = 0;
  const intervalMs = Math.min(retentionMs / SAMPLES_PER_RETENTION, MAX_INTERVAL_MS);
  const sampleAndCheck = (): boolean => {
    samples.push({ atMs: clock.now(), revision: store.revision });
    for (; samples[0] !== undefined && clock.now() - samples[0].atMs >= retentionMs; samples.shift()) {
      due = samples[0].revision;
    }
    return due > Math.max(0, store.view.compacted);
  };
  await poll(clock, { intervalMs, signal }, async () => {
    try {
      if (await replica.whenReadable(sampleAndCheck)) await replica.write([OpKind.compact, due]);
    } catch (error) {
      // Another node was first, or the cluster is unavailable. The next round tries again if that is still needed.
      if (!(error instanceof EtcdError)) throw error;
    }
    return false;
  });
}
