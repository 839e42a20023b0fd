// Writes a store as the file of `etcdctl snapshot save`: its keys, history and leases in etcd's buckets, followed by a
// SHA-256. etcd's restore adds the members. The file has no users, so authentication is off in a cluster that is
// restored from it.

import { createHash } from "node:crypto";

import { borrowValue, etcdRowOf, fromByteString, PackedMap, toByteString, undecoded } from "../../kvraft/internal.js";
import type { ByteString, Granted, Item, KvStore } from "../../kvraft/internal.js";
import { followsOldRule } from "../../service/internal.js";
import { keyValueOf } from "../kv-responses.js";
import { encodeFrame, encodeKeyValueInto, FRAME_HEADER_BYTES, keyValueBytes } from "../wire/protobuf-encode.js";
import { TYPES, type Type } from "../wire/schema.js";
import { Bucket, COMPACTION_KEYS, REVISION_KEY_BYTES, REVISION_SEPARATOR, RevisionKeyAt, TOMBSTONE } from "./format.js";
import { layOut, rowOf, type Row, type Rows } from "./write-bolt.js";
import { FrozenKeys, SLICE_ROWS, type KeyVersion } from "./write-revisions.js";

/** Estimates of the heap that the writer takes for a key, a change in the history, and a lease. */
const KEY_HEAP_BYTES = 24;
const CHANGE_HEAP_BYTES = 192;
const LEASE_HEAP_BYTES = 16;
/**
 * Caps the estimate for all keys at this fraction of the store's own heap. Short keys lie together in shared buffers,
 * outside the heap, and the writer needs less than `KEY_HEAP_BYTES` for each of them.
 */
const KEYS_HEAP_FRACTION = 1 / 8;
const LEASE_ID_BYTES = 8;
const EMPTY = Buffer.alloc(0);

/**
 * Estimates the heap that writing a store takes. Before the store is frozen, each revision of its history counts as one
 * change.
 */
export function heapToWrite(store: KvStore, changes = store.revision + 1 - store.history.oldest): number {
  const keyBytes = Math.min(store.size * KEY_HEAP_BYTES, Math.ceil(store.heapBytes * KEYS_HEAP_FRACTION));
  return keyBytes + changes * CHANGE_HEAP_BYTES + store.leases.size * LEASE_HEAP_BYTES;
}

/** A store at one moment, which is encoded lazily. The store may change meanwhile. */
export class SnapshotWriter {
  readonly revision: number;
  readonly heapBytes: number;
  /** The size of the database, without the hash. It is known once `chunks` has yielded a byte. */
  databaseBytes = 0;
  readonly #keys: FrozenKeys;
  readonly #leases: Generator<void, Rows>;
  readonly #bytesOfKey: (key: string) => ByteString;

  /** `nowMs` is the time of day, from which keys with a TTL get the time that they have left. */
  constructor(store: KvStore, nowMs: number) {
    this.#keys = new FrozenKeys(store);
    // `leaseRows` runs later, so fix the set of leases now.
    const presentLeases = store.leases.each();
    this.#leases = leaseRows(store.leases, presentLeases, nowMs);
    // Old data can have keys in another form. Decoding such a key and encoding it again gives its bytes.
    const hasByteKeys = !followsOldRule(store.view.clusterVersion, "keysInUtf16Order");
    this.#bytesOfKey = hasByteKeys ? (key) => key : (key) => toByteString(fromByteString(key));
    this.revision = this.#keys.revision;
    this.heapBytes = heapToWrite(store, this.#keys.changeCount);
  }

  /**
   * Yields the file, with the hash as its last chunk. Each chunk takes about a millisecond, and the first ones are
   * empty.
   */
  *chunks(): Generator<Buffer, undefined> {
    const { mark, versions } = yield* pausing(this.#keys.revisions());

    // The file has all of etcd's buckets, but only three of them get rows.
    const buckets = new Map<string, Rows>(Object.values(Bucket).map((name) => [name, () => []]));
    buckets.set(Bucket.key, () => this.#keyRows(versions()));
    buckets.set(Bucket.lease, yield* pausing(this.#leases));
    buckets.set(Bucket.meta, () => COMPACTION_KEYS.map((name) => rowOf(Buffer.from(name), revisionKey(mark, 0))));

    const { bytes, nodes } = yield* pausing(layOut(buckets));
    this.databaseBytes = bytes;
    const hash = createHash("sha256");
    for (const node of nodes) {
      hash.update(node);
      yield node;
    }
    yield hash.digest();
  }

  *#keyRows(versions: Iterable<KeyVersion>): Generator<Row> {
    let last = 0;
    let sub = 0;
    for (const { revision, key: stored, item } of versions) {
      // etcd has no empty key.
      if (stored === "") continue;
      sub = revision === last ? sub + 1 : 0;
      last = revision;
      const key = this.#bytesOfKey(stored);
      if (item === null) {
        yield rowOf(revisionKey(revision, sub, /* isDelete */ true), encode(TYPES.KeyValue, { key }));
      } else {
        yield itemRow(revisionKey(revision, sub), key, item);
      }
    }
    // etcd continues at the revision of the last row. A row without a key only raises that.
    if (last < this.revision) yield rowOf(revisionKey(this.revision, 0), EMPTY);
  }
}

/** Yields an empty chunk at each pause of `steps`. */
function* pausing<T>(steps: Generator<void, T>): Generator<Buffer, T> {
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    yield EMPTY;
  }
}

/**
 * Sorts the leases by their unsigned ids. A lease gets its full TTL, as in etcd's own restore, but the dedicated lease
 * of a key with its own TTL gets the time that is left. No row has a remaining TTL, because etcd would then
 * grant only that at every keep-alive.
 */
function* leaseRows(leases: KvStore["leases"], granted: Iterable<Granted>, nowMs: number): Generator<void, Rows> {
  const sorted = new PackedMap();
  const idBytes = Buffer.alloc(LEASE_ID_BYTES);

  const timeLeftMsOf = timeLeftAt(leases, nowMs);

  let count = 0;
  for (const lease of granted) {
    const ttlMs = lease.isDedicated ? timeLeftMsOf(lease) : lease.ttlMs;
    idBytes.writeBigInt64BE(BigInt(lease.id));
    sorted.set(idBytes.toString("latin1"), Math.max(1, Math.ceil(ttlMs / 1000)));
    count++;
    if (count % SLICE_ROWS === 0) yield;
  }
  return function* () {
    for (const { key, value: ttl } of sorted.from()) {
      const id = Buffer.from(key, "latin1");
      yield rowOf(id, encode(TYPES.StoredLease, { id: id.readBigInt64BE(), ttl }));
    }
  };
}

/**
 * Returns a function that gives the time that a key's TTL has left at the time of day `nowMs`. The store's clock for
 * TTLs (kvraft/store/leases/) stands still while the cluster is down, but a TTL must count that time too. So the clock
 * is advanced to `nowMs`, as a new leader would do.
 */
function timeLeftAt(leases: KvStore["leases"], nowMs: number): (lease: Granted) => number {
  const ttlClockMs = leases.ttlClock.readingAfterDowntime(nowMs);
  // This offset of the clock from the time of day applies to all TTLs that have started so far.
  const downtime = [/* offsetMs */ nowMs - ttlClockMs, /* upToMs */ ttlClockMs] as const;
  return (lease) => leases.remainingMs(lease, leases.leaseClock.ms, ttlClockMs, downtime);
}

function revisionKey(revision: number, sub: number, isDelete = false): Buffer {
  const key = Buffer.allocUnsafe(REVISION_KEY_BYTES + Number(isDelete));
  writeInt64(key, revision, RevisionKeyAt.revision);
  key[RevisionKeyAt.separator] = REVISION_SEPARATOR;
  writeInt64(key, sub, RevisionKeyAt.sub);
  if (isDelete) key[RevisionKeyAt.tombstone] = TOMBSTONE;
  return key;
}

/** Encodes a message that has no repeated field, and so is never sliced. */
function encode(type: Type, message: object): Buffer {
  return (encodeFrame(type, message) as Buffer).subarray(FRAME_HEADER_BYTES);
}

/** Writes a non-negative safe integer in big-endian order, without making a bigint. */
function writeInt64(target: Buffer, value: number, offset: number): void {
  target.writeUInt32BE(Math.floor(value / 2 ** 32), offset);
  target.writeUInt32BE(value >>> 0, offset + 4);
}

/** The first pass measures the row without reading its value, and the second copies that straight into the node. */
function itemRow(rowKey: Uint8Array, key: ByteString, item: Item): Row {
  const fields = Object.assign(keyValueOf(etcdRowOf(item, /* keysOnly */ true)), { key });
  return {
    key: rowKey,
    valueBytes: keyValueBytes(fields, item.bytes),
    writeValue(node, offset) {
      const keyValue = Object.assign(fields, { value: undecoded(borrowValue(item)) });
      return encodeKeyValueInto(node, offset, keyValue, item.bytes);
    },
  };
}
