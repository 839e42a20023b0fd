// Proves that a page of a scan lacks no key, after the scan's revision has been compacted.
//
// A deleted key leaves no trace, so only a count of the whole rest of the range can reveal it. Counting for each page
// would take quadratic time, and keeping all keys would take linear memory. So one pass counts the keys and leaves a
// checkpoint for each page of them. When the scan reaches a checkpoint, those keys are read again, and the scan's rows
// are compared with them.
//
// So after a compaction, a scan reads the range's remaining keys up to twice more, without values, even with `limit`.

import { KeyValueAt, type Span, type TimedKeyValue } from "../../commands.js";

/** One page of the keys that existed at the scan's revision and have not been deleted since. */
export interface KeyPage {
  readonly keys: readonly string[];
  /** The span behind the page, or null at the end of the range. */
  readonly rest: Span | null;
}

/**
 * Consecutive keys as they were at the scan's revision: the first `count` keys of `span`, which ended with `lastKey`,
 * if that is known. It may describe one page, or the whole rest of the scan.
 */
interface KeyRun {
  readonly span: Span;
  readonly count: number;
  readonly lastKey: string | undefined;
}

export class RemainingKeys {
  readonly #read: (span: Span) => Promise<KeyPage>;
  readonly #error: Error;
  readonly #pages: AsyncGenerator<readonly string[], undefined>;
  /** The next keys that the scan must yield, in reverse order. */
  #expected: string[] = [];

  /** `remainder` describes all keys that the scan has yet to yield. `read` fetches the first page of a span. */
  constructor(remainder: KeyRun, read: (span: Span) => Promise<KeyPage>, error: Error) {
    this.#read = read;
    this.#error = error;
    this.#pages = this.#verifiedPages(remainder);
  }

  /** Takes the scan's next rows, and throws the error if a key before or among them may be missing. */
  async check(rows: readonly TimedKeyValue[]): Promise<void> {
    for (const row of rows) {
      if (this.#expected.length === 0) {
        const { value: keys = [] } = await this.#pages.next();
        this.#expected = keys.toReversed();
      }

      const expectedKey = this.#expected.pop();
      if (row[KeyValueAt.key] !== expectedKey) throw this.#error;
    }
  }

  /** Yields the remaining keys page by page, each page only once it is known to lack no key. */
  async *#verifiedPages(remainder: KeyRun): AsyncGenerator<readonly string[], undefined> {
    // The first pass counts all keys, and keeps only a checkpoint for each page.
    const checkpoints: KeyRun[] = [];
    await this.#visit(remainder, (keys, span) => checkpoints.push({ span, count: keys.length, lastKey: keys.at(-1) }));

    // The second pass reads each page again when the scan needs it.
    for (const checkpoint of checkpoints) {
      const parts: (readonly string[])[] = [];
      await this.#visit(checkpoint, (keys) => parts.push(keys));
      yield parts.flat();
    }
  }

  /** Reads the keys of a run, and throws the error if one of them has been deleted. */
  async #visit(run: KeyRun, onKeys: (keys: readonly string[], span: Span) => void): Promise<void> {
    let span: Span | null = run.span;
    let keys: readonly string[] = [];
    let left = run.count;
    while (left > 0) {
      if (span === null) throw this.#error;
      const page: KeyPage = await this.#read(span);
      keys = page.keys.slice(0, left);
      if (keys.length > 0) onKeys(keys, span);
      left -= keys.length;
      span = page.rest;
    }
    if (run.lastKey !== undefined && keys.at(-1) !== run.lastKey) throw this.#error;
  }
}
