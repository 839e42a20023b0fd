// The leader's side of all watch streams of a store. A stream multiplexes one client's watches and lock waiters over
// one long poll (kvraft/stream-protocol.ts).
//
// Queries only change bookkeeping. Catching up, building replies and detaching closed streams happen in `#work`, which
// yields to the event loop after each slice. One timer answers idle polls and closes the streams that no client polls
// any more.
//
// A stream's *subscriptions* are watches (server-stream.ts) and lock waiters (lock-waiters.ts). A lock waiter has put
// its key into a lock's wait queue, and subscribes with the query `awaitPermit` to learn when its turn has come. A
// subscription is first among the stream's `newcomers`, then `lagging` until it has caught up with the store.

import {
  fitsReserve,
  forkRandom,
  integer,
  MICROTASK,
  Queue,
  Shares,
  TimeSlicer,
  turnsOf,
  type Random,
  realClockOf,
  type Clock,
  type Runtime,
  type TimerHandle,
} from "../../runtime/index.js";
import type { Guard, ReadableState } from "../../service/internal.js";
import type { Caller } from "../../labrpc/internal.js";
import { QueryKind, type Query, type WriteOp } from "../commands.js";
import type { KvStore } from "../store/kv-store.js";
import { LockWaiter, QueueIndexes } from "./lock-waiters.js";
import { recallEventFor } from "./recalls.js";
import { pageBytesOf } from "../store/reads.js";
import { ServerStream, EVENT_BYTES, StreamWatch, type StreamHost, type Subscription } from "./server-stream.js";
import {
  AwaitPermitQueryAt,
  hasStreamKind,
  PollQueryAt,
  prefixOf,
  StreamKind,
  StreamQueryAt,
  SubscribeQueryAt,
  UnsubscribeQueryAt,
  WatchQueryAt,
} from "../stream-protocol.js";
import type { PollResult, StreamQuery, SubscribeQuery, SubscribeResult } from "../stream-protocol.js";

const DEFAULT_MAX_WATCHES = 250_000;
/**
 * By default, one watch is allowed for this much heap. As a watch takes about 600 bytes, all take a seventh at most.
 */
const HEAP_BYTES_PER_WATCH = 4096;
/**
 * Maximum open streams, because each timer tick visits them all. A small heap allows fewer, as each takes about 2 KB.
 */
const MAX_STREAMS = 65_536;
const HEAP_BYTES_PER_STREAM = 32 << 10;
const TICK_MS = 100;
/** An idle poll is answered within this time, so a client's position is at most this old at a failover. */
const MIN_HOLD_MS = 400;
/**
 * With many streams an idle poll is held for a millisecond per stream, up to this bound. It must stay below the
 * client's LONG_POLL_TIMEOUT_MS.
 */
const MAX_HOLD_MS = 4000;
/** A stream that is not used for this long is closed. It must outlast a round trip on a congested link. */
export const STREAM_TIMEOUT_MS = 10_000;
/**
 * The work that streams may do before yielding to the event loop, counted as bytes of events: about ten milliseconds.
 */
const SLICE_BYTES = 1 << 20;
/** The estimated work of detaching a subscription, and of sending a reply apart from its events. */
const DETACH_WORK = 2 * EVENT_BYTES;
const REPLY_WORK = 10 * EVENT_BYTES;

/** As the revision `next` of a poll's result, this says nothing about how far the watches have got. */
const NO_PROGRESS = 0;

type KvGuard = Guard<WriteOp, Query>;

export interface StreamHubOptions {
  readonly store: KvStore;
  readonly runtime: Runtime;
  readonly guard?: KvGuard | undefined;
  readonly maxWatches?: number | undefined;
  /** The hubs of one group's shards share their totals, so that the limits bound the group. */
  readonly totals?: StreamTotals | undefined;
}

export interface StreamTotals {
  /**
   * Each user's count toward `maxWatches`: the total weight of its subscriptions. Those of a closed stream count until
   * they are detached.
   */
  readonly watches: Shares;
  queuedBytes: number;
}

export const emptyTotals = (): StreamTotals => ({ watches: new Shares(Infinity), queuedBytes: 0 });

interface Poll {
  readonly resolve: (result: PollResult) => void;
  readonly caller: Caller | undefined;
  /** The time at which the poll returns even without events. */
  readonly dueAt: number;
}

export class StreamHub implements StreamHost {
  readonly store: KvStore;
  replica: ReadableState | undefined;
  readonly totals: StreamTotals;
  readonly #runtime: Runtime;
  readonly #clock: Clock;
  readonly #guard: KvGuard | undefined;
  readonly #maxWatches: number;
  readonly #streams = new Map<string, ServerStream>();
  /** Counts each user's open streams, and limits them. */
  readonly #streamShares: Shares;
  readonly #polls = new Map<ServerStream, Poll>();
  /** The streams that have work, served round-robin, and those among them that go first. */
  readonly #ready = new Set<ServerStream>();
  readonly #urgent = new Set<ServerStream>();
  /**
   * Whether the next slice gives urgent streams no priority, and follows the order of `#ready`. That happens after they
   * have used up a whole slice, so that no stream starves.
   */
  #skipsUrgentOnce = false;
  /** Closed streams whose subscriptions are not all detached yet. */
  readonly #closed = new Queue<ServerStream>();
  readonly #queues: QueueIndexes;
  /** The work done since the event loop last had control. */
  readonly #slicer: TimeSlicer;
  #isScheduled = false;
  #isStopped = false;
  #random: Random | undefined;
  #tickTimer: TimerHandle | undefined;

  /** @throws InvalidArgumentError */
  constructor({ store, runtime, guard, maxWatches, totals = emptyTotals() }: StreamHubOptions) {
    const checkPositiveInteger = integer(1);
    if (maxWatches !== undefined) checkPositiveInteger(maxWatches, "maxWatches");

    const fittingWatches = Math.floor((runtime.heapBytes ?? Infinity) / HEAP_BYTES_PER_WATCH);
    this.store = store;
    this.totals = totals;
    this.#runtime = runtime;
    this.#clock = realClockOf(runtime.clock);
    this.#slicer = new TimeSlicer(SLICE_BYTES, turnsOf(runtime.clock));
    this.#guard = guard;
    this.#maxWatches = maxWatches ?? Math.min(DEFAULT_MAX_WATCHES, fittingWatches);
    const fittingStreams = Math.ceil((runtime.heapBytes ?? Infinity) / HEAP_BYTES_PER_STREAM);
    this.#streamShares = new Shares(Math.min(MAX_STREAMS, fittingStreams));
    this.#queues = new QueueIndexes(store, () => this.#schedule());
  }

  /** The watches and lock waiters that count toward `maxWatches`, in all hubs that share `totals`. */
  get watchCount(): number {
    return this.totals.watches.total;
  }

  get queuedBytes(): number {
    return this.totals.queuedBytes;
  }

  set queuedBytes(bytes: number) {
    this.totals.queuedBytes = bytes;
  }

  /**
   * Whether a query needs no read barrier. Most need none, because a stream only reports what this server has applied.
   * But if this server has not yet applied the revision that created a lock waiter's key, it would report that key as
   * deleted.
   */
  needsNoBarrier(query: StreamQuery): boolean {
    return query[0] !== StreamKind.awaitPermit || query[AwaitPermitQueryAt.created] <= this.store.revision;
  }

  /** Answers a subscription, a poll or an unsubscribe. */
  query(query: StreamQuery, caller: Caller | undefined): SubscribeResult | PollResult | Promise<PollResult> {
    // One user cannot reach another's stream, even with its token.
    const user = caller?.name ?? "";
    const key = `${user} ${query[StreamQueryAt.token]}`;
    const stream = this.#streams.get(key);
    if (stream !== undefined) stream.usedAt = this.#clock.now();
    switch (query[0]) {
      case StreamKind.poll:
        // Another epoch means that the client's stream was lost, and a new one has been created under its token.
        return stream?.epoch === query[PollQueryAt.epoch]
          ? this.#poll(stream, query[PollQueryAt.received], caller)
          : null;
      case StreamKind.unsubscribe:
        if (stream !== undefined) this.#unsubscribe(stream, query[UnsubscribeQueryAt.ids]);
        return null;
      default:
        return this.#subscribe(user, key, stream, query);
    }
  }

  /** Closes all streams, so that their clients subscribe again at the current leader. */
  closeAll(): void {
    for (const stream of this.#streams.values()) this.#close(stream);
  }

  /** A snapshot has replaced the state, so the streams and the indexes of wait queues have missed changes. */
  reset(): void {
    this.closeAll();
    this.#queues.reload();
  }

  /** Stops the hub and clears its timers. */
  stop(): void {
    this.#isStopped = true;
    if (this.#tickTimer !== undefined) this.#clock.clearTimeout(this.#tickTimer);
    this.#slicer.clear();
  }

  onReady(stream: ServerStream): void {
    this.#ready.add(stream);
    if (stream.isUrgent) this.#urgent.add(stream);
    this.#schedule();
  }

  onEnded(stream: ServerStream, subscription: Subscription): void {
    if (!stream.subscriptions.delete(subscription.id)) return;
    stream.newcomers.delete(subscription);
    stream.lagging.delete(subscription);
    subscription.detach();
    this.totals.watches.change(stream.user, -subscription.weight);
  }

  #subscribe(user: string, key: string, known: ServerStream | undefined, query: SubscribeQuery): SubscribeResult {
    const id = query[SubscribeQueryAt.id];
    if (known?.has(id) === true) return [known.epoch];

    // A result with epoch 0 is a refusal, and names the limit that was reached.
    if (known === undefined && !this.#streamShares.fits(user, 1)) return [0, this.#streamShares.limit];
    const stream = known ?? new ServerStream(this, user, key, this.#newEpoch());
    const subscription = this.#newSubscription(stream, query);
    const isResumed =
      query[0] === StreamKind.watch ? query[WatchQueryAt.isResumed] : query[AwaitPermitQueryAt.isResumed];
    if (!this.#hasRoom(user, subscription.weight, isResumed)) return [0, this.#maxWatches];

    if (known === undefined) this.#open(stream);
    this.totals.watches.change(user, subscription.weight);
    stream.subscriptions.set(id, subscription);
    stream.newcomers.add(subscription);
    if (query[0] === StreamKind.watch) this.#endIfRecalled(stream, subscription, query[WatchQueryAt.from], isResumed);
    this.onReady(stream);
    return [stream.epoch];
  }

  #newSubscription(stream: ServerStream, query: SubscribeQuery): Subscription {
    const id = query[SubscribeQueryAt.id];
    if (query[0] === StreamKind.watch) {
      return new StreamWatch(stream, id, query[WatchQueryAt.prefix], query[WatchQueryAt.from]);
    }
    const key = query[AwaitPermitQueryAt.key];
    return new LockWaiter(stream, this.#queues, id, prefixOf(query), key, query[AwaitPermitQueryAt.permits]);
  }

  /** Ends a watch that may have got wrong data from a diverged replica (recalls.ts). */
  #endIfRecalled(stream: ServerStream, watch: Subscription, from: number, isResumed: boolean): void {
    const { recall } = this.store.hooks;
    if (recall === undefined) return;
    const event = recallEventFor(recall, watch.id, from, isResumed);
    if (event !== undefined) stream.end(watch, event);
  }

  /**
   * Whether a subscription fits the limits. A new one may fill `maxWatches`. A resumed one may fill twice that, because
   * new subscriptions may have used up the limit during a failover. Beyond these limits, users with few watches have a
   * reserve.
   */
  #hasRoom(user: string, weight: number, isResumed: boolean): boolean {
    const { watches } = this.totals;
    const max = this.#maxWatches;
    if (watches.total + weight <= (isResumed ? 2 * max : max)) return true;

    // The reserve is a quarter of `max`, and whatever a total has beyond `max` uses it up. But any client can claim to
    // be resuming, so the second `max`, which resumed subscriptions may fill, is left out of that total.
    const totalForReserve = watches.total - max;
    const heldByUser = watches.heldBy(user);
    return fitsReserve(max, totalForReserve, heldByUser, weight);
  }

  #newEpoch(): number {
    this.#random ??= forkRandom(this.#runtime.random, "watch streams");
    return this.#random.int(1, 2 ** 31 - 1);
  }

  #open(stream: ServerStream): void {
    stream.usedAt = this.#clock.now();
    this.#streams.set(stream.key, stream);
    this.#streamShares.change(stream.user, 1);
    this.#startTicking();
  }

  #unsubscribe(stream: ServerStream, ids: readonly number[]): void {
    // In the protocol, an empty list of ids asks to close the whole stream.
    if (ids.length === 0) this.#close(stream);
    for (const id of ids) {
      const subscription = stream.subscriptions.get(id);
      if (subscription !== undefined) this.onEnded(stream, subscription);
    }
  }

  #poll(stream: ServerStream, received: number, caller: Caller | undefined): PollResult | Promise<PollResult> {
    const isCurrent = stream.acknowledge(received);
    if (!isCurrent) return [NO_PROGRESS, []];

    // A stream has at most one long poll, so a client's retry completes the earlier one with an empty reply.
    this.#polls.get(stream)?.resolve([NO_PROGRESS, []]);

    // Only a tick notices that a poll is due, so it is due one tick before `#holdMs` is over.
    return new Promise((resolve) => {
      this.#polls.set(stream, { resolve, caller, dueAt: stream.usedAt + this.#holdMs - TICK_MS });
      if (stream.hasEvents || stream.isBehind) this.onReady(stream);
    });
  }

  /** How long an idle poll is held: a millisecond for each open stream, within bounds. */
  get #holdMs(): number {
    return Math.min(Math.max(this.#streams.size, MIN_HOLD_MS), MAX_HOLD_MS);
  }

  #close(stream: ServerStream): void {
    stream.close();
    if (this.#streams.delete(stream.key)) this.#streamShares.change(stream.user, -1);
    this.#ready.delete(stream);
    this.#urgent.delete(stream);
    this.#polls.get(stream)?.resolve(null);
    this.#polls.delete(stream);
    this.#closed.push(stream);
    this.#schedule();
  }

  #startTicking(): void {
    if (!this.#isStopped) this.#tickTimer ??= this.#clock.setTimeout(this.#tick, TICK_MS);
  }

  readonly #tick = (): void => {
    this.#tickTimer = undefined;
    const now = this.#clock.now();
    for (const stream of this.#streams.values()) {
      const poll = this.#polls.get(stream);
      if (poll === undefined && now - stream.usedAt >= STREAM_TIMEOUT_MS) {
        this.#close(stream);
      } else if (poll !== undefined && now >= poll.dueAt) {
        this.onReady(stream);
      }
    }
    this.#queues.expire(now);
    if (this.#streams.size + this.#queues.size > 0) this.#startTicking();
  };

  /** Schedules `#work` as a microtask, so that the events of entries that are applied together go into one reply. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    void MICROTASK.then(this.#work);
  }

  readonly #work = (): void => {
    if (this.#isStopped) return;
    if (this.replica?.isReadable === false) return this.replica.whenReadable(this.#work);
    this.#detachClosed();

    if (this.#skipsUrgentOnce) {
      this.#skipsUrgentOnce = false;
    } else {
      this.#serveUrgent();
      this.#skipsUrgentOnce = this.#slicer.isSpent;
    }
    for (const stream of this.#ready) {
      if (this.#slicer.isSpent) break;
      this.#serve(stream);
    }

    // Reading one slice of a long wait queue counts as all the rest of this turn's budget.
    const hasReadQueue = this.#queues.work();
    if (hasReadQueue) this.#slicer.spend(Math.max(0, this.#slicer.left));

    // If the budget is spent, work may remain, so continue in a later turn of the event loop.
    this.#isScheduled = this.#slicer.isSpent;
    if (this.#isScheduled) this.#slicer.defer(this.#work);
  };

  #detachClosed(): void {
    for (let stream = this.#closed.at(0); stream !== undefined; stream = this.#closed.at(0)) {
      for (const subscription of stream.subscriptions.values()) {
        if (this.#slicer.isSpent) return;
        this.#slicer.spend(DETACH_WORK);
        this.onEnded(stream, subscription);
      }
      this.#closed.shift();
    }
  }

  #serveUrgent(): void {
    for (const stream of this.#urgent) {
      if (this.#slicer.isSpent) return;
      if (stream.isUrgent) {
        this.#serve(stream);
      } else {
        this.#urgent.delete(stream);
      }
    }
  }

  /** Lets a stream's subscriptions catch up, and answers its poll if there are events or the poll is due. */
  #serve(stream: ServerStream): void {
    const poll = this.#polls.get(stream);
    this.#slicer.spend(stream.catchUp(this.#slicer.left));
    this.#ready.delete(stream);
    this.#urgent.delete(stream);
    // A stream whose watches are still catching up when the work budget runs out goes to the back of the queue.
    if (this.#slicer.isSpent && stream.isBehind) this.onReady(stream);

    if (poll === undefined) return;
    if (stream.hasEvents || this.#clock.now() >= poll.dueAt) this.#reply(stream, poll);
  }

  #reply(stream: ServerStream, poll: Poll): void {
    // The client may have lost its rights since it subscribed, so each event is checked like a new watch of its prefix.
    const checkRead = (prefix: string): string | null => {
      if (poll.caller === undefined) return null;
      return this.#guard?.query(poll.caller, [QueryKind.changes, prefix, 0]) ?? null;
    };
    const { events, next, bytes } = stream.reply(pageBytesOf(this.store.view.maxReplyBytes), checkRead);

    this.#polls.delete(stream);
    this.#slicer.spend(bytes + REPLY_WORK);
    stream.usedAt = this.#clock.now();
    poll.resolve([next, events]);
  }
}

/**
 * Extends a permission check to streams: a subscription needs the same rights as a watch of its prefix. A poll needs
 * none, because the hub checks each event when it sends it.
 */
export function withStreams(guard: KvGuard): KvGuard {
  const checkStream = (caller: Caller, query: StreamQuery): string | null =>
    query[0] === StreamKind.poll || query[0] === StreamKind.unsubscribe
      ? null
      : guard.query(caller, [QueryKind.changes, prefixOf(query), query[SubscribeQueryAt.revision]]);
  return {
    ...guard,
    query: (caller, query: Query | StreamQuery) =>
      hasStreamKind(query) ? checkStream(caller, query) : guard.query(caller, query),
  };
}
