// The reads of one attempt of a transaction. They all see one revision of the store, so the function never sees half of
// another transaction. The first read to return fixes that revision, and later reads ask for it.
//
// Each read leaves a *condition* under which its result still holds. The commit sends these, and the store checks them.
// If a read cannot see the revision at all, that is a *conflict*, and the function must run again.

import { KeyMap } from "../../../runtime/index.js";
import { RangeConditionAt } from "../../commands.js";
import type { Compacted, Condition, EntryResult, ListResult, RangeCondition, TimedKeyValue } from "../../commands.js";
import type { Range } from "../ranges/ranges.js";
import { unchanged } from "./commit.js";
import type { TransactionHost } from "./interfaces.js";
import type { LateWork } from "./late-work.js";
import { RangePager } from "./range-pager.js";

type Found = EntryResult | ListResult;

/** In a query, this stands for the store's latest revision. */
const LATEST_REVISION = 0;

export class SnapshotReads {
  /** For each key that was read, the condition under which it is unchanged. */
  readonly keyConditions = new KeyMap<Condition>();
  readonly #rangeConditions = new KeyMap<RangeCondition>();
  #revision: number | undefined;
  readonly #host: TransactionHost;
  readonly #attempt: { hasConflict: boolean };
  readonly #lateWork: LateWork;

  constructor(host: TransactionHost, attempt: { hasConflict: boolean }, lateWork: LateWork) {
    this.#host = host;
    this.#attempt = attempt;
    this.#lateWork = lateWork;
  }

  /** Undefined until the first read returns. */
  get revision(): number | undefined {
    return this.#revision;
  }

  rangeConditions(): RangeCondition[] {
    return [...this.#rangeConditions.values()];
  }

  /** The caller must pass the row to `dependOnKey`. Doing that here would cost a promise for each read. */
  readKey(key: string): Promise<EntryResult> {
    return this.#read(key, /* isPrefix */ false, (at) => this.#host.read(key, at));
  }

  /** An absent key counts too: the commit then requires that it is still absent. */
  dependOnKey(key: string, row: TimedKeyValue | null): void {
    this.keyConditions.set(key, unchanged(key, row));
  }

  /**
   * Reads pages of a range until it has `range.limit` stored keys that are not hidden by a buffered delete, or the
   * range ends. The commit depends only on the part that was read.
   */
  async readRange(range: Range, isHidden: (key: string) => boolean): Promise<TimedKeyValue[]> {
    const [prefix] = range.span;
    const pager = new RangePager(range, isHidden);
    while (pager.needsPage) {
      const pageRange = pager.nextPageRange();
      const page = await this.#read(prefix, /* isPrefix */ true, (at) => this.#host.list(pageRange, at));
      pager.add(page);
    }

    const condition = pager.conditionAt(this.#revision as number);
    this.#rangeConditions.set(idOfRange(condition), condition);
    return pager.rows;
  }

  async #read<T extends Found>(
    key: string,
    isPrefix: boolean,
    query: (at: number) => Promise<T | Compacted>,
  ): Promise<T> {
    // `trackRead` makes the Clerk's later writes of the key wait for this transaction.
    const send = (): Promise<T | Compacted> =>
      this.#host.order.trackRead(key, isPrefix, query(this.#revision ?? LATEST_REVISION));

    this.#lateWork.beginRead();
    try {
      const first = this.#unlessCompacted<T>(await send());
      this.#revision ??= revisionOf(first);
      if (revisionOf(first) === this.#revision) return first;

      // This read was sent before another one fixed the revision, and has seen a different one.
      const second = this.#unlessCompacted<T>(await send());
      if (revisionOf(second) === this.#revision) return second;

      // The empty store has revision 0, which in a query means the latest. Only then can the revisions still differ.
      throw this.#conflict("the first read saw the empty store, whose revision cannot be read again");
    } catch (error) {
      // The branch just stops. The attempt does not wait for it, because `finally` counts the read as ended.
      if (this.#isAbandoned()) return neverSettles();
      throw error;
    } finally {
      this.#lateWork.endRead();
    }
  }

  /**
   * Whether a failed read must not reject. The rejection of a late read would be unhandled, and end the process. After
   * a conflict or a timeout that is needless, because the transaction itself deals with the cause.
   */
  #isAbandoned(): boolean {
    return this.#lateWork.hasReturned && (this.#attempt.hasConflict || this.#host.signal?.aborted === true);
  }

  #unlessCompacted<T extends Found>(result: T | Compacted): T {
    if (isCompacted(result)) throw this.#conflict("the revision of this transaction has been compacted");
    return result;
  }

  #conflict(why: string): Error {
    this.#attempt.hasConflict = true;
    return new Error(`${why}, so the transaction runs again`);
  }
}

const neverSettles = (): Promise<never> => new Promise(() => {});

/** The reply for a compacted revision is the only one with a single element. */
const isCompacted = (result: Found | Compacted): result is Compacted => result.length === 1;

const revisionOf = ([revision]: Found): number => revision;

/** Identifies a listed range, so that listing it twice gives one condition. */
function idOfRange(condition: RangeCondition): string {
  const { prefix, from, to } = RangeConditionAt;
  return JSON.stringify([condition[prefix], condition[from], condition[to]]);
}
