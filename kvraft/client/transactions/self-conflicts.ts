// Fails a transaction that conflicts with itself, because its function writes through the Clerk what it has read:
//
//     await kv.transaction(async (tx) => {
//       const number = await tx.get("invoice-number");
//       await kv.increment("invoice-number");           // makes every commit fail
//       tx.put(`invoices/${number}`, "new");
//     });
//
// If other code makes the same write, the transaction merely starves, and must keep trying. Only the async context of
// the write tells the two apart. But before Node 24, an enabled `AsyncLocalStorage` slows down every promise of the
// process. So a transaction that keeps failing is examined in two steps:
//
// 1. An *observed* attempt notices whether a call of the Clerk changes what it has read, from any caller.
// 2. If so, the next attempt is *traced*: it runs in an async context, and notices only the writes made in that.
//
// Clerks that share a pool of batchers count as one, because they are known to write to the same store.

import { InvalidArgumentError, newAsyncLocalStorage, type KeyMap } from "../../../runtime/index.js";
import type { BatcherPool } from "../../../service/internal.js";
import { OpAt, OpKind, type RangeCondition, type Span, type WriteOp, type WriteResult } from "../../commands.js";
import { show } from "../../errors.js";
import { toByteString } from "../../keys.js";
import { effectiveStepsOf, keyedStepsOf, type KeyedStep } from "../keyed-steps.js";

/** What an attempt has read so far (snapshot-reads.ts). */
interface Reads {
  /** Undefined until the first read returns. */
  readonly revision: number | undefined;
  readonly keyConditions: KeyMap<unknown>;
  rangeConditions(): RangeCondition[];
}

/** Two failed attempts are common under ordinary contention. */
const FIRST_OBSERVED_ATTEMPT = 3;
/**
 * The commits of other transactions are no sign before this attempt. By then a transaction that contends with them
 * has its turn (contention.ts), so such a commit may come from a transaction that its own function has started.
 */
const FIRST_ATTEMPT_TO_OBSERVE_COMMITS = 6;
/** A function may write a key once, for example to create it. So one guilty attempt does not fail the transaction. */
const MAX_GUILTY_ATTEMPTS = 2;
/** Each write is compared with each observed attempt. Beyond this many, an attempt skips the first step. */
const MAX_OBSERVED = 256;

/** The transactions whose function is running in an observed attempt. */
const observedByPool = new WeakMap<BatcherPool, Set<SelfConflicts>>();
/** The async context of traced attempts. It is enabled only while one of their functions is running. */
let context: ReturnType<typeof newAsyncLocalStorage<SelfConflicts>>;
let tracedCount = 0;

/** Examines the attempts of one transaction. */
export class SelfConflicts {
  readonly #pool: BatcherPool;
  #attempt = 1;
  #mode: "ignored" | "observed" | "traced" = "ignored";
  #nextObservedAttempt = FIRST_OBSERVED_ATTEMPT;
  #guiltyAttempts = 0;
  /** The reads of the current attempt, and of the one before. A function may write a key before it reads it again. */
  #reads: Reads | undefined;
  #earlierReads: Reads | undefined;
  /** The key or prefix of the first write that the current attempt has noticed. */
  #written: string | undefined;
  /** Set while the function of an observed or traced attempt is running. */
  #stop: (() => void) | undefined;

  constructor(pool: BatcherPool) {
    this.#pool = pool;
  }

  /** The Clerk calls this for each command that it submits. `isCommit` marks that of a transaction. */
  static noteWrite(pool: BatcherPool, op: WriteOp, result: Promise<WriteResult>, isCommit: boolean): void {
    const caller = tracedCount > 0 ? context?.getStore() : undefined;
    if (caller !== undefined && caller.#pool === pool && caller.#stop !== undefined) caller.#notice(op, result);

    const observed = observedByPool.get(pool);
    if (observed === undefined) return;
    for (const each of observed) {
      if (!isCommit || each.#attempt >= FIRST_ATTEMPT_TO_OBSERVE_COMMITS) each.#notice(op, result);
    }
  }

  /** Calls the function of an attempt. `onReturned` must follow once that function has finished. */
  call<T>(reads: Reads, body: () => T): T {
    this.#earlierReads = this.#reads;
    this.#reads = reads;
    if (this.#mode === "observed") this.#observe();
    return this.#mode === "traced" ? this.#trace(body) : body();
  }

  #observe(): void {
    const observed = observedByPool.get(this.#pool) ?? new Set();
    if (observed.size >= MAX_OBSERVED) {
      this.#mode = "traced";
      return;
    }

    observedByPool.set(this.#pool, observed.add(this));
    this.#stop = () => {
      observed.delete(this);
      if (observed.size === 0) observedByPool.delete(this.#pool);
    };
  }

  #trace<T>(body: () => T): T {
    const storage = (context ??= newAsyncLocalStorage());
    if (storage === undefined) return body();

    tracedCount++;
    this.#stop = () => {
      tracedCount--;
      if (tracedCount === 0) storage.disable();
    };
    return storage.run(this, body);
  }

  #notice(op: WriteOp, pendingResult: Promise<WriteResult>): void {
    // Until its first read has returned, the attempt has no revision that a write could outdate.
    if (this.#written !== undefined || this.#reads?.revision === undefined) return;
    const outdates = (step: KeyedStep): boolean => covers(step, this.#reads) || covers(step, this.#earlierReads);
    const suspects = keyedStepsOf(op).filter(outdates);
    if (suspects.length === 0) return;

    // A call may change nothing, such as a `putIf` that only ensures that the key exists.
    const attempt = this.#attempt;
    const confirm = (result: WriteResult): void => {
      if (attempt !== this.#attempt) return;
      this.#written ??= effectiveStepsOf(op, result).find((step) => suspects.includes(step))?.[OpAt.key];
    };
    // The caller of the write gets its error.
    pendingResult.then(confirm, () => {});
  }

  /** Stops examining the current attempt. */
  onReturned(): void {
    this.#stop?.();
    this.#stop = undefined;
  }

  /**
   * Decides how to examine the next attempt.
   * @throws InvalidArgumentError if the function keeps causing the conflicts itself.
   */
  onFailedAttempt(): void {
    const written = this.#written;
    this.#written = undefined;
    this.#attempt++;

    if (written !== undefined) {
      if (this.#mode === "traced") this.#guiltyAttempts++;
      if (this.#guiltyAttempts === MAX_GUILTY_ATTEMPTS) throw selfConflictError(written, this.#attempt - 1);
      this.#mode = "traced";
      return;
    }

    // The transaction starves. It is traced ever more rarely, so that it does not keep the process slow.
    if (this.#mode === "traced") this.#nextObservedAttempt = 2 * this.#attempt;
    this.#mode = this.#attempt >= this.#nextObservedAttempt ? "observed" : "ignored";
  }
}

/** Whether a step writes a key that an attempt has read, or one in a range that it has listed. */
function covers(step: KeyedStep, reads: Reads | undefined): boolean {
  if (reads === undefined || step[0] === OpKind.get) return false;
  const ranges = reads.rangeConditions().map(([prefix, , , , from, to]): Span => [prefix, from, to]);

  if (step[0] !== OpKind.deleteRange) {
    const [, key] = step;
    return reads.keyConditions.has(key) || ranges.some((range) => contains(range, key));
  }
  const [, ...deleted] = step;
  const hasReadKey = [...reads.keyConditions.keys()].some((key) => contains(deleted, key));
  return hasReadKey || ranges.some((range) => overlap(range, deleted));
}

/** Two spans overlap just if one contains the first possible key of the other. */
function overlap(a: Span, b: Span): boolean {
  const firstOf = ([prefix, from]: Span): string => (from.startsWith(prefix) ? from : prefix);
  return contains(a, firstOf(b)) || contains(b, firstOf(a));
}

function contains([prefix, from, to]: Span, key: string): boolean {
  const bytes = toByteString(key);
  return key.startsWith(prefix) && bytes >= toByteString(from) && (to === "" || bytes < toByteString(to));
}

function selfConflictError(written: string, attempts: number): Error {
  return new InvalidArgumentError(
    `the transaction cannot commit, because its function writes ${show(written)} through the Clerk after reading there through tx. ` +
      `It has run ${attempts} times, and its writes through the Clerk have taken effect; write through tx instead`,
  );
}
