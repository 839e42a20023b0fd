import { expect, test } from "vitest";

import { KvStore, OpKind, rebasedSnapshot } from "../../../kvraft/internal.js";
import { MAX_COHORTS, WallDeadlines } from "../../../kvraft/store/leases/wall-deadlines.js";
import { decode } from "../../../runtime/index.js";
import { NO_LIMITS } from "../../../service/internal.js";

const EPOCH_MS = 1.9e12;
const HOUR_MS = 3_600_000;

const copyOf = (chunks: Iterable<Uint8Array>): Uint8Array[] => Array.from(chunks, (chunk) => new Uint8Array(chunk));
const apply = (store: KvStore, rules: number, ...op: unknown[]) =>
  store.apply(op as never, { rules, limits: NO_LIMITS });

function restored(chunks: Iterable<Uint8Array>): KvStore {
  const store = new KvStore();
  void store.restore(copyOf(chunks));
  return store;
}

test("the log, a snapshot and a backup give the same deadlines, also to a key of version 3", () => {
  const byLog = new KvStore();
  apply(byLog, 3, OpKind.checkpoint, 1, 0, [], [1, 100, EPOCH_MS]);
  apply(byLog, 3, OpKind.put, "old", "", 7, 9000, [1, 100, EPOCH_MS]);
  const [header] = copyOf(byLog.snapshot());
  expect((decode(header!) as unknown[]).slice(-2)).toEqual([100, EPOCH_MS]);

  const bySnapshot = restored(byLog.snapshot());
  for (const store of [byLog, bySnapshot]) {
    apply(store, 4, OpKind.put, "unknown", "", 8, 9000, [1, 200, 0]);
    apply(store, 4, OpKind.put, "behind", "", 9, 9000, [1, 300, EPOCH_MS - HOUR_MS]);
  }
  const replicas = [bySnapshot, restored(byLog.snapshot())];
  for (const store of replicas) expect(copyOf(store.canonicalSnapshot())).toEqual(copyOf(byLog.canonicalSnapshot()));
  for (const { leases } of [...replicas, restored(rebasedSnapshot(byLog, 1000, new Set()))]) {
    const leftOf = (id: number): number => leases.remainingMs(leases.get(id)!, 0, 300, [EPOCH_MS + 5000 - 300, 300]);
    expect([7, 8, 9].map(leftOf)).toEqual([4000, 8900, 4000 - HOUR_MS]);
  }
});

test("writes under a steady clock share one cohort, which ends with its last TTL", () => {
  const deadlines = new WallDeadlines([]);
  for (let startMs = 1; startMs <= 10_000; startMs++) deadlines.add(startMs, 500, EPOCH_MS + (startMs % 50));
  deadlines.refresh(10_499, EPOCH_MS);
  expect(deadlines.rows()).toHaveLength(1);
  deadlines.refresh(10_500, EPOCH_MS);
  expect(deadlines.rows()).toEqual([]);
});

test("a clock that is set again and again takes bounded space, and makes no deadline early", () => {
  const deadlines = new WallDeadlines([]);
  const offsets = Array.from({ length: MAX_COHORTS + 100 }, (_, i) => ((i * i) % 97) * 1000);
  for (const [startMs, offsetMs] of offsets.entries()) deadlines.add(startMs, HOUR_MS, offsetMs);
  expect(deadlines.rows()).toHaveLength(MAX_COHORTS);
  deadlines.confirm([100_000, offsets.length]);
  const delays = offsets.map((offsetMs, startMs) => 100_000 - offsetMs - deadlines.extraMs(startMs));
  expect(Math.min(...delays)).toBe(0);
  expect(Math.max(...delays)).toBeLessThan(10_000);
});
