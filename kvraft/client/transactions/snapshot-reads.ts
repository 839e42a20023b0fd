// The reads of one attempt of a transaction. They all see one revision of the store, so the function never sees half of
// another transaction. The first read to return fixes that revision, and later reads ask for it.
//
// Each read leaves a *condition* under which its result still holds. The commit sends these, and the store checks them.
// If a read cannot see the revision at all, that is a *conflict*, and the function must run again.

import { KeyMap } from "../../../runtime/index.js";
import { Field, isCompacted, KeyValueAt, RangeConditionAt } from "../../commands.js";
import type { Compacted, Condition, EntryResult, ListResult, RangeCondition, TimedKeyValue } from "../../commands.js";
import type { Range } from "../ranges/ranges.js";
import { RangePager } from "./range-pager.js";

type Found = EntryResult | ListResult;

/** The part of requests.ts that reads. */
interface Reader {
  readKey(key: string, revision: number): Promise<EntryResult | Compacted>;
  readPage(range: Range, revision: number): Promise<ListResult | Compacted>;
}

/** In a query, this stands for the store's latest revision. */
const LATEST_REVISION = 0;

export class SnapshotReads {
  /** For each key that was read, the condition under which it is unchanged. */
  readonly keyConditions = new KeyMap<Condition>();
  readonly #rangeConditions = new KeyMap<RangeCondition>();
  /** Whether a read could not see the revision. It stays true even if the function catches the error. */
  hasConflict = false;
  #revision: number | undefined;
  readonly #reader: Reader;

  constructor(reader: Reader) {
    this.#reader = reader;
  }

  /** Undefined until the first read returns. */
  get revision(): number | undefined {
    return this.#revision;
  }

  rangeConditions(): RangeCondition[] {
    return [...this.#rangeConditions.values()];
  }

  readKey(key: string): Promise<EntryResult> {
    return this.#read(
      (revision) => this.#reader.readKey(key, revision),
      ([_revision, row]) => this.keyConditions.set(key, unchanged(key, row)),
    );
  }

  /**
   * Reads pages of a range until it has `range.limit` stored keys that are not hidden by a buffered delete, or the
   * range ends. The commit depends only on the part that was read.
   */
  async readRange(range: Range, isHidden: (key: string) => boolean): Promise<TimedKeyValue[]> {
    const pager = new RangePager(range, isHidden);
    while (pager.needsPage) {
      const pageRange = pager.nextPageRange();
      await this.#read(
        (revision) => this.#reader.readPage(pageRange, revision),
        (page) => pager.add(page),
      );
    }

    const condition = pager.conditionAt(this.#revision as number);
    this.#rangeConditions.set(idOfRange(condition), condition);
    return pager.rows;
  }

  /** Reads at the attempt's revision, and passes the result to `record`. */
  async #read<T extends Found>(
    query: (revision: number) => Promise<T | Compacted>,
    record: (found: T) => void,
  ): Promise<T> {
    let found = this.#unlessCompacted<T>(await query(this.#revision ?? LATEST_REVISION));
    this.#revision ??= revisionOf(found);

    // This read may have been sent before another one fixed the revision, and have seen a different one.
    if (revisionOf(found) !== this.#revision) found = this.#unlessCompacted<T>(await query(this.#revision));
    // The empty store has revision 0, which in a query means the latest. Only then can the revisions still differ.
    if (revisionOf(found) !== this.#revision) {
      throw this.#conflict("the first read saw the empty store, whose revision cannot be read again");
    }

    record(found);
    return found;
  }

  #unlessCompacted<T extends Found>(result: T | Compacted): T {
    if (isCompacted(result)) throw this.#conflict("the revision of this transaction has been compacted");
    return result;
  }

  #conflict(why: string): Error {
    this.hasConflict = true;
    return new Error(`${why}, so the transaction runs again`);
  }
}

/**
 * Returns the condition that a key is unchanged since it was read. That compares `modified`, which is 0 for an absent
 * key, so such a key must still be absent at the commit.
 */
function unchanged(key: string, row: TimedKeyValue | null): Condition {
  return [key, Field.modified, "=", row?.[KeyValueAt.modified] ?? 0];
}

const revisionOf = ([revision]: Found): number => revision;

/** Identifies a listed range, so that listing it twice gives one condition. */
function idOfRange(condition: RangeCondition): string {
  const { prefix, from, to } = RangeConditionAt;
  return JSON.stringify([condition[prefix], condition[from], condition[to]]);
}
