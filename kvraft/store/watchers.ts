import type { QueryResult, RevisionRow } from "../commands.js";
import type { Fanout, Subscriber } from "./fanout.js";

/** One long poll. It is a class without closures, because there may be thousands. */
class LongPoll implements Subscriber {
  readonly prefix: string;
  readonly next: number;
  readonly resolve: (result: QueryResult | Promise<QueryResult>) => void;
  readonly #watchers: Watchers;
  /** Whether the poll was already waiting at the last periodic sweep (`turn`), so that the next sweep times it out. */
  isOld = false;

  constructor(watchers: Watchers, prefix: string, next: number, resolve: LongPoll["resolve"]) {
    this.#watchers = watchers;
    this.prefix = prefix;
    this.next = next;
    this.resolve = resolve;
  }

  onChanges(changes: RevisionRow): void {
    this.#watchers.complete(this, [changes[0] + 1, [changes]]);
  }

  onTooLarge(revision: number): void {
    this.#watchers.complete(this, [revision + 1]);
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

  /** Waits for the first change under `prefix` at revision `from` or later. `from` must be above the store's revision. */
  wait(prefix: string, from: number): Promise<QueryResult> {
    return new Promise((resolve) => {
      const poll = new LongPoll(this, prefix, from, resolve);
      this.#polls.add(poll);
      this.#fanout.add(poll);
      if (this.size === 1) this.onFirst();
    });
  }

  /**
   * Times out idle long polls; call it periodically. A poll that was already waiting at the previous call gets an empty reply,
   * which tells its client to continue from revision `next`.
   */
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

  /** Runs every waiting poll's query again, after a snapshot has replaced the state. */
  askAgain(query: (prefix: string, from: number) => QueryResult | Promise<QueryResult>): void {
    for (const poll of Array.from(this.#polls)) this.complete(poll, query(poll.prefix, poll.next));
  }

  #release(poll: LongPoll, next: number): void {
    this.complete(poll, [this.#fanout.firstPending ?? next, []]);
  }

  /** @internal */
  complete(poll: LongPoll, result: QueryResult | Promise<QueryResult>): void {
    this.#polls.delete(poll);
    this.#fanout.delete(poll);
    poll.resolve(result);
  }
}
