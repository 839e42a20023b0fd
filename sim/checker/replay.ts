// The second half of the linearizability check for a history of calls whose results include store revisions.
// revisions.ts has checked that the revisions respect real time, and this file checks the results against a model.

import { getOrMake } from "../../runtime/index.js";
import type { HistoryValue } from "../history.js";
import type { Operation } from "./operations.js";
import { differenceOf, StoreModel, stepsOf, type Difference, type Held } from "./store-model.js";
import { RevealedValues } from "./told.js";
import type { Verdict } from "./search.js";

/** An operation with the constraint that real time puts on its revision: it cannot be below `floor`. */
export interface Floored {
  readonly operation: Operation;
  /**
   * The highest revision that any client had seen before the call, and the operation that saw it. 0 is the empty store.
   */
  readonly floor: number;
  readonly witness: Operation | undefined;
}

/** A contradiction between the history and the model. */
export interface Unexplained {
  readonly reason: "wrong answer" | "revision made by nobody";
  readonly revision: number;
  /** The number of earlier revisions whose cause had to be guessed. */
  readonly guesses: number;
  readonly operation?: Operation;
  /** The model's result, and what the model holds under the key concerned. */
  readonly answer?: HistoryValue;
  readonly held?: Held | undefined;
  readonly difference?: Difference;
}

/** A possible cause of a revision that no operation has certainly created. */
type Maker =
  /**
   * An "unanswered" operation has an unknown outcome. An "answered" one reports this revision, but not whether it
   * created the revision or only read it (see `Slot.maybe`).
   */
  | { readonly kind: "unanswered" | "answered"; readonly floored: Floored }
  /** A key's TTL expired. */
  | { readonly kind: "expired"; readonly key: string }
  /** A client whose operations are not in the history wrote the revision. */
  | { readonly kind: "other" };

/** A point of backtracking: a revision whose cause is guessed. */
interface Choice {
  readonly revision: number;
  /** The model's count of changes before this revision. Passing it to `undo` takes the guess back. */
  readonly changes: number;
  /** The remaining candidates. The last one is tried next. */
  readonly makers: Maker[];
  /** The current guess. */
  made: Maker | undefined;
}

/** The completed operations that report one revision. */
interface Slot {
  writer?: Floored;
  /** Operations that may or may not have created the revision: deletes that do not report whether they found a key. */
  readonly maybe: Floored[];
  readonly readers: Floored[];
}

// A guess's "misfit" says how badly it fits later results, and guesses with a lower misfit are tried first. It ranges
// from 0, if a result needs the change at once, to 5, if one contradicts it (told.ts). No result shows what a client
// outside the history did, so that guess gets one of two fixed ranks.
const BEFORE_ALL_GUESSES = -1;
/** This comes after the guesses that no later result speaks against. */
const AFTER_PLAUSIBLE_GUESSES = 2.5;

/**
 * Replays a history in revision order on a model of the store, and compares the results.
 *
 * A revision that no result claims was created by an operation with an unknown outcome, or by a key's expiry. Only
 * these revisions need a search: the replay backtracks over their possible causes, starting with those that fit later
 * results.
 */
export class Replay {
  /** The number of revisions replayed so far. */
  nodes = 0;
  /** The contradiction at the highest revision reached. */
  unexplained: Unexplained | undefined;
  readonly #model: StoreModel;
  readonly #slots = new Map<number, Slot>();
  readonly #unanswered: readonly Floored[];
  /** The unanswered operations that are the current guess for some revision. */
  readonly #used = new Set<Floored>();
  readonly #keysWithTtl: readonly string[];
  /** The declarations that clients outside the history write under some prefix. */
  readonly #others: readonly Floored[];
  /** What the results reveal about each key at each revision. It serves to rank the guesses. */
  readonly #laterResults: RevealedValues;
  readonly #choices: Choice[] = [];
  /** The memo of dead-end configurations. */
  readonly #failed = new Set<string>();
  /** The misfit of the guess that a client outside the history made a revision. */
  readonly #othersMisfit: number;
  #lastRevision = 0;

  /**
   * With `triesOthersFirst`, the first guess for each revision is a client outside the history, so pending operations
   * come late.
   */
  constructor(operations: readonly Floored[], triesOthersFirst = false) {
    this.#othersMisfit = triesOthersFirst ? BEFORE_ALL_GUESSES : AFTER_PLAUSIBLE_GUESSES;

    const answered = operations.filter(({ operation }) => operation.revision !== undefined);
    answered.sort((a, b) => (a.operation.revision as number) - (b.operation.revision as number));
    for (const floored of answered) this.#addToSlot(floored, floored.operation.revision as number);
    this.#laterResults = new RevealedValues(answered.map(({ operation }) => operation));

    const open = operations.filter(({ operation: { outcome } }) => outcome === "info" || outcome === "missing");
    this.#unanswered = open.filter(({ operation: { f } }) => !["get", "read", "list", "others"].includes(f));
    this.#others = open.filter(({ operation: { f } }) => f === "others");
    this.#model = new StoreModel(this.#others.length > 0);
    const puts = operations.filter(({ operation: { f, outcome } }) => f === "putfor" && outcome !== "fail");
    this.#keysWithTtl = [...new Set(puts.map(({ operation: { key } }) => key))];
  }

  #addToSlot(floored: Floored, revision: number): void {
    const slot = getOrMake(this.#slots, revision, () => ({ maybe: [], readers: [] }));
    const role = roleOf(floored.operation);
    if (role === "writer") {
      slot.writer = floored;
    } else {
      (role === "maybe" ? slot.maybe : slot.readers).push(floored);
    }
    this.#lastRevision = revision;
  }

  /** Runs the replay, and gives up after `maxNodes` revisions have been retried. */
  run(maxNodes: number, isExpired?: () => boolean): Verdict {
    // `revision` is the one that the model has reached, and `wrong` is the contradiction found there, if any.
    let revision = 0;
    let wrong = this.#checkReaders(revision);
    while (wrong !== undefined || revision < this.#lastRevision) {
      if (wrong === undefined) {
        revision++;
        wrong = this.#createRevision(revision);
        wrong ??= this.#checkReaders(revision);
      }
      this.nodes++;
      if (wrong === undefined) continue;

      // Note the contradiction, and stop if backtracking cannot help or the budget is used up.
      if (wrong.revision >= (this.unexplained?.revision ?? 0)) this.unexplained = wrong;
      if (this.#isFinal(wrong)) return "not-linearizable";
      if (this.nodes > this.#lastRevision + maxNodes || isExpired?.()) return "unknown";

      // Go back to the latest guess, and continue from there with another cause.
      const retriedRevision = this.#tryNext();
      if (retriedRevision === undefined) return "not-linearizable";
      revision = retriedRevision;
      wrong = this.#checkReaders(revision);
    }
    return "linearizable";
  }

  /** Applies a revision's write to the model, and guesses it if no result claims it. Returns any contradiction. */
  #createRevision(revision: number): Unexplained | undefined {
    const writer = this.#slots.get(revision)?.writer;
    if (writer !== undefined) return this.#performAndCompare(writer.operation, revision);

    const makers = this.#makersOf(revision);
    if (makers.length === 0 || (this.#failed.size > 0 && this.#failed.has(this.#memoKey(revision)))) {
      return { reason: "revision made by nobody", revision, guesses: this.#choices.length };
    }

    // The new choice is the latest one, so `#tryNext` has nothing to undo, and applies its first candidate.
    this.#choices.push({ revision, changes: this.#model.changes, makers, made: undefined });
    this.#tryNext();
    return undefined;
  }

  /**
   * Backtracks to the latest guessed revision and tries its next cause. Returns that revision, or undefined if none is
   * left.
   */
  #tryNext(): number | undefined {
    for (let choice = this.#choices.at(-1); choice !== undefined; choice = this.#choices.at(-1)) {
      const { revision, changes, makers, made } = choice;
      this.#model.undo(changes);
      if (made?.kind === "unanswered") this.#used.delete(made.floored);
      const next = makers.pop();
      if (next !== undefined) {
        choice.made = next;
        if (next.kind === "unanswered") this.#used.add(next.floored);
        this.#carryOut(next, revision);
        return revision;
      }
      this.#choices.pop();
      this.#failed.add(this.#memoKey(revision));
    }
    return undefined;
  }

  #carryOut(maker: Maker, revision: number): HistoryValue {
    if (maker.kind === "expired") return this.#model.remove(maker.key);
    return maker.kind === "other" ? null : this.#model.perform(maker.floored.operation, revision);
  }

  /** Returns all possible causes of a revision in the current state, the most promising last. */
  #makersOf(revision: number): Maker[] {
    const { maybe = [] } = this.#slots.get(revision) ?? {};
    const possible: Maker[] = [
      ...maybe.map((floored) => ({ kind: "answered", floored }) as const),
      ...this.#unanswered
        .filter((floored) => !this.#used.has(floored))
        .map((floored) => ({ kind: "unanswered", floored }) as const),
      ...this.#keysWithTtl
        .filter((key) => this.#model.get(key)?.expires)
        .map((key) => ({ kind: "expired", key }) as const),
    ];

    const ranked: { maker: Maker; misfit: number }[] = [];
    for (const maker of possible) {
      // An operation cannot have made a revision that was known before its call. Only operations have `floored`.
      if (maker.kind !== "expired" && maker.kind !== "other" && maker.floored.floor >= revision) continue;
      const misfit = this.#misfitOf(maker, revision);
      if (misfit !== undefined) ranked.push({ maker, misfit });
    }
    if (this.#others.some(({ floor }) => floor < revision)) {
      ranked.push({ maker: { kind: "other" }, misfit: this.#othersMisfit });
    }

    // The lowest misfit comes last. Among equals, the latest call comes last: an operation that has long been pending
    // probably took effect long ago, or never will.
    ranked.sort((a, b) => b.misfit - a.misfit || floorOf(a.maker) - floorOf(b.maker));
    return ranked.map(({ maker }) => maker);
  }

  /**
   * Scores how badly a cause fits later results. Returns undefined if it would change nothing, or give another result.
   */
  #misfitOf(maker: Maker, revision: number): number | undefined {
    const { changes } = this.#model;
    const answer = this.#carryOut(maker, revision);
    const changed = this.#model.changedSince(changes);
    const after = changed.map(([key]) => this.#model.get(key)?.value ?? null);
    this.#model.undo(changes);
    if (changed.length === 0) return undefined;
    if (maker.kind === "answered" && differenceOf(maker.floored.operation, answer) !== undefined) return undefined;
    return Math.max(
      ...changed.map(([key, before], i) => this.#laterResults.misfit(key, revision, before, after[i] as string | null)),
    );
  }

  /** Checks the results of all operations that only read at this revision. */
  #checkReaders(revision: number): Unexplained | undefined {
    const slot = this.#slots.get(revision);
    if (slot === undefined) return undefined;

    // Of the operations that may have created this revision, all but the guessed one must have changed nothing.
    const last = this.#choices.at(-1);
    const maker = last?.revision === revision && last.made?.kind === "answered" ? last.made.floored : undefined;
    for (const floored of slot.maybe) {
      if (floored === maker) continue;
      const { changes } = this.#model;
      const wrong = this.#performAndCompare(floored.operation, revision);
      if (wrong !== undefined) return wrong;
      if (this.#model.changes > changes) {
        this.#model.undo(changes);
        // The result is right, but the operation would have created a second revision. No single key is to blame.
        return this.#wrongAnswer(floored.operation, revision, /* answer: */ null, /* difference: */ { key: undefined });
      }
    }

    for (const { operation } of slot.readers) {
      const wrong = this.#performAndCompare(operation, revision);
      if (wrong !== undefined) return wrong;
    }
    return undefined;
  }

  /** Performs an operation on the model. Returns the contradiction if the recorded result differs from the model's. */
  #performAndCompare(operation: Operation, revision: number): Unexplained | undefined {
    const { changes } = this.#model;
    const answer = this.#model.perform(operation, revision);
    const difference = differenceOf(operation, answer);
    if (difference === undefined) return undefined;

    // Undo the operation, so that the report shows what the key held before it.
    this.#model.undo(changes);
    return this.#wrongAnswer(operation, revision, answer, difference);
  }

  #wrongAnswer(operation: Operation, revision: number, answer: HistoryValue, difference: Difference): Unexplained {
    const held = difference.key === undefined ? undefined : this.#model.get(difference.key);
    return { reason: "wrong answer", revision, guesses: this.#choices.length, operation, answer, held, difference };
  }

  /**
   * Whether backtracking is pointless, because no revision was guessed since the key's state was last known for
   * certain.
   */
  #isFinal({ revision, difference, held }: Unexplained): boolean {
    const last = this.#choices.at(-1);
    if (last === undefined) return true;
    if (difference?.key === undefined) return false;

    const isVersion = difference.isVersion === true;
    const settled = this.#laterResults.settledBefore(difference.key, revision, isVersion);
    // A result revealed the key's state at revision `settled`, so only a later guess can alter the mismatch.
    if (last.revision > settled) return false;
    if (!isVersion) return true;

    // The exception is the version of a key that was created later, because it depends on all earlier deletes.
    return held !== undefined && held.created <= settled;
  }

  /** Returns the memo key: which pending operations are used, and the contents of the keys that they can change. */
  #memoKey(revision: number): string {
    const used = this.#unanswered.flatMap((floored, i) => (this.#used.has(floored) ? [i] : []));
    return JSON.stringify([revision, used, this.#model.digest()]);
  }
}

/** A later call has a higher floor. A cause that is no call has been possible from the start. */
const floorOf = (maker: Maker): number => ("floored" in maker ? maker.floored.floor : 0);

/** Classifies a completed operation by whether it created its revision or only read it. */
export function roleOf(operation: Operation): "writer" | "maybe" | "reader" {
  const { f, input, output, outcome } = operation;
  switch (f) {
    case "append":
    case "putfor":
      return "writer";
    case "put":
      return input === null ? "maybe" : "writer";
    case "cas": {
      if (outcome === "fail") return "reader";
      const [, newValue] = input as readonly unknown[];
      return newValue === null ? "maybe" : "writer";
    }
    case "delete":
      if (typeof output !== "boolean") return "maybe";
      return output ? "writer" : "reader";
    case "putif":
      return (output as { ok: boolean }).ok ? "writer" : "reader";
    case "deleterange":
      return output === 0 ? "reader" : "writer";
    case "txn": {
      const writes = stepsOf(operation).filter(([kind]) => kind === "w");
      if (writes.length === 0) return "reader";
      const onlyDeletes = writes.every(([, , value]) => value === null);
      return onlyDeletes ? "maybe" : "writer";
    }
    default:
      return "reader";
  }
}
