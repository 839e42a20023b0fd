// A heuristic of the linearizability checker. If no recorded result explains a store revision, replay.ts has to guess
// which write created it. What later results have revealed ("told") about each key shows which guess to try first.

import { getOrMake, lowerBound } from "../../runtime/index.js";
import type { HistoryList, HistoryRange } from "../history.js";
import type { Operation } from "./operations.js";
import { isIn, keysOf, stepsOf } from "./store-model.js";

/** A put replaces whatever the key held. */
const OVERWRITTEN = Symbol("overwritten");
/** The key is there, with any value. */
const PRESENT = Symbol("present");
type Told = string | null | typeof OVERWRITTEN | typeof PRESENT;

/** The states of one key that the results reveal: `values[i]` is what was learned at `revisions[i]`. */
interface Telling {
  readonly revisions: number[];
  readonly values: Told[];
  /** The latest revisions at which the key's version is known too. */
  readonly versions: number[];
  /** The indexes of the `values` that say more than `PRESENT`. */
  readonly informative: number[];
}

const newTelling = (): Telling => ({ revisions: [], values: [], versions: [], informative: [] });

/** The completed appends to one key: `texts[i]` was appended at `revisions[i]`. */
interface Appends {
  readonly revisions: number[];
  readonly texts: string[];
  /** `offsets[i]` is the total length of the first `i` texts. */
  readonly offsets: number[];
}

/** Indexes what the results of a history reveal about each key, by revision. The replay uses it to rank its guesses. */
export class RevealedValues {
  readonly #byKey = new Map<string, Telling>();
  /** The last revision at which each value of each key was observed. */
  readonly #lastSeen = new Map<string, number>();
  readonly #appendsByKey = new Map<string, Appends>();
  /** The range deletes that found keys, and their revisions. */
  readonly #rangeDeletes: readonly Operation[];
  readonly #rangeDeleteRevisions: readonly number[];

  /** `answered` holds the completed operations in revision order. */
  constructor(answered: readonly Operation[]) {
    const keys = [...new Set(answered.flatMap((operation) => keysOf(operation)))].toSorted();
    this.#rangeDeletes = answered.filter(({ f, output }) => f === "deleterange" && output !== 0);
    this.#rangeDeleteRevisions = this.#rangeDeletes.map(({ revision }) => revision as number);
    for (const operation of answered) {
      const revision = operation.revision as number;
      if (operation.f === "append") this.#addAppend(operation.key, revision, operation.input as string);
      const tellsVersion = operation.f === "read" || operation.f === "putif" || operation.f === "list";
      for (const [key, value] of operation.f === "list" ? toldByList(operation, keys) : toldBy(operation)) {
        const telling = getOrMake(this.#byKey, key, newTelling);
        if (value !== PRESENT) telling.informative.push(telling.values.length);
        telling.revisions.push(revision);
        telling.values.push(value);
        if (tellsVersion) telling.versions.push(revision);
        if (typeof value === "string") this.#lastSeen.set(`${key}\0${value}`, revision);
      }
    }
  }

  #addAppend(key: string, revision: number, text: string): void {
    const appends = getOrMake(this.#appendsByKey, key, (): Appends => ({ revisions: [], texts: [], offsets: [0] }));
    appends.revisions.push(revision);
    appends.texts.push(text);
    appends.offsets.push((appends.offsets.at(-1) as number) + text.length);
  }

  /** Returns the last earlier revision at which the value (with `isVersion`, the version too) was known, or -1. */
  settledBefore(key: string, revision: number, isVersion: boolean): number {
    const { values = [], revisions = [], versions = [] } = this.#byKey.get(key) ?? {};
    if (isVersion) return versions[lowerBound(versions, revision) - 1] ?? -1;
    let at = lowerBound(revisions, revision) - 1;
    while (values[at] === PRESENT) at--;
    return revisions[at] ?? -1;
  }

  /**
   * Scores how badly a change to `after` at `revision` fits later results. The score is below 1 if a result needs
   * the change, and 5 if the next result contradicts it.
   */
  misfit(key: string, revision: number, before: string | null, after: string | null): number {
    const recreatedAt = after === null ? this.#recreatedAt(key, revision) : undefined;
    if (recreatedAt !== undefined) return neededWithin(recreatedAt - revision);

    const { revisions = [], values = [] } = this.#byKey.get(key) ?? {};
    const at = lowerBound(revisions, revision);
    const next = values[at];
    if (next === PRESENT && after === null) return 5;
    if (next === undefined || typeof next === "symbol") {
      const isSeenLater = after !== null && (this.#lastSeen.get(`${key}\0${after}`) ?? -1) >= revision;
      return isSeenLater ? 3 : 2;
    }

    const seenAt = revisions[at] as number;
    if (next === null && after === null && this.#hasRangeDelete(key, revision, seenAt)) return 2;
    if (next === after) return next === before ? 4 : neededWithin(seenAt - revision);
    return next !== before && after !== null && next?.startsWith(after) === true ? 1 : 5;
  }

  /**
   * If the next value that a result shows consists only of the appends since `revision`, the first of them has probably
   * recreated the key, and this returns its revision. Returns undefined for any other value, and if a recorded delete
   * explains why the key was absent.
   */
  #recreatedAt(key: string, revision: number): number | undefined {
    const told = this.#byKey.get(key);
    const appends = this.#appendsByKey.get(key);
    if (told === undefined || appends === undefined) return undefined;

    const first = lowerBound(appends.revisions, revision);
    const appendedAt = appends.revisions[first];
    const next = lowerBound(told.revisions, revision);
    const nextToldAt = told.revisions[next];
    // If a result comes before the append, that result decides whether the key may be removed now.
    if (appendedAt === undefined || nextToldAt === undefined || nextToldAt < appendedAt) return undefined;

    const at = told.informative[lowerBound(told.informative, next)];
    if (at === undefined) return undefined;
    const value = told.values[at];
    if (typeof value !== "string") return undefined;
    const end = lowerBound(appends.revisions, (told.revisions[at] as number) + 1);
    if (!isMadeOf(value, appends, first, end)) return undefined;
    return this.#hasRangeDelete(key, revision, appendedAt) ? undefined : appendedAt;
  }

  /** Whether a range delete covers the key at a revision from `from` to `to`, inclusive. */
  #hasRangeDelete(key: string, from: number, to: number): boolean {
    const end = lowerBound(this.#rangeDeleteRevisions, to + 1);
    for (let at = lowerBound(this.#rangeDeleteRevisions, from); at < end; at++) {
      const { key: prefix, input } = this.#rangeDeletes[at] as Operation;
      if (isIn(key, prefix, input as HistoryRange | undefined)) return true;
    }
    return false;
  }
}

/**
 * Whether `value` is the appends from `first` up to `end`, exclusive. It compares only the total length and the first
 * text: joining the texts for every guess would take quadratic time, and a wrong answer only makes the search slower.
 */
function isMadeOf(value: string, { texts, offsets }: Appends, first: number, end: number): boolean {
  const length = (offsets[end] as number) - (offsets[first] as number);
  return value.length === length && value.startsWith(texts[first] as string);
}

/** Scores a change that is due in `revisionsLeft`. The score is below 1, and lowest for the earliest deadline. */
function neededWithin(revisionsLeft: number): number {
  return revisionsLeft / (revisionsLeft + 1);
}

function toldBy(operation: Operation): (readonly [key: string, Told])[] {
  const { f, key, input, output, outcome } = operation;
  switch (f) {
    case "get":
      return operation.mayBeMissing ? [] : [[key, output as string | null]];
    case "read":
      return [[key, (output as { value: string } | null)?.value ?? null]];
    case "put":
    case "putfor":
      return [[key, OVERWRITTEN]];
    case "putif":
      return (input as { version: number }).version === 0 && (output as { ok: boolean }).ok
        ? [[key, null]]
        : [[key, (output as { version: number }).version === 0 ? null : PRESENT]];
    case "cas":
      return outcome === "ok" ? [[key, (input as readonly [string | null, string | null])[0]]] : [];
    case "delete":
      return typeof output === "boolean" ? [[key, output ? PRESENT : null]] : [];
    case "txn":
      return stepsOf(operation).map(([kind, one, value]) => [one, kind === "r" ? value : OVERWRITTEN]);
    default:
      return [];
  }
}

/** A list also tells which of the known keys are absent. */
function toldByList({ key: prefix, input, output }: Operation, keys: readonly string[]): (readonly [string, Told])[] {
  const { entries, more } = output as HistoryList;
  const listed = new Map<string, Told>(entries.map(([key, value]) => [key, value ?? PRESENT]));
  if (more) return [...listed];
  const told: (readonly [string, Told])[] = [];
  for (let at = lowerBound(keys, prefix); at < keys.length && (keys[at] as string).startsWith(prefix); at++) {
    const key = keys[at] as string;
    if (isIn(key, prefix, input as HistoryRange | undefined)) told.push([key, listed.get(key) ?? null]);
  }
  return told;
}
