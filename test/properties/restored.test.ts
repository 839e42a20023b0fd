// @module-tag slow

// A replica that has restored its state must answer like one that has applied every write: at each revision that it
// keeps, and on both ports. The answers are compared as clients get them, with the ends of pages and the encoded bytes.
import * as fc from "fast-check";
import { expect, test } from "vitest";

import { rangeResponseOf } from "../../etcd/kv-responses.js";
import { FrozenKeys } from "../../etcd/snapshot/write-revisions.js";
import { readPage } from "../../etcd/watch/catch-up.js";
import { formatOf } from "../../etcd/watch/events.js";
import { encodeFrame } from "../../etcd/wire/protobuf-encode.js";
import { TYPES } from "../../etcd/wire/schema.js";
import { KvStore, ListFlag, OpKind, QueryKind, readTxn, rebasedSnapshot } from "../../kvraft/internal.js";
import { fromStored, SortTarget, UNBOUNDED, type WriteOp } from "../../kvraft/internal.js";
import { runToEnd, SeededRandom, WorkBudget, type Random } from "../../runtime/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import { Arrival, Export } from "../../shards/server/transfer.js";
import { randomText } from "../harness/contents.js";
import { randomWrites } from "../harness/random-writes.js";
import { byDepth } from "../harness/runner/depth.js";
import { stamped } from "../harness/stamped-store.js";
import { range } from "../kvraft/etcd-store.js";
import { chunksOf, etcdPut } from "../kvraft/snapshots.js";
import { holds } from "./property.js";
import { keysOfLease, leaseRowsOf } from "../harness/leases.js";

/** With more keys than this, a range refers to its items, and the encoder trusts their sizes. */
const LOG_KEYS = 130;
const WRITES = 60;
/** So small that most lists and watches take several pages. */
const MAX_REPLY_BYTES = 12_000;

const newStore = () => new KvStore(Infinity, MAX_REPLY_BYTES);
const logKey = (i: number): string => `log/${i}`;

/** Appends of every kind of text, and TTLs on long keys, between the writes of `randomWrites`. */
function nextWrite(random: Random, lease: number): WriteOp {
  const key = logKey(random.int(0, 5));
  const longKey = `long/${random.int(0, 3)}`.padEnd(400, "k");
  const text = randomText(random, 2100);
  const writes: WriteOp[] = [
    [OpKind.append, key, text],
    [OpKind.append, key, text],
    [OpKind.append, longKey, text],
    [OpKind.put, key, text],
    [OpKind.put, longKey, text, lease, 5000],
    [OpKind.revoke, lease - random.int(1, 8)],
    etcdPut(key),
    randomWrites(random)[0]!,
    randomWrites(random)[0]!,
  ];
  return writes[random.int(0, writes.length - 1)]!;
}

function restore(chunks: Iterable<Uint8Array>): KvStore {
  const store = newStore();
  void store.restore(chunksOf(chunks));
  return store;
}

function encoded(type, message): string {
  const frame = encodeFrame(type, message);
  return Buffer.concat(Buffer.isBuffer(frame) ? [frame] : [...frame]).toString("latin1");
}

function etcdRange(store: KvStore, options): string {
  const [, , [result]] = runToEnd(readTxn(store.view, [[], [range("", "\0", options)], []]));
  const response = rangeResponseOf({}, result);
  // Equal replicas could both be wrong, so the sizes are also checked against the values.
  const bytes = encoded(TYPES.RangeResponse, response);
  expect(bytes === encoded(TYPES.RangeResponse, { ...response, kvs: [...response.kvs] })).toBe(true);
  return bytes;
}

function etcdWatch(store: KvStore, next: number) {
  const watch = { from: "", to: UNBOUNDED, next, format: formatOf({ filters: [], prevKv: true }) };
  const { batch, revision } = runToEnd(readPage(store, watch, 4000, new WorkBudget(Infinity)));
  return [revision, batch.bytes, encoded(TYPES.WatchResponse, { events: batch.events })];
}

function answersAt(store: KvStore, at: number): unknown[] {
  const list = (prefix: string, flags: number) => store.query([QueryKind.list, prefix, "", "", 0, false, at, flags]);
  const answers = [
    [0, 1, 2].map((i) => store.query([QueryKind.entry, logKey(i), at])),
    list("lo", ListFlag.withTtl),
    list("", ListFlag.reverse),
    etcdRange(store, { at, target: at % 4 === 0 ? SortTarget.value : SortTarget.key }),
  ];
  if (at === store.revision) return answers;
  return [...answers, store.query([QueryKind.changes, "", at + 1]), etcdWatch(store, at + 1)];
}

function etcdExport(store: KvStore): unknown[] {
  const { mark, versions } = runToEnd(new FrozenKeys(store).revisions());
  return [mark, ...Array.from(versions(), ({ item, ...at }) => [at, item?.bytes, item && fromStored(item.value)])];
}

const leasesOf = (store: KvStore) =>
  leaseRowsOf(store)
    .map(([id]) => [id, keysOfLease(store.leaseOf(id))])
    .filter(([, keys]) => keys.length > 0);

/** Begins a copy of a store. `onWrite` gets the store's later writes, and `finish` returns the copy after them. */
type Route = (store: KvStore) => { onWrite(op: WriteOp, context): void; finish(): KvStore };

const bySnapshot: Route = (store) => {
  const copy = restore(store.snapshot());
  return { onWrite: (op, context) => void copy.apply(op, context), finish: () => copy };
};

const byLiveMove: Route = (store) => {
  const stream = new Export("source", store.snapshotWith(Infinity));
  return {
    onWrite: (op, context) => stream.add(store, op, context),
    finish() {
      const arrival = new Arrival(1, "source");
      arrival.add(stream.read(0, Infinity)[1]);
      const copy = newStore();
      copy.adopt(runToEnd(arrival.finish()));
      return copy;
    },
  };
};

/**
 * A cluster from a backup begins above the old revisions, so the store that it is compared with has applied none of
 * them.
 */
const fromBackup = (store: KvStore): KvStore => restore(rebasedSnapshot(store, 10_000, new Set()));

test.each([
  ["a restart or a snapshot from the leader", bySnapshot, (store: KvStore) => store],
  ["a shard move", byLiveMove, (store: KvStore) => store],
  ["a restore and a restart", bySnapshot, fromBackup],
])("after %s, a replica answers every read and watch like one that has applied the log", (_, route, begin) => {
  // The largest history is packed into pages, and the smallest is compacted all the time.
  const histories = fc.constantFrom(64 << 20, 1 << 20, 12_000);
  holds(
    fc.property(
      fc.nat(),
      fc.constantFrom(4, 3, 2),
      histories,
      fc.nat(WRITES / 2),
      (seed, rules, historyBytes, rest) => {
        const random = new SeededRandom(seed);
        const context = { rules, limits: { ...NO_LIMITS, historyBytes } };
        const filled = newStore();
        for (let i = 0; i < LOG_KEYS + 10; i++) filled.apply([OpKind.put, logKey(i), `é${i}`], context);
        const applied = begin(filled);
        const first = applied.revision;
        let copying: ReturnType<Route> | undefined;
        for (let i = 0; i <= WRITES; i++) {
          if (i === WRITES - rest) copying = route(applied);
          const write = nextWrite(random, 1000 + i);
          const op = rules > 2 ? stamped(write, i + 1) : write;
          applied.apply(op, context);
          copying?.onWrite(op, context);
        }
        const restored = copying!.finish();
        restored.onRules(rules);
        expect([restored.revision, restored.history.oldest]).toEqual([applied.revision, applied.history.oldest]);
        for (let at = Math.max(first, applied.history.oldest - 1); at <= applied.revision; at++) {
          expect(JSON.stringify(answersAt(restored, at)), `at ${at}`).toBe(JSON.stringify(answersAt(applied, at)));
        }
        expect(etcdExport(restored)).toEqual(etcdExport(applied));
        expect(leasesOf(restored)).toEqual(leasesOf(applied));
      },
    ),
    byDepth(6, 200),
  );
});
