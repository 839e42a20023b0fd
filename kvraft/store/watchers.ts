import type { QueryResult, RevisionRow } from "../commands.js";
import type { Fanout, Subscriber } from "./fanout.js";

/** One long poll. It is a class without closures, because there may be thousands. */
class LongPoll implements Subscriber {
  readonly prefix: string;
  readonly next: number;
  readonly resolve: (answer: QueryResult | Promise<QueryResult>) => void;
  readonly #watchers: Watchers;
  /** It has waited since before the last round. */
  isOld = false;

  constructor(watchers: Watchers, prefix: string, next: number, resolve: LongPoll["resolve"]) {
    this.#watchers = watchers;
    this.prefix = prefix;
    this.next = next;
    this.resolve = resolve;
  }

  onChanges(changes: RevisionRow): void {
    this.#watchers.answer(this, [changes[0] + 1, [changes]]);
  }

  onTooLarge(revision: number): void {
    this.#watchers.answer(this, [revision + 1]);
  }
}

/** The long polls of watches that have no stream: those of older clients, and all in cluster version 1. They are not replicated. */
export class Watchers {
  readonly #fanout: Fanout;
  readonly #polls = new Set<LongPoll>();
  /** Called when the first poll begins to wait. */
  onFirst: () => void = () => {};

  constructor(fanout: Fanout) {
    this.#fanout = fanout;
  }

  get size(): number {
    return this.#polls.size;
  }

  /** `from` must be above the store's revision. */
  wait(prefix: string, from: number): Promise<QueryResult> {
    return new Promise((resolve) => {
      const poll = new LongPoll(this, prefix, from, resolve);
      this.#polls.add(poll);
      this.#fanout.add(poll);
      if (this.size === 1) this.onFirst();
    });
  }

  /** Call it at intervals: a poll that has waited since before the last call learns that nothing has changed before `next`. */
  turn(next: number): void {
    for (const poll of this.#polls) {
      if (poll.isOld) this.#release(poll, next);
      poll.isOld = true;
    }
  }

  /** Tells every poll that nothing has changed before revision `next`, so that its client polls again. */
  releaseAll(next: number): void {
    for (const poll of this.#polls) this.#release(poll, next);
  }

  /** The state was replaced by a later one. */
  askAgain(ask: (prefix: string, from: number) => QueryResult | Promise<QueryResult>): void {
    for (const poll of Array.from(this.#polls)) this.answer(poll, ask(poll.prefix, poll.next));
  }

  #release(poll: LongPoll, next: number): void {
    this.answer(poll, [this.#fanout.firstPending ?? next, []]);
  }

  /** @internal */
  answer(poll: LongPoll, answer: QueryResult | Promise<QueryResult>): void {
    this.#polls.delete(poll);
    this.#fanout.delete(poll);
    poll.resolve(answer);
  }
}
