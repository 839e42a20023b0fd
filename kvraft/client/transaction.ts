import { InvalidArgumentError, isCount, onAbort } from "../../runtime/index.js";
import type { Span } from "../../service/index.js";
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
 * Reads see one revision, and what this transaction has written itself. Writes are kept until the end, and happen all at once or not at
 * all.
 */
export interface Transaction {
  /** The value, "" where the key is absent. */
  get(key: string): Promise<string>;
  /** With a value that this transaction has written, the numbers are still those from before: 0 where the key was absent. */
  entry(key: string): Promise<Entry | null>;
  /** `lease`: the key goes when that lease ends. */
  put(key: string, value: Value, options?: { readonly lease?: LeaseId | undefined }): void;
  delete(key: string): void;
}

export interface Steps {
  /** Reads at a revision; 0: the newest. */
  readonly read: (key: string, at: number) => Promise<EntryResult | Compacted>;
  readonly textOf: (name: string, key: string, value: Value) => string;
  readonly checkKey: (key: unknown) => void;
  readonly checkValue: (value: unknown) => void;
  /** Whether it was carried out: nothing that it read had changed. */
  readonly commit: (conditions: readonly Condition[], ops: readonly SimpleOp[]) => Promise<boolean>;
  /** It only read, at this revision; 0: nothing at all. */
  readonly hasRead: (revision: number) => void;
  /** Before another try. */
  readonly pause: () => Promise<void>;
  /** Decides when the transaction may go on, among the other calls of its clerk. */
  readonly order: TransactionOrder;
  /** Aborted when a limit of the whole is met; undefined without limits. */
  readonly signal: AbortSignal | undefined;
}

/** Runs `body` until nothing that it has read was changed by others before its writes are there. */
export async function transact<T>(body: (tx: Transaction) => T | Promise<T>, steps: Steps): Promise<T> {
  for (;;) {
    const attempt = new Attempt(steps);
    try {
      let result: T | undefined;
      steps.order.enterBody();
      try {
        // The body may wait for something else than this store, for ever.
        result = await unlessAborted(steps.signal, () => body(attempt));
      } catch (error) {
        if (!attempt.hasConflict) throw error;
      }
      steps.order.leaveBody();
      if (!attempt.hasConflict && (await attempt.commit())) return result as T;
    } finally {
      attempt.end();
    }
    await steps.pause();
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
  readonly #steps: Steps;
  /** At which everything is read; undefined before the first answer. */
  #revision: number | undefined;
  /** For each key that was read, the condition under which it is unchanged. */
  readonly #seen = new Map<string, Condition>();
  /** By key: the last one counts. */
  readonly #writes = new Map<string, SimpleOp>();
  #isOver = false;
  /** A read could not see this attempt's revision. The body may catch or wrap that error, and must run again all the same. */
  hasConflict = false;

  constructor(steps: Steps) {
    this.#steps = steps;
  }

  /** Nothing is read or written from now on. */
  end(): void {
    this.#isOver = true;
  }

  #check(key: string): void {
    this.#steps.checkKey(key);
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
    return value === undefined ? "" : this.#steps.textOf("get", key, value);
  }

  async entry(key: string): Promise<Entry | null> {
    this.#check(key);
    const written = this.#writes.get(key);
    let [revision, row] = this.#remembered(await this.#read(key));
    // Of several reads that began together, the first answer decides.
    if (revision !== (this.#revision ??= revision)) [revision, row] = this.#remembered(await this.#read(key));
    if (revision !== this.#revision) throw this.#conflict("the store was empty, which no question can ask for");
    this.#seen.set(key, unchanged(key, row));
    if (written === undefined) return entryOf(row);
    if (written[0] !== OpKind.put) return null;
    return { key, version: 0, created: 0, modified: 0, ...entryOf(row), value: ownOf(written[2]) };
  }

  #read(key: string): Promise<EntryResult | Compacted> {
    return this.#steps.order.read(key, this.#steps.read(key, this.#revision ?? 0));
  }

  #remembered(found: EntryResult | Compacted): EntryResult {
    if (found.length === 1) throw this.#conflict("the store has forgotten the revision of this transaction");
    return found;
  }

  #conflict(why: string): Error {
    this.hasConflict = true;
    return new Error(`${why}, so the transaction runs again`);
  }

  put(key: string, value: Value, { lease }: { readonly lease?: LeaseId | undefined } = {}): void {
    this.#check(key);
    this.#steps.checkValue(value);
    this.#writes.set(key, putOf(key, value, lease));
    this.#steps.order.write(key);
  }

  delete(key: string): void {
    this.#check(key);
    this.#writes.set(key, [OpKind.delete, key]);
    this.#steps.order.write(key);
  }

  async commit(): Promise<boolean> {
    // A transaction that only reads has seen one revision already.
    if (this.#writes.size === 0) {
      this.#steps.hasRead(this.#revision ?? 0);
      return true;
    }
    if (Math.max(this.#seen.size, this.#writes.size) > MAX_TRANSACTION_OPS) {
      const found = `this one reads ${this.#seen.size} and writes ${this.#writes.size}`;
      throw new InvalidArgumentError(
        `a transaction may read ${MAX_TRANSACTION_OPS} keys and write as many; ${found}, so split it`,
      );
    }
    return this.#steps.commit([...this.#seen.values()], [...this.#writes.values()]);
  }
}

/** In cluster version 1 a key from format 1 has `modified` 0, like an absent key. Its version still identifies it. */
function unchanged(key: string, row: KeyValue | null): Condition {
  return row?.[4] === 0 ? [key, Field.version, "=", row[2]] : [key, Field.modified, "=", row?.[4] ?? 0];
}

/** The number of a lease. */
export type LeaseId = Pick<Lease, "id">;

/** @throws InvalidArgumentError */
export function putOf(key: string, value: Value, lease?: LeaseId): SimpleOp & { readonly 0: typeof OpKind.put } {
  if (lease === undefined) return [OpKind.put, key, ownOf(value)];
  const { id = 0 } = (lease as Partial<LeaseId> | null) ?? {};
  if (isCount(id) && id > 0) return [OpKind.put, key, ownOf(value), id];
  throw new InvalidArgumentError("`lease` must be what clerk.lease() has returned");
}

/** Callers may change their bytes after the call. */
export function ownOf<T>(value: T): T | Uint8Array {
  return value instanceof Uint8Array ? new Uint8Array(value) : value;
}

// ---- the primitive ------------------------------------------------------------------------------------------------------------

/** A condition. An absent key has 0 for all numbers, and null for its value, which can only be equal or not. */
export type Comparison =
  | readonly [key: string, field: "version" | "created" | "modified", relation: Relation, operand: number]
  | readonly [key: string, field: "value", relation: "=" | "!=", operand: Value | null];

/** One step. Its result: the new version of a key; the version that was deleted; how many keys; what was read. */
export type TxnOp =
  | readonly [what: "put", key: string, value: Value, options?: { readonly lease?: LeaseId | undefined }]
  | readonly [what: "append", key: string, text: string]
  | readonly [what: "delete", key: string]
  | readonly [what: "deleteRange", prefix: string]
  /** All of them together may read 1 MiB. */
  | readonly [what: "get", key: string];

export interface TxnResult {
  /** All comparisons held, so the first list was carried out. */
  readonly ok: boolean;
  /** The revision that it made, or read. */
  readonly revision: number;
  /** One for each step that was carried out. */
  readonly results: readonly (number | Entry | null)[];
}

export function conditionOf(comparison: Comparison): Condition {
  return [comparison[0], Field[comparison[1]], comparison[2], ownOf(comparison[3])];
}

export function operationOf(step: TxnOp): TransactionOp {
  switch (step[0]) {
    case "put":
      return putOf(step[1], step[2], step[3]?.lease);
    case "append":
      return [OpKind.append, step[1], step[2]];
    case "delete":
      return [OpKind.delete, step[1]];
    case "deleteRange":
      return [OpKind.deleteRange, step[1], "", ""];
    case "get":
      return [OpKind.get, step[1]];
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
