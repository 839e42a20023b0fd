import type { HistoryValue } from "../history.js";
import type { Operation } from "./operations.js";
import { differenceOf, StoreModel, stepsOf, type Difference, type Held } from "./store-model.js";
import { ToldValues } from "./told.js";
import type { Verdict } from "./search.js";

/** An operation with what real time says about it. */
export interface Timed {
  readonly operation: Operation;
  /** The highest revision that was known before it was called, and the operation that knew it. 0 is the empty store. */
  readonly floor: number;
  readonly witness: Operation | undefined;
}

export interface Unexplained {
  readonly reason: "wrong answer" | "revision made by nobody";
  readonly revision: number;
  /** How many revisions before it were made without an answer. */
  readonly guesses: number;
  readonly operation?: Operation;
  /** How the store answers, and what it holds under the key in question. */
  readonly answer?: HistoryValue;
  readonly held?: Held | undefined;
  readonly difference?: Difference;
}

/** What may have made a revision that no answer claims. */
type Maker =
  | { readonly kind: "unanswered" | "answered"; readonly timed: Timed }
  /** The time of a key was over. */
  | { readonly kind: "expired"; readonly key: string }
  /** Somebody whose operations are not in the history. */
  | { readonly kind: "other" };

interface Choice {
  readonly revision: number;
  readonly changes: number;
  /** The next one to try last. */
  readonly makers: Maker[];
  made: Maker | undefined;
}

/** What the answers say of one revision. */
interface Slot {
  writer?: Timed;
  /** Whether it made the revision depends on what was there: a delete that does not say whether it found something. */
  readonly maybe: Timed[];
  readonly readers: Timed[];
}

/**
 * Carries out a history in the order of its revisions on a model of the store, and compares the answers. Revisions that no answer
 * claims were made by operations without an answer, or by keys whose time was over. Only there several things are possible. They
 * are tried one after the other: first those that fit what is told later.
 */
export class Replay {
  /** Revisions carried out. */
  nodes = 0;
  /** The contradiction that came last, in the order of revisions. */
  unexplained: Unexplained | undefined;
  readonly #model: StoreModel;
  readonly #slots = new Map<number, Slot>();
  readonly #unanswered: readonly Timed[];
  readonly #used = new Set<Timed>();
  /** Keys that had a time to live, ever. */
  readonly #mortal: readonly string[];
  readonly #others: readonly Timed[];
  readonly #told: ToldValues;
  readonly #choices: Choice[] = [];
  /** Situations that led nowhere. */
  readonly #failed = new Set<string>();
  #last = 0;

  constructor(operations: readonly Timed[]) {
    const answered = operations.filter(({ operation }) => operation.revision !== undefined);
    answered.sort((a, b) => (a.operation.revision as number) - (b.operation.revision as number));
    for (const timed of answered) this.#admit(timed, timed.operation.revision as number);
    this.#told = new ToldValues(answered.map(({ operation }) => operation));
    const open = operations.filter(({ operation: { outcome } }) => outcome === "info" || outcome === "missing");
    this.#unanswered = open.filter(({ operation: { f } }) => !["get", "read", "list", "others"].includes(f));
    this.#others = open.filter(({ operation: { f } }) => f === "others");
    this.#model = new StoreModel(this.#others.length > 0);
    const puts = operations.filter(({ operation: { f, outcome } }) => f === "putfor" && outcome !== "fail");
    this.#mortal = [...new Set(puts.map(({ operation: { key } }) => key))];
  }

  #admit(timed: Timed, revision: number): void {
    let slot = this.#slots.get(revision);
    if (slot === undefined) this.#slots.set(revision, (slot = { maybe: [], readers: [] }));
    const role = roleOf(timed.operation);
    if (role === "writer") slot.writer = timed;
    else (role === "maybe" ? slot.maybe : slot.readers).push(timed);
    this.#last = revision;
  }

  /** Gives up after `maxNodes` revisions that were tried again. */
  run(maxNodes: number, isExpired?: () => boolean): Verdict {
    let wrong = this.#read(0);
    for (let revision = 0; wrong !== undefined || revision < this.#last;) {
      if (wrong === undefined) wrong = this.#make(++revision) ?? this.#read(revision);
      this.nodes++;
      if (wrong === undefined) continue;
      if (wrong.revision >= (this.unexplained?.revision ?? 0)) this.unexplained = wrong;
      if (this.#isFinal(wrong)) return "not-linearizable";
      if (this.nodes > this.#last + maxNodes || isExpired?.()) return "unknown";
      const again = this.#tryNext();
      if (again === undefined) return "not-linearizable";
      revision = again;
      wrong = this.#read(revision);
    }
    return "linearizable";
  }

  #make(revision: number): Unexplained | undefined {
    const writer = this.#slots.get(revision)?.writer;
    if (writer !== undefined) return this.#answer(writer.operation, revision);
    const makers = this.#makersOf(revision);
    if (makers.length === 0 || (this.#failed.size > 0 && this.#failed.has(this.#situation(revision)))) {
      return { reason: "revision made by nobody", revision, guesses: this.#choices.length };
    }
    this.#choices.push({ revision, changes: this.#model.changes, makers, made: undefined });
    this.#tryNext();
    return undefined;
  }

  /** Has the latest open revision made in the next way; returns that revision, or undefined where all were tried. */
  #tryNext(): number | undefined {
    for (let choice = this.#choices.at(-1); choice !== undefined; choice = this.#choices.at(-1)) {
      const { revision, changes, makers, made } = choice;
      this.#model.undo(changes);
      if (made?.kind === "unanswered") this.#used.delete(made.timed);
      const next = makers.pop();
      if (next !== undefined) {
        choice.made = next;
        if (next.kind === "unanswered") this.#used.add(next.timed);
        this.#carryOut(next, revision);
        return revision;
      }
      this.#choices.pop();
      this.#failed.add(this.#situation(revision));
    }
    return undefined;
  }

  #carryOut(maker: Maker, revision: number): HistoryValue {
    if (maker.kind === "expired") return this.#model.remove(maker.key);
    return maker.kind === "other" ? null : this.#model.perform(maker.timed.operation, revision);
  }

  /** All that may have made a revision now, the most promising last. */
  #makersOf(revision: number): Maker[] {
    const { maybe = [] } = this.#slots.get(revision) ?? {};
    const possible: Maker[] = [
      ...maybe.map((timed) => ({ kind: "answered", timed }) as const),
      ...this.#unanswered
        .filter((timed) => !this.#used.has(timed))
        .map((timed) => ({ kind: "unanswered", timed }) as const),
      ...this.#mortal.filter((key) => this.#model.get(key)?.expires).map((key) => ({ kind: "expired", key }) as const),
    ];
    const ranked: { maker: Maker; misfit: number }[] = [];
    for (const maker of possible) {
      if (maker.kind !== "expired" && maker.kind !== "other" && maker.timed.floor >= revision) continue;
      const misfit = this.#misfitOf(maker, revision);
      if (misfit !== undefined) ranked.push({ maker, misfit });
    }
    if (this.#others.some(({ floor }) => floor < revision)) ranked.push({ maker: { kind: "other" }, misfit: 2.5 });
    // Of equals the one called last: what is without an answer for long has most likely happened long ago, or never will.
    return ranked.sort((a, b) => b.misfit - a.misfit || ageOf(b.maker) - ageOf(a.maker)).map(({ maker }) => maker);
  }

  /** Undefined: it would change nothing, or have another answer. */
  #misfitOf(maker: Maker, revision: number): number | undefined {
    const { changes } = this.#model;
    const answer = this.#carryOut(maker, revision);
    const changed = this.#model.changedSince(changes);
    const after = changed.map(([key]) => this.#model.get(key)?.value ?? null);
    this.#model.undo(changes);
    if (changed.length === 0) return undefined;
    if (maker.kind === "answered" && differenceOf(maker.timed.operation, answer) !== undefined) return undefined;
    return Math.max(
      ...changed.map(([key, before], i) => this.#told.misfit(key, revision, before, after[i] as string | null)),
    );
  }

  /** Compares the answers of all that has only read at this revision. */
  #read(revision: number): Unexplained | undefined {
    const slot = this.#slots.get(revision);
    if (slot === undefined) return undefined;
    const last = this.#choices.at(-1);
    const maker = last?.revision === revision && last.made?.kind === "answered" ? last.made.timed : undefined;
    for (const timed of slot.maybe) {
      if (timed === maker) continue;
      const { changes } = this.#model;
      const wrong = this.#answer(timed.operation, revision);
      if (wrong !== undefined) return wrong;
      if (this.#model.changes > changes) {
        this.#model.undo(changes);
        return this.#wrong(timed.operation, revision, null, { key: undefined });
      }
    }
    for (const { operation } of slot.readers) {
      const wrong = this.#answer(operation, revision);
      if (wrong !== undefined) return wrong;
    }
    return undefined;
  }

  #answer(operation: Operation, revision: number): Unexplained | undefined {
    // What the store held before is what the answer was about.
    const { changes } = this.#model;
    const answer = this.#model.perform(operation, revision);
    const difference = differenceOf(operation, answer);
    if (difference === undefined) return undefined;
    this.#model.undo(changes);
    return this.#wrong(operation, revision, answer, difference);
  }

  #wrong(operation: Operation, revision: number, answer: HistoryValue, difference: Difference): Unexplained {
    const held = difference.key === undefined ? undefined : this.#model.get(difference.key);
    return { reason: "wrong answer", revision, guesses: this.#choices.length, operation, answer, held, difference };
  }

  /** Whether no other choice could help: all revisions since the key was known for certain have answers. */
  #isFinal({ revision, difference, held }: Unexplained): boolean {
    const last = this.#choices.at(-1);
    if (last === undefined) return true;
    if (difference?.key === undefined) return false;
    const isVersion = difference.isVersion === true;
    const settled = this.#told.settledBefore(difference.key, revision, isVersion);
    // The version of a key that was created since depends on all deletes before.
    return settled >= last.revision && (!isVersion || (held !== undefined && held.created <= settled));
  }

  /** What decides about all that follows: who is used up, and what the keys hold that they can change. */
  #situation(revision: number): string {
    const used = this.#unanswered.flatMap((timed, i) => (this.#used.has(timed) ? [i] : []));
    return JSON.stringify([revision, used, this.#model.digest()]);
  }
}

const ageOf = (maker: Maker): number => ("timed" in maker ? -maker.timed.floor : 0);

/** Whether an answered operation made its revision, or found it. */
export function roleOf(operation: Operation): "writer" | "maybe" | "reader" {
  const { f, input, output, outcome } = operation;
  switch (f) {
    case "append":
    case "putfor":
      return "writer";
    case "put":
      return input === null ? "maybe" : "writer";
    case "cas":
      if (outcome === "fail") return "reader";
      return (input as readonly unknown[])[1] === null ? "maybe" : "writer";
    case "delete":
      return typeof output !== "boolean" ? "maybe" : output ? "writer" : "reader";
    case "putif":
      return (output as { ok: boolean }).ok ? "writer" : "reader";
    case "deleterange":
      return output === 0 ? "reader" : "writer";
    case "txn": {
      const writes = stepsOf(operation).filter(([kind]) => kind === "w");
      return writes.length === 0 ? "reader" : writes.some(([, , value]) => value !== null) ? "writer" : "maybe";
    }
    default:
      return "reader";
  }
}
