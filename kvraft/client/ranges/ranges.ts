// Reads a range of any size at one revision, page by page, for `list` and `scan`.
//
// The first page fixes the revision, and reports how many keys the range has. If that revision is compacted before the
// last page, the reader continues at the latest revision, and reconstructs the older state from it:
//
//   a key that is still to be read has…   how the reader notices          result
//   not changed                           by its `modified` revision      It is returned.
//   been created since                    by its `created` revision       It is skipped.
//   been modified since                   by its `modified` revision      The read fails with `CompactedError`.
//   been deleted since                    the range has too few keys      The read fails with `CompactedError`.
//
// To notice a deleted key, a list keeps counting to the end of the range, even beyond its limit. A scan cannot wait for
// the end, because it yields each page at once. So it checks each page with `RemainingKeys`.

import { InvalidArgumentError, type CallOptions, type Clock } from "../../../runtime/index.js";
import type { ServiceCallOptions } from "../../../service/internal.js";
import { KeyValueAt, ListFlag, ListResultAt, QueryKind } from "../../commands.js";
import type { ListQuery, ListResult, Span, TimedKeyValue } from "../../commands.js";
import { entryOf, type Entry } from "../../entry.js";
import { CompactedError, RecalledError } from "../../errors.js";
import { checkCount, checkFlag } from "../arguments.js";
import { keyAfter, spanOfBounds } from "./bounds.js";
import type { ListOptions } from "../call-options.js";
import { requestOptionsOf, query, remainingOptionsOf, type StoreClient } from "../calls.js";
import { RemainingKeys, type KeyPage } from "./remaining-keys.js";

/** In a list query, these values mean no limit and the latest revision. */
const NO_LIMIT = 0;
const LATEST_REVISION = 0;

/** A list starts over this often at most, because steady writes to a large range could make it fail forever. */
const MAX_RESTARTS = 3;

/**
 * A read throws a `CompactedError` whenever it must start over: after a compaction, and (as the subclass
 * `RecalledError`) after wrong data. Only after a compaction are the earlier pages still good. This set marks those
 * errors, without adding a field that programs would see.
 */
const realCompactions = new WeakSet<object>();

/** Whether a read has failed only for lack of history, so that another read can continue behind its last key. */
export function isCompaction(error: unknown): error is CompactedError {
  return error instanceof CompactedError && realCompactions.has(error);
}

/** A validated range. A `limit` of 0 means none. */
export interface Range {
  readonly span: Span;
  readonly limit: number;
  readonly keysOnly: boolean;
  /** The bits of `ListFlag`. */
  readonly flags: number;
}

export function listQueryOf({ span, limit, keysOnly, flags }: Range, at: number): ListQuery {
  const [prefix, from, to] = span;
  const plain = [QueryKind.list, prefix, from, to, limit, keysOnly, at] as const;
  return flags === 0 ? plain : [...plain, flags];
}

/** Returns the part of a span that a page with this last key has left. */
export function restOf([prefix, from, to]: Span, flags: number, last: string): Span {
  return (flags & ListFlag.reverse) === 0 ? [prefix, keyAfter(last), to] : [prefix, from, last];
}

/** @throws InvalidArgumentError */
export function rangeOf(prefix: string, options: ListOptions): Range {
  const { keysOnly = false, reverse = false, withTtl = false } = options;
  const limit = options.limit === undefined || options.limit === Infinity ? 0 : options.limit;
  checkCount("limit", limit);
  checkFlag("keysOnly", keysOnly);
  checkFlag("reverse", reverse);
  checkFlag("withTtl", withTtl);
  const span = spanOfBounds(prefix, options, reverse);
  return { span, limit, keysOnly, flags: (reverse ? ListFlag.reverse : 0) | (withTtl ? ListFlag.withTtl : 0) };
}

/** The call that a `PageReader` serves. */
interface Consumer {
  /** The name of the call in error messages. */
  readonly name: string;
  /** Whether the caller sees each page at once, so that the page must be checked before the next is read. */
  readonly isStreaming: boolean;
}

export const LIST: Consumer = { name: "list", isStreaming: false };
export const SCAN: Consumer = { name: "scan", isStreaming: true };

export class PageReader {
  /**
   * The revision that all pages show. If the caller has asked for none, it is `LATEST_REVISION` until the first page.
   */
  revision: number;
  readonly #client: StoreClient;
  readonly #consumer: Consumer;
  readonly #range: Range;
  /** The revision that the caller has asked for with `at`, or undefined for the latest one. */
  readonly #requestedRevision: number | undefined;
  /** The part of the range that has not been read. */
  #rest: Span;
  #isAtEnd = false;
  /** The number of keys that the caller wants, or Infinity. */
  readonly #limit: number;
  /** The number of keys that have been found so far. After a compaction it may exceed the limit. */
  #keysFound = 0;
  /** The most recent reply. */
  #lastReply: ListResult | undefined;
  /** The number of keys in the range, if it is known. */
  #total: number | undefined;
  /** The last key that the read must return, if `countAhead` has found that the limit ends it before the range does. */
  #keyAtLimit: string | undefined;
  /** Set once the revision has been compacted, and thrown if a key turns out to have changed. */
  #compactedError: CompactedError | undefined;
  /** Checks the pages of a scan for deleted keys, once the revision has been compacted. */
  #deletionCheck: RemainingKeys | undefined;

  constructor(client: StoreClient, consumer: Consumer, range: Range, at: number | undefined) {
    this.#client = client;
    this.#consumer = consumer;
    this.#range = range;
    this.#rest = range.span;
    this.#limit = range.limit || Infinity;
    this.#requestedRevision = at;
    this.revision = at === undefined ? LATEST_REVISION : at;
    checkCount("at", this.revision);
  }

  /** Whether the range has keys beyond those that were returned. */
  get more(): boolean {
    return !this.#isAtEnd || this.#keysFound > this.#limit;
  }

  /** The number of keys in the whole range, once a page has revealed it. */
  get total(): number | undefined {
    return this.#isAtEnd ? this.#keysFound : this.#total;
  }

  get isDone(): boolean {
    return this.#isAtEnd || (this.#keysFound >= this.#limit && !this.#mustCountToEnd);
  }

  get #mustCountToEnd(): boolean {
    return this.#compactedError !== undefined && !this.#consumer.isStreaming;
  }

  /** Reads the next page. It may be empty although more follow. */
  async next(call: ServiceCallOptions): Promise<readonly TimedKeyValue[]> {
    const span = this.#rest;
    // At the read's revision, `span` had this many keys.
    const expectedCount = (this.#total ?? 0) - this.#keysFound;
    const rows = await this.#readPage(call);

    // Only a scan whose revision has been compacted must check the page for deleted keys. At the end of the range, the
    // total has already shown that none is missing.
    if (this.#compactedError === undefined || !this.#consumer.isStreaming) return rows;
    if (this.#isAtEnd || rows.length === 0) return rows;

    // A shortcut: if the server says that `span` has fewer keys now, one was deleted. It says 0 if it has not counted.
    const presentCount = this.#lastReply?.[ListResultAt.total] ?? 0;
    if (presentCount > 0 && presentCount < expectedCount) throw this.#compactedError;

    const read = (part: Span): Promise<KeyPage> => this.#readKeys(part, call);
    this.#deletionCheck ??= new RemainingKeys(
      { span, count: expectedCount, lastKey: this.#keyAtLimit },
      read,
      this.#compactedError,
    );
    await this.#deletionCheck.check(rows);
    return rows;
  }

  /** Reads a page of keys at the latest revision, and returns those that already existed at the read's revision. */
  async #readKeys(span: Span, call: ServiceCallOptions): Promise<KeyPage> {
    const range = { span, limit: NO_LIMIT, keysOnly: true, flags: this.#range.flags & ListFlag.reverse };
    const latest = new PageReader(this.#client, this.#consumer, range, undefined);
    const rows = await latest.#readPage(call);
    const keys = rows.filter((row) => row[KeyValueAt.created] <= this.revision).map(([key]) => key);
    return { keys, rest: latest.isDone ? null : latest.#rest };
  }

  async #readPage(call: ServiceCallOptions): Promise<readonly TimedKeyValue[]> {
    const at = this.#compactedError === undefined ? this.revision : LATEST_REVISION;
    const wanted = Math.max(0, this.#limit - this.#keysFound);
    const result = await query(this.#client, listQueryOf(this.#rangeOfNextPage(wanted), at), call);

    // A result of one element means that the revision is compacted. That element is the oldest available revision.
    if (result.length === 1) {
      this.#onCompacted(at, result[0]);
      return [];
    }

    this.#checkReply(result);
    this.#lastReply = result;
    return this.#takeRows(result, wanted);
  }

  /**
   * `wanted` is the number of keys that the caller still lacks. If it is 0, the page is read only to count its keys.
   */
  #rangeOfNextPage(wanted: number): Range {
    // After a compaction, the server's limit would count the keys that were created since, too.
    const limit = wanted === Infinity || this.#compactedError !== undefined ? NO_LIMIT : wanted;
    const keysOnly = this.#range.keysOnly || wanted === 0;
    return { span: this.#rest, limit, keysOnly, flags: this.#range.flags };
  }

  /** Makes the next requests read the latest revision. Throws if a deleted key could then go unnoticed. */
  #onCompacted(revision: number, oldestRevision: number): void {
    this.#compactedError = new CompactedError(this.#consumer.name, revision, oldestRevision);
    realCompactions.add(this.#compactedError);
    if (this.#total === undefined) throw this.#compactedError;
  }

  /** Throws if a page cannot continue the earlier ones, or the store has not reached the read's revision. */
  #checkReply(result: ListResult): void {
    const [revision] = result;
    this.#checkRecall(result);
    if (revision < this.revision) {
      throw new InvalidArgumentError(
        `${this.#consumer.name} cannot read at ${this.revision}: the store is at revision ${revision}`,
      );
    }
  }

  /** Moves on behind a page, and returns its rows as they were at the read's revision. */
  #takeRows([revision, page, more, total]: ListResult, wanted: number): readonly TimedKeyValue[] {
    // A store has no keys at revision 0. A query cannot ask for that revision, so the rows of this reply do not apply.
    const wantsEmptyStore = this.#requestedRevision === 0;
    this.#isAtEnd = !more || wantsEmptyStore;
    if (wantsEmptyStore) return [];

    // The first page fixes the revision. Its `total` is 0 or missing if the server has not counted the range.
    const isFirstPage = this.#keysFound === 0;
    if (isFirstPage) {
      this.revision = revision;
      this.#total = total || undefined;
    }
    if (more) {
      const [last] = page.at(-1) as TimedKeyValue;
      this.#rest = restOf(this.#rest, this.#range.flags, last);
    }

    if (this.#compactedError !== undefined) return this.#unchangedRows(page, wanted, this.#compactedError);
    this.#keysFound += page.length;
    return page;
  }

  /**
   * Counts the keys that are still to come, up to the limit, so that the read can outlast a compaction. Call it after
   * the first page. It is needed only for a read at an earlier revision, because the server gives no count for such a
   * read.
   */
  async countAhead(call: ServiceCallOptions): Promise<void> {
    if (this.#requestedRevision === undefined || this.#total !== undefined || this.isDone) return;
    const { limit, flags } = this.#range;
    const range = {
      span: this.#rest,
      limit: limit === NO_LIMIT ? NO_LIMIT : limit - this.#keysFound,
      keysOnly: true,
      flags: flags & ListFlag.reverse,
    };
    const ahead = new PageReader(this.#client, this.#consumer, range, this.#requestedRevision);
    let page: readonly TimedKeyValue[] = [];
    while (!ahead.isDone) page = await ahead.next(call);
    this.#total = this.#keysFound + ahead.#keysFound;
    if (ahead.more) this.#keyAtLimit = page.at(-1)?.[KeyValueAt.key];
  }

  /**
   * Throws if the earlier pages may be wrong. A replica that finds its state to have diverged from that of the others
   * issues a *recall*, which puts all that it has served up to some revision in doubt. Each page names the last recall.
   */
  #checkRecall(page: ListResult): void {
    if (this.#lastReply === undefined) return;

    // A later recall has a higher index, and 0 means that there has been none.
    const [previousIndex = 0] = this.#lastReply[ListResultAt.recall] ?? [];
    const [index = 0, lastDoubtedRevision = 0] = page[ListResultAt.recall] ?? [];
    if (index > previousIndex && this.revision <= lastDoubtedRevision) {
      throw new RecalledError(this.#consumer.name, lastDoubtedRevision + 1);
    }
  }

  /**
   * Takes a page that was read at the latest revision, and returns up to `wanted` of its rows as they were at
   * `this.revision`. Throws `error` if that is impossible, because a key has been modified or deleted since.
   */
  #unchangedRows(page: readonly TimedKeyValue[], wanted: number, error: CompactedError): readonly TimedKeyValue[] {
    const found = page.filter((row) => row[KeyValueAt.created] <= this.revision);
    const rows = found.slice(0, wanted);
    this.#keysFound += found.length;
    if (rows.some((row) => row[KeyValueAt.modified] > this.revision)) throw error;

    // A deleted key leaves no row, so it shows only where the read ends: at its limit, or at the end of the range.
    if (this.#keyAtLimit !== undefined && rows.length === wanted) {
      // If a key had been deleted, a later key would have moved up to the limit.
      if (rows.at(-1)?.[KeyValueAt.key] !== this.#keyAtLimit) throw error;
    } else if (this.#isAtEnd && this.#keysFound !== this.#total) {
      // The range has ended with fewer keys than it had at the read's revision.
      throw error;
    }
    return rows;
  }
}

/** Implements `Clerk.list`. `timeoutMs` limits all pages together. */
export function list(
  client: StoreClient,
  clock: Clock,
  prefix: string,
  options: ListOptions,
): Promise<{ entries: Entry[]; revision: number; more: boolean }> {
  const beganAt = clock.now();
  return client.track(async () => {
    // The first request gets the caller's own limits, and each later one what is left of the timeout.
    let limits: CallOptions = options;
    const updateLimits = (): void => {
      limits = remainingOptionsOf(clock, beganAt, options);
    };

    for (let restarts = 0; ; restarts++) {
      const reader = new PageReader(client, LIST, rangeOf(prefix, options), options.at);
      const entries: Entry[] = [];
      try {
        while (!reader.isDone) {
          const call = { ...requestOptionsOf("list", limits), isTracked: true };
          const rows = await reader.next(call).finally(updateLimits);
          for (const row of rows) entries.push(entryOf(row));
        }
      } catch (error) {
        if (error instanceof CompactedError && options.at === undefined && restarts < MAX_RESTARTS) continue;
        throw error;
      }
      options.onRevision?.(reader.revision);
      return { entries, revision: reader.revision, more: reader.more };
    }
  });
}
