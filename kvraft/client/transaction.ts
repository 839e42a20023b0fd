import { InvalidArgumentError, isCount, onAbort } from "../../runtime/index.js";
import type { Span } from "../../service/internal.js";
import { Field, MAX_TRANSACTION_OPS, OpKind } from "../commands.js";
import type {
  Compacted,
  Condition,
  EntryResult,
  Relation,
  KeyValue,
  SimpleOp,
  TransactionOp,
  Value,
} from "../commands.js";
import { entryOf, type Entry } from "../entry.js";
import type { Lease } from "./lease.js";
import type { TransactionOrder } from "./transaction-order.js";

/**
 * The handle that a transaction's function reads and writes through. Reads see one revision of the store, plus the
 * transaction's own writes. Writes are buffered until the function returns, and then commit atomically.
 */
export interface Transaction {
  /** Returns the key's value, or `""` if the key does not exist. */
  get(key: string): Promise<string>;
  /**
   * Returns the key's entry, or `null` if the key does not exist. After a `put` in this transaction the entry has the new
   * value, but its version and revisions are still the stored ones (0 for a new key).
   */
  entry(key: string): Promise<Entry | null>;
  /** Buffers a put. With `lease`, the key is deleted when that lease expires or is revoked. */
  put(key: string, value: Value, options?: { readonly lease?: LeaseId | undefined }): void;
  /** Buffers a delete. */
  delete(key: string): void;
}

/** The clerk operations that a transaction needs. */
export interface TransactionHost {
  /** Reads a key at revision `at`, or at the latest revision if `at` is 0. */
  readonly read: (key: string, at: number) => Promise<EntryResult | Compacted>;
  readonly textOf: (name: string, key: string, value: Value) => string;
  readonly checkKey: (key: unknown) => void;
  readonly checkValue: (value: unknown) => void;
  /** Tries to commit. Resolves to false if a key that the attempt read has changed. */
  readonly commit: (conditions: readonly Condition[], ops: readonly SimpleOp[]) => Promise<boolean>;
  /** Called instead of `commit` for a read-only transaction, with the revision that it read, or 0 if it read nothing. */
  readonly onReadOnly: (revision: number) => void;
  /** Waits until the next attempt may start. */
  readonly beforeRetry: () => Promise<void>;
  /** Decides when the transaction may go on, among the other calls of its clerk. */
  readonly order: TransactionOrder;
  /** Aborts when the transaction times out or is cancelled. Undefined if it has neither a timeout nor a signal. */
  readonly signal: AbortSignal | undefined;
}

/** Optimistic concurrency control: runs `body` again until an attempt commits without a conflict. */
export async function transact<T>(body: (tx: Transaction) => T | Promise<T>, host: TransactionHost): Promise<T> {
  for (;;) {
    const attempt = new Attempt(host);
    try {
      let result: T | undefined;
      host.order.enterBody();
      try {
        // The body may wait forever for something other than the store.
        result = await unlessAborted(host.signal, () => body(attempt));
      } catch (error) {
        if (!attempt.hasConflict) throw error;
      }
      host.order.leaveBody();
      if (!attempt.hasConflict && (await attempt.commit())) return result as T;
    } finally {
      attempt.end();
    }
    await host.beforeRetry();
  }
}

function unlessAborted<T>(signal: AbortSignal | undefined, work: () => T | Promise<T>): T | Promise<T> {
  if (signal === undefined) return work();
  return new Promise((resolve, reject) => {
    const release = onAbort(signal, () => reject(signal.reason as Error));
    new Promise<T>((done) => done(work())).then(resolve, reject).finally(release);
  });
}

class Attempt implements Transaction {
  readonly #host: TransactionHost;
  /** The revision that all reads see. Undefined until the first read returns. */
  #revision: number | undefined;
  /** For each key that was read, the condition under which it is unchanged. */
  readonly #readSet = new Map<string, Condition>();
  /** The buffered writes by key. The last write to a key wins. */
  readonly #writes = new Map<string, SimpleOp>();
  #isOver = false;
  /**
   * Whether a read could not see this attempt's revision. The body must then run again, even if it caught or wrapped the
   * error.
   */
  hasConflict = false;

  constructor(host: TransactionHost) {
    this.#host = host;
  }

  /** Makes all further reads and writes of this attempt throw. */
  end(): void {
    this.#isOver = true;
  }

  #check(key: string): void {
    this.#host.checkKey(key);
    if (!this.#isOver) return;
    throw new InvalidArgumentError("this transaction has ended; its function must await all that it does with `tx`");
  }

  async get(key: string): Promise<string> {
    const written = this.#writes.get(key);
    if (written === undefined) return this.#textOf(key, (await this.entry(key))?.value);
    this.#check(key);
    return this.#textOf(key, written[0] === OpKind.put ? written[2] : undefined);
  }

  #textOf(key: string, value: Value | undefined): string {
    return value === undefined ? "" : this.#host.textOf("get", key, value);
  }

  async entry(key: string): Promise<Entry | null> {
    this.#check(key);
    const written = this.#writes.get(key);
    let [revision, row] = this.#unlessCompacted(await this.#read(key));
    // Among concurrent first reads, the first result fixes the revision. A read that saw another revision is repeated.
    if (revision !== (this.#revision ??= revision)) [revision, row] = this.#unlessCompacted(await this.#read(key));
    if (revision !== this.#revision)
      throw this.#conflict("the first read saw the empty store, whose revision cannot be read again");
    this.#readSet.set(key, unchanged(key, row));
    if (written === undefined) return entryOf(row);
    if (written[0] !== OpKind.put) return null;
    return { key, version: 0, created: 0, modified: 0, ...entryOf(row), value: ownOf(written[2]) };
  }

  #read(key: string): Promise<EntryResult | Compacted> {
    return this.#host.order.read(key, this.#host.read(key, this.#revision ?? 0));
  }

  #unlessCompacted(found: EntryResult | Compacted): EntryResult {
    if (found.length === 1) throw this.#conflict("the revision of this transaction has been compacted");
    return found;
  }

  #conflict(why: string): Error {
    this.hasConflict = true;
    return new Error(`${why}, so the transaction runs again`);
  }

  put(key: string, value: Value, { lease }: { readonly lease?: LeaseId | undefined } = {}): void {
    this.#check(key);
    this.#host.checkValue(value);
    this.#writes.set(key, putOf(key, value, lease));
    this.#host.order.write(key);
  }

  delete(key: string): void {
    this.#check(key);
    this.#writes.set(key, [OpKind.delete, key]);
    this.#host.order.write(key);
  }

  async commit(): Promise<boolean> {
    // A read-only transaction needs no commit, because all its reads saw one revision.
    if (this.#writes.size === 0) {
      this.#host.onReadOnly(this.#revision ?? 0);
      return true;
    }
    if (Math.max(this.#readSet.size, this.#writes.size) > MAX_TRANSACTION_OPS) {
      const found = `this one reads ${this.#readSet.size} and writes ${this.#writes.size}`;
      throw new InvalidArgumentError(
        `a transaction may read at most ${MAX_TRANSACTION_OPS} keys and write as many; ${found}, so split it`,
      );
    }
    return this.#host.commit([...this.#readSet.values()], [...this.#writes.values()]);
  }
}

/**
 * Returns the condition that a key is unchanged since it was read. In cluster version 1 a key written by release 0.1 has
 * `modified` 0, like an absent key, so its version is compared instead.
 */
function unchanged(key: string, row: KeyValue | null): Condition {
  return row?.[4] === 0 ? [key, Field.version, "=", row[2]] : [key, Field.modified, "=", row?.[4] ?? 0];
}

/** Identifies a lease: a {@link Lease}, or any object with its `id`. */
export type LeaseId = Pick<Lease, "id">;

/** @throws InvalidArgumentError */
export function putOf(key: string, value: Value, lease?: LeaseId): SimpleOp & { readonly 0: typeof OpKind.put } {
  if (lease === undefined) return [OpKind.put, key, ownOf(value)];
  const { id = 0 } = (lease as Partial<LeaseId> | null) ?? {};
  if (isCount(id) && id > 0) return [OpKind.put, key, ownOf(value), id];
  throw new InvalidArgumentError("`lease` must be a lease from clerk.lease(), or an object with its id");
}

/** Makes a defensive copy of bytes, because the caller may modify them after the call. */
export function ownOf<T>(value: T): T | Uint8Array {
  return value instanceof Uint8Array ? new Uint8Array(value) : value;
}

// ---- the primitive ------------------------------------------------------------------------------------------------------------

/**
 * A condition of `Clerk.compare`, such as `["stock", "version", "=", 3]`. For a key that does not exist, `version`, `created`
 * and `modified` are 0, and `value` is `null`. Values can only be compared with `=` and `!=`.
 */
export type Comparison =
  | readonly [key: string, field: "version" | "created" | "modified", relation: Relation, operand: number]
  | readonly [key: string, field: "value", relation: "=" | "!=", operand: Value | null];

/**
 * An operation of `Clerk.compare`. The result of `put` and `append` is the key's new version, of `delete` the deleted version
 * (0 if the key did not exist), of `deleteRange` the number of deleted keys, and of `get` the entry or `null`.
 */
export type TxnOp =
  | readonly [kind: "put", key: string, value: Value, options?: { readonly lease?: LeaseId | undefined }]
  | readonly [kind: "append", key: string, text: string]
  | readonly [kind: "delete", key: string]
  | readonly [kind: "deleteRange", prefix: string]
  /** The `get` operations of one call may read 1 MiB in total. */
  | readonly [kind: "get", key: string];

/** The result of `Clerk.compare`. */
export interface TxnResult {
  /** True if all comparisons held and `then` ran; false if `otherwise` ran. */
  readonly ok: boolean;
  /** The revision that the call created, or the one that it read if it changed nothing. */
  readonly revision: number;
  /** One result for each operation that ran, in order; see {@link TxnOp}. */
  readonly results: readonly (number | Entry | null)[];
}

export function conditionOf(comparison: Comparison): Condition {
  return [comparison[0], Field[comparison[1]], comparison[2], ownOf(comparison[3])];
}

export function operationOf(op: TxnOp): TransactionOp {
  switch (op[0]) {
    case "put":
      return putOf(op[1], op[2], op[3]?.lease);
    case "append":
      return [OpKind.append, op[1], op[2]];
    case "delete":
      return [OpKind.delete, op[1]];
    case "deleteRange":
      return [OpKind.deleteRange, op[1], "", ""];
    case "get":
      return [OpKind.get, op[1]];
  }
}

/** Returns the keys and prefixes that these conditions and operations touch. */
export function spanOf(conditions: readonly Condition[], ops: readonly TransactionOp[]): Span {
  const keys = conditions.map(([key]) => key);
  const prefixes: string[] = [];
  for (const [kind, key] of ops) (kind === OpKind.deleteRange ? prefixes : keys).push(key);
  return { keys, prefixes };
}

export function resultOf(result: number | KeyValue | null): number | Entry | null {
  return typeof result === "number" ? result : entryOf(result);
}
