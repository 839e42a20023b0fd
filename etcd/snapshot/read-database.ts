// Reads etcd's snapshot or database file, and converts it to a snapshot of the store.
//
// `read` checks the whole file and indexes it. `chunks` then fetches the values, a batch at a time. It emits the live
// keys in the order of the file, because a store takes them in any order and the reads are then sequential.

import {
  encodeChunks,
  FORMAT,
  fromByteString,
  MAX_TTL_MS,
  pastOf,
  encodeLeaseRow,
  Surcharge,
} from "../../kvraft/internal.js";
import type {
  Int64,
  Item,
  Past,
  SnapshotHeader,
  Epoch,
  LeaseRow as StoreLeaseRow,
  Value,
} from "../../kvraft/internal.js";
import { MAX_KEY_BYTES } from "../kv-requests.js";
import { Bucket, COMPACTION_KEYS } from "./format.js";
import { damage, DatabaseFile, type OnProgress, type ReadableFile } from "./read-file.js";
import { KeyIndex, memoryInNode, type HistoryBudget, type IndexedItem, type Memory } from "./read-keys.js";
import { keyValueOf, leaseOf, revisionOf, roleOf, userOf, type LeaseRow, type Permission } from "./read-rows.js";
import { Trees, type Row } from "./read-tree.js";

export interface ReadOptions {
  /** Null if the history is not needed. */
  readonly history: HistoryBudget | null;
  /** Receives the completed fraction of each pass. It may throw to cancel the reading. */
  readonly onProgress: (pass: "checking" | "reading", fraction: number) => void;
}

/** Makes the store begin anew at revision `floor`, without a history and without the keys in `dropped`. */
export interface Rebase {
  readonly floor: number;
  readonly dropped: ReadonlySet<string>;
}

export interface EtcdAuth {
  isEnabled: boolean;
  readonly users: { readonly name: string; readonly roles: readonly string[] }[];
  readonly roles: Map<string, readonly Permission[]>;
}

interface Contents {
  /** etcd's compaction mark, or -1. */
  readonly compacted: number;
  readonly index: KeyIndex;
  readonly leases: ReadonlyMap<Int64, LeaseRow>;
  readonly auth: EtcdAuth;
}

const BATCH_BYTES = 1 << 20;
const KNOWN_BUCKETS: readonly string[] = Object.values(Bucket);

async function readContents(trees: Trees, budget: HistoryBudget | null): Promise<Contents> {
  const buckets = new Map<string, Row>();
  await trees.visitRoot((row) => {
    const name = row.key.toString("latin1");
    if (KNOWN_BUCKETS.includes(name)) buckets.set(name, row);
  });
  for (const name of [Bucket.key, Bucket.meta]) {
    if (!buckets.has(name)) throw damage(`it has no bucket "${name}", so it may be another program's bbolt database`);
  }

  const visit = async (name: string, onRow: (row: Row) => void): Promise<void> => {
    const bucket = buckets.get(name);
    if (bucket !== undefined) await trees.visitBucket(bucket, onRow);
  };
  let compacted = -1;
  await visit(Bucket.meta, ({ key, value, position }) => {
    if (COMPACTION_KEYS.some((name) => name === key.toString())) {
      compacted = Math.max(compacted, revisionOf(value, position));
    }
  });

  const leases = new Map<Int64, LeaseRow>();
  await visit(Bucket.lease, (row) => {
    const lease = leaseOf(row);
    const isOwnRow = row.key.length === 8 && row.key.readBigInt64BE() === BigInt(lease.id);
    if (!isOwnRow || lease.id === 0) throw damage(`the lease at byte ${row.position} has a wrong id`);
    leases.set(lease.id, lease);
  });

  const auth: EtcdAuth = { isEnabled: false, users: [], roles: new Map() };
  await visit(Bucket.auth, ({ key, value }) => {
    if (key.toString() === "authEnabled") auth.isEnabled = value[0] === 1;
  });
  await visit(Bucket.authUsers, (row) => {
    const { name, roles } = userOf(row);
    auth.users.push({ name, roles });
  });
  await visit(Bucket.authRoles, (row) => {
    const { name, permissions } = roleOf(row);
    auth.roles.set(name, permissions);
  });

  const index = new KeyIndex(compacted, budget);
  // Add the leases' memory first, so that the history leaves room for them.
  index.liveMemory.countHeap(/* sign */ 1, leases.size * Surcharge.lease);
  await visit(Bucket.key, (row) => index.add(row));
  return { compacted, index, leases, auth };
}

export class EtcdDatabase {
  readonly file: DatabaseFile;
  readonly sha256: string;
  readonly auth: EtcdAuth;
  readonly compacted: number;
  /** The keys that etcd's port does not let a client put. */
  readonly longKeys: IndexedItem[] = [];
  /** The number of keys whose lease is not in the file. They never expire in etcd, and get no lease here. */
  readonly keysWithLostLease: number = 0;
  readonly largestValueBytes: number = 0;
  /** The memory that the keys and leases take in a node. */
  readonly liveMemory: Memory;
  readonly #index: KeyIndex;
  readonly #leases: Contents["leases"];
  readonly #items: IndexedItem[];

  /** @throws EtcdFileError, and what `source` or `onProgress` throw. */
  static async read(source: ReadableFile, { history, onProgress }: ReadOptions): Promise<EtcdDatabase> {
    const file = await DatabaseFile.open(source);
    try {
      const sha256 = await file.checkHash((fraction) => onProgress("checking", fraction));
      const trees = new Trees(file, (fraction) => onProgress("reading", fraction));
      return new EtcdDatabase(file, sha256, await readContents(trees, history));
    } finally {
      // If the file was modified during the read, that explains any damage, so this error takes precedence.
      await file.checkUnchanged();
    }
  }

  private constructor(file: DatabaseFile, sha256: string, { compacted, index, leases, auth }: Contents) {
    this.file = file;
    this.sha256 = sha256;
    this.auth = auth;
    this.compacted = compacted;
    this.#index = index;
    this.#leases = leases;
    this.#items = [...index.items.values()].sort((a, b) => a.position - b.position);
    index.items.clear();

    for (const item of this.#items) {
      if (item.key.length > MAX_KEY_BYTES) this.longKeys.push(item);
      this.largestValueBytes = Math.max(this.largestValueBytes, item.bytes);
      if (item.lease === 0 || leases.has(item.lease)) continue;

      // The key's lease is not in the file. Detach the key, and subtract the memory that was counted for the
      // attachment.
      this.keysWithLostLease++;
      index.liveMemory.countHeap(/* sign */ -1, Surcharge.leasedKey);
      item.lease = 0;
    }

    // The index counts every item as an object, whereas a node packs short items and so needs less.
    this.liveMemory = memoryInNode(this.#items, leases.size);
  }

  get revision(): number {
    return this.#index.revision;
  }

  /** The highest revision or version. */
  get highestNumber(): number {
    return Math.max(this.revision, this.#index.highestVersion);
  }

  /** Whether the file was read with a budget for the history (`ReadOptions.history`). Without one, none is kept. */
  get hasHistory(): boolean {
    return this.#index.budget !== null;
  }

  /** The first revision of the history that has been kept. */
  get oldestRevision(): number {
    return this.#index.oldest;
  }

  get counts(): { readonly keys: number; readonly leases: number } {
    return { keys: this.#items.length, leases: this.#leases.size };
  }

  /** The memory that the kept history takes in a node. */
  get historyMemory(): Memory {
    return this.#index.historyMemory;
  }

  /**
   * Returns the live keys for which `isWanted` is true, with their values. The keys are text, as kvraft's own client
   * names them.
   */
  async entries(isWanted: (key: string) => boolean): Promise<{ key: string; value: Value }[]> {
    const found = [];
    for (const item of this.#items) {
      const key = fromByteString(item.key);
      if (isWanted(key)) found.push({ key, value: await this.#valueOf(item) });
    }
    return found;
  }

  /**
   * Yields the chunks of the store's snapshot. Without `rebase`, the file must have been read with a history.
   * @throws EtcdFileError
   */
  async *chunks(rebase: Rebase | null, onProgress: OnProgress): AsyncGenerator<Uint8Array> {
    const { clockMs, rows } = leaseRowsOf([...this.#leases.values()]);
    const header = this.#headerOf(rebase, clockMs);
    const total = this.#index.liveMemory.bytes + (rebase === null ? this.historyMemory.bytes : 0);

    let done = 0;
    let batch = { items: [] as Item[], undoRecords: [] as Past[], bytes: 0 };
    const flush = (): Uint8Array[] => {
      // `encodeChunks` always begins with a chunk for the header, which the snapshot must have only once.
      const [, ...withoutHeader] = copied(encodeChunks(header, [], batch.items, batch.undoRecords));
      done += batch.bytes;
      onProgress(done / Math.max(1, total));
      batch = { items: [], undoRecords: [], bytes: 0 };
      return withoutHeader;
    };

    try {
      // The header and the leases come first, and then the live keys.
      yield* copied(encodeChunks(header, rows, [], []));
      for (const indexed of this.#items) {
        if (rebase?.dropped.has(fromByteString(indexed.key))) continue;
        batch.items.push(itemOf(indexed, await this.#valueOf(indexed), rebase?.floor));
        batch.bytes += indexed.memoryBytes;
        if (batch.bytes >= BATCH_BYTES) yield* flush();
      }

      // The undo log comes last. A rebased store has none.
      const changes = rebase === null ? this.#index.changes : [];
      for (const { revision, key, before } of changes) {
        const item = before === null ? null : itemOf(before, await this.#valueOf(before));
        const past = pastOf(revision, key, item);
        batch.undoRecords.push(past);
        batch.bytes += past.bytes;
        if (batch.bytes >= BATCH_BYTES) yield* flush();
      }
      yield* flush();
    } finally {
      await this.file.checkUnchanged();
    }
  }

  #headerOf(rebase: Rebase | null, leaseClockMs: number): SnapshotHeader {
    const leaseTerm = 0;
    if (rebase !== null) {
      const { floor } = rebase;
      return [
        FORMAT,
        /* revision */ floor,
        /* deletedVersion */ floor,
        /* historyRevisions */ 0,
        leaseClockMs,
        leaseTerm,
        floor,
      ];
    }
    const { revision, deletedVersion, oldest } = this.#index;
    const historyRevisions = revision + 1 - oldest;
    return [FORMAT, revision, deletedVersion, historyRevisions, leaseClockMs, leaseTerm, /* floor */ 0, this.compacted];
  }

  async #valueOf({ position, rowBytes }: IndexedItem): Promise<Value> {
    return keyValueOf({ value: await this.file.read(position, rowBytes), position }).value;
  }
}

/** The encoder reuses its buffer, and other code may run between two steps of an asynchronous generator. */
const copied = (chunks: Iterable<Uint8Array>): Uint8Array[] => Array.from(chunks, (chunk) => new Uint8Array(chunk));

/**
 * Joins an indexed item with its value. kvraft's clients see `version` as the key's version, and etcd's clients see
 * `version - base`. A rebase sets `version` to `floor`, and moves `base` along, so that etcd's clients see no change.
 * For example, version 7 with base 4 becomes version 100 with base 97 at floor 100.
 */
function itemOf(indexed: IndexedItem, value: Value, floor?: number): Item {
  const { key, bytes, version, base, created, modified, lease } = indexed;
  if (floor === undefined) return { key, value, bytes, version, base, created, modified, lease };
  return { key, value, bytes, version: floor, base: floor - (version - base), created, modified, lease };
}

/**
 * Converts etcd's leases. A lease gets its full TTL again, unless etcd has written a checkpoint of its remaining time.
 * The store's lease clock begins at the longest time that any lease has used up, so that no start time is negative.
 */
function leaseRowsOf(leases: readonly LeaseRow[]): { clockMs: number; rows: StoreLeaseRow[] } {
  const msOf = (seconds: number): number => Math.min(Math.max(1, seconds) * 1000, MAX_TTL_MS);
  const elapsedMs = ({ ttl, remainingTtl }: LeaseRow): number =>
    remainingTtl > 0 ? msOf(ttl) - msOf(remainingTtl) : 0;
  const clockMs = leases.reduce((longest, lease) => Math.max(longest, elapsedMs(lease)), 0);
  const rows = leases.map((lease) => {
    const hasStarted = elapsedMs(lease) > 0;
    const epoch: Epoch = hasStarted
      ? { state: "onLeaseClock", startMs: clockMs - elapsedMs(lease) }
      : { state: "renewing", startMs: 0 };
    return encodeLeaseRow({ id: lease.id, ttlMs: msOf(lease.ttl), isDedicated: false, owner: undefined }, epoch);
  });
  return { clockMs, rows };
}
