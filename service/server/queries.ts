import { MICROTASK, type Runtime } from "../../runtime/index.js";
import type { Caller } from "../../labrpc/internal.js";
import type { Field } from "../../storage/index.js";
import { copyResult, firstResults } from "../results.js";
import { Status, type Reply } from "../messages.js";
import { QUERY_WORK, QuerySlices, REPLY_WORK, SLICE_WORK, workOf } from "./query-slices.js";

/** The view of the leader that a `QueryHandler` needs. */
export interface Leader<Q, A> {
  readonly id: number;
  readonly runtime: Runtime;
  /** Returns whether the state machine may be called: it has not failed and is not restoring a snapshot. */
  isReady(): boolean;
  /**
   * The read barrier. Resolves to null once the state reflects every command completed before the call, or else to the refusal.
   */
  confirm(): Promise<Reply | null>;
  /** Returns null if the state machine can answer these queries now, or else a promise after which they are retried. */
  prepare?(queries: readonly Q[]): Promise<unknown> | null;
  /** Returns whether a query may overtake the leader's backlog of queries. */
  isUrgent?(query: Q): boolean;
  /** Answers one query, usually from the state machine. */
  query(query: Q, caller: Caller | undefined): A | Promise<A>;
  /** See `StateMachine.isHistorical`. */
  isHistorical(query: Q): boolean;
  /** Returns null if the caller may send these queries now, and otherwise the refusal. */
  authorize(queries: readonly Q[], caller: Caller | undefined): Reply | null;
}

/**
 * Reads of past revisions, such as watches, skip the read barrier for this long after a majority last confirmed the leader. Their
 * results are always correct, but without this bound a partitioned leader would keep its watchers from the new leader forever.
 */
const TRUSTED_MS = 100;

/** Answers client queries from the leader's state machine. */
export class QueryHandler<Q, A> {
  readonly #leader: Leader<Q, A>;
  readonly #slices: QuerySlices;
  #trustedUntil = -Infinity;
  /** The queries of one tick share a read barrier. A query must not join a barrier that has begun, or it could miss a write. */
  readonly #confirmed: () => Promise<Reply | null>;
  /**
   * The read barrier for historical reads, skipped if a majority confirmed the leader recently. It still waits for the end of the
   * event-loop tick, because the transport's fair queue cannot throttle requests that are answered at once.
   */
  readonly #trusted: () => Promise<Reply | null>;
  readonly #tickEnded: () => Promise<void>;

  constructor(leader: Leader<Q, A>) {
    this.#leader = leader;
    const { runtime } = leader;
    this.#slices = new QuerySlices(runtime.clock);
    this.#confirmed = oncePerTick(runtime, () => this.#confirm());
    this.#tickEnded = oncePerTick(runtime, () => MICROTASK);
    this.#trusted = oncePerTick(runtime, () =>
      leader.isReady() && runtime.clock.now() < this.#trustedUntil ? Promise.resolve(null) : this.#confirm(),
    );
  }

  /** Answers a batch of queries. If `isLongPoll` is true, there is a single query, whose result may take long. */
  handle(queries: readonly Q[], isLongPoll: boolean, caller: Caller | undefined): Promise<Reply> {
    const isHistorical = this.#leader.isReady() && queries.every(this.#isHistorical);
    return (isHistorical ? this.#trusted() : this.#confirmed()).then((refusal) => {
      if (refusal !== null) return refusal;
      if (this.#slices.isOpen) return this.#answer(queries, isLongPoll, caller);
      // Deferring the queries keeps them linearizable, but meanwhile permissions may change or a snapshot restore may begin.
      const later = (): Reply | Promise<Reply> =>
        this.#leader.authorize(queries, caller) ??
        (this.#leader.isReady() ? this.#answer(queries, isLongPoll, caller) : this.handle(queries, isLongPoll, caller));
      return this.#slices.defer(later, queries.every(this.#isUrgent));
    });
  }

  #answer(queries: readonly Q[], isLongPoll: boolean, caller: Caller | undefined): Reply | Promise<Reply> {
    this.#slices.charge(REPLY_WORK + queries.length);
    const prepared = this.#leader
      .prepare?.(queries)
      ?.then(() => this.#leader.authorize(queries, caller) ?? this.handle(queries, isLongPoll, caller));
    return prepared ?? (isLongPoll ? this.#answerLongPoll(queries[0] as Q, caller) : this.#answerAll(queries, caller));
  }

  async #confirm(): Promise<Reply | null> {
    const refusal = await this.#leader.confirm();
    if (refusal === null) this.#trustedUntil = this.#leader.runtime.clock.now() + TRUSTED_MS;
    return refusal;
  }

  readonly #isHistorical = (query: Q): boolean => this.#leader.isHistorical(query);

  readonly #isUrgent = (query: Q): boolean => this.#leader.isUrgent?.(query) === true;

  #answerLongPoll(query: Q, caller: Caller | undefined): Reply | Promise<Reply> {
    // Check the connection's limit on long polls first: a waiting query cannot be withdrawn from the state machine.
    if (caller?.canLongPoll?.() === false) return [Status.retry, this.#leader.id];
    const result = this.#leader.query(query, caller);
    if (!(result instanceof Promise)) return this.#send(this.#replyOne(result), workOf(result));
    (caller?.onParked ?? caller?.onRest)?.call(caller);
    // The caller may lose its permissions while a long poll waits.
    return result.then((late) => this.#leader.authorize([query], caller) ?? this.#replyAfterWriters(late));
  }

  /**
   * Replies to a long poll at the end of the event-loop tick. One write can wake many polls, and the reply to the writer must not
   * wait behind all of theirs.
   */
  readonly #replyAfterWriters = (result: A): Promise<Reply> => {
    const reply = this.#replyOne(result);
    const work = REPLY_WORK + workOf(result);
    const send = (): Reply => this.#send(reply, work);
    return this.#tickEnded().then(() => (this.#slices.isOpen ? send() : this.#slices.defer(send)));
  };

  #send(reply: Reply, work: number): Reply {
    this.#slices.charge(work);
    return reply;
  }

  readonly #replyOne = (result: A): Reply => [Status.ok, this.#leader.id, [copyResult(result)]];

  /** Answers a batch of queries, but stops after one time slice of work. The client resends the unanswered ones. */
  #answerAll(queries: readonly Q[], caller: Caller | undefined): Reply {
    const open: number[] = [];
    let work = 0;
    const resultOf = (query: Q, i: number): Field => {
      work += QUERY_WORK;
      try {
        const result = this.#leader.query(query, caller);
        if (result instanceof Promise) result.catch(() => {});
        else {
          const copy = copyResult(result ?? null);
          work += workOf(result);
          return copy;
        }
      } catch {
        // Leave a query that throws unanswered. The client resends it in its own request, and gets the error then.
      }
      open.push(i);
      return null;
    };
    const results = firstResults(queries, resultOf, () => work >= SLICE_WORK);
    this.#slices.charge(work);
    const { id } = this.#leader;
    return open.length === 0 ? [Status.ok, id, results] : [Status.ok, id, results, open];
  }
}

/** Returns a function whose callers share one run of `work`, which begins at the end of their event-loop tick. */
function oncePerTick<T>({ atTurnEnd }: Runtime, work: () => Promise<T>): () => Promise<T> {
  if (atTurnEnd === undefined) return work;
  let next: Promise<T> | null = null;
  return () =>
    (next ??= new Promise((resolve, reject) => {
      atTurnEnd(() => {
        next = null;
        work().then(resolve, reject);
      });
    }));
}
