// One client's watch stream.
//
// A watch is either synced, and gets each new revision from the feed (feed.ts), or lagging, and reads the history at
// the client's pace. It falls behind when its events find no room in the outbox, and is synced again when it has read
// up to the store's revision. All responses pass through the outbox in order, so a progress response cannot overtake an
// event. Everything but the feed's events is done in `work`, which the service runs in slices.
//
// User accounts are replicated separately from the keys, so the node may be unable to tell whether a user still has its
// rights (../confirmation.ts). Meanwhile that user's stream is *held*: it sends nothing, as if its client were slow.

import type { Shares, TimerHandle, WorkBudget } from "../../runtime/index.js";
import { untilConfirmed } from "../confirmed-calls.js";
import type { Int64, ResponseHeader, WatchCreateRequest, WatchRequest, WatchResponse } from "../messages.js";
import type { Replica } from "../replica.js";
import type { Call, Inbound, Outbound } from "../rpc.js";
import type { MemoryShare } from "./budgets.js";
import { oldestWatchable, readPage } from "./catch-up.js";
import type { Batch } from "./events.js";
import type { Feed } from "./feed.js";
import { Inbox } from "./inbox.js";
import { LaggingWatches } from "./lagging.js";
import { Outbox } from "./outbox.js";
import { Watch, type WatchOwner } from "./watch.js";

/** The interval of progress notifications. It keeps the resume points of idle watches inside the bounded history. */
const PROGRESS_INTERVAL_MS = 5000;
/** A stream that waits for a restore, for memory or for a future revision checks again after this time. */
const RETRY_MS = 100;
/** The bounds of the size at which a page of the history ends. Between them it depends on the free memory. */
const MIN_PAGE_BYTES = 8 << 10;
const MAX_PAGE_BYTES = 16 << 20;
/**
 * Lagging watches take turns to read one page each. A watch's first turn goes ahead of the others, so its page ends at
 * this small size.
 */
const FIRST_PAGE_BYTES = 1 << 10;
/** The id in a response that belongs to no watch. */
const NO_WATCH = -1;
/** Creating or removing a watch takes this many steps, the units of work in a time slice (budgets.ts). */
const WATCH_STEPS = 3;

/** The parts of the service that its streams share. */
export interface StreamHost {
  readonly replica: Replica;
  readonly feed: Feed;
  /** The work that is left in the current time slice. */
  readonly slice: WorkBudget;
  /** The memory for queued responses. No response is larger than this share. */
  readonly responses: MemoryShare;
  /**
   * `weights` counts the watches of all streams by user, where a watch of a long key counts as several. `watchCount` is
   * their plain number.
   */
  readonly weights: Shares;
  watchCount: number;
  /** Schedules a call of the stream's `work`. */
  wake(stream: WatchStream): void;
  onClosed(stream: WatchStream): void;
}

export class WatchStream implements Inbound<WatchRequest>, WatchOwner {
  readonly #host: StreamHost;
  readonly #out: Outbound<WatchResponse>;
  readonly #call: Call;
  readonly #inbox: Inbox;
  readonly #outbox: Outbox;
  readonly #watches = new Map<Int64, Watch>();
  readonly #lagging = new LaggingWatches();
  /** The watches whose start revision was in the future when it was last checked. */
  readonly #future = new Set<Watch>();
  /** The watches with `progress_notify`, and those that the current round of notifications has yet to visit. */
  readonly #wantingNotifications = new Set<Watch>();
  #notificationRound: Iterator<Watch> | undefined;
  #nextId = 0;
  /** The number of progress requests without a response. */
  #progressRequests = 0;
  #isProgressScheduled = false;
  /**
   * The highest revision that a response has shown, or that a progress request has seen. No progress response is below
   * it.
   */
  #minProgressRevision = 0;
  /** The size of a page of the history that found no room in the outbox, or 0. Reading resumes once there is room. */
  #droppedPageBytes = 0;
  #notifyTimer: TimerHandle | undefined;
  #retryTimer: TimerHandle | undefined;
  #isClosed = false;

  constructor(host: StreamHost, out: Outbound<WatchResponse>, call: Call) {
    this.#host = host;
    this.#out = out;
    this.#call = call;
    this.#outbox = new Outbox(out, host.responses, host.slice);
    this.#inbox = new Inbox(host.replica, call.memory, out, {
      onReady: () => host.wake(this),
      onError: (error) => this.end(error),
    });
  }

  /** Whether the stream has lagging watches, or queued responses that it could send. */
  get isBehind(): boolean {
    return this.#lagging.size > 0 || this.#outbox.canFlush;
  }

  onRequest(request: WatchRequest): void {
    this.#inbox.push(request);
  }

  /** The watches go on after the client's last request, as in etcd. */
  onRequestsEnd(): void {}

  onDrain(): void {
    this.#outbox.onDrain();
    const isBusy = this.#lagging.size > 0 || this.#progressRequests > 0 || this.#notificationRound !== undefined;
    if (isBusy || this.#outbox.canFlush || this.#inbox.isReady) this.#host.wake(this);
  }

  onClose(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const { clock } = this.#host.replica.runtime;
    for (const timer of [this.#notifyTimer, this.#retryTimer]) if (timer !== undefined) clock.clearTimeout(timer);
    this.#inbox.close();
    this.#outbox.close();
    this.#host.onClosed(this);
    // The watches may be many, so `work` removes them.
    if (this.#watches.size > 0) this.#host.wake(this);
  }

  end(error: Error): void {
    if (this.#isClosed) return;
    this.onClose();
    this.#out.end(error);
  }

  /**
   * Works until the slice is over, and wakes the stream again if more is left. It yields only inside a page of the
   * history.
   */
  *work(): Generator<void> {
    try {
      yield* this.#work();
    } finally {
      // Drop the iterators over the lagging watches, which would pin memory until the next run.
      this.#lagging.rewind();
    }
  }

  /**
   * Each round does the first of these jobs that is possible:
   * 1. Send a queued response.
   * 2. Handle a request, if the outbox has room for a response without events (`hasRoom(0)`).
   * 3. Send a progress notification. This job and the later ones wait until the outbox is idle.
   * 4. Read a page of the history for a lagging watch.
   * 5. Answer the progress requests, once no watch is lagging.
   */
  *#work(): Generator<void> {
    const { slice } = this.#host;
    const outbox = this.#outbox;
    while (!this.#isClosed) {
      if (slice.isSpent) return this.#host.wake(this);
      if (this.#holdIfUnconfirmed()) return;
      if (outbox.canFlush) {
        outbox.flush();
      } else if (this.#inbox.isReady && outbox.hasRoom(0)) {
        this.#handle(this.#inbox.shift());
      } else if (!outbox.isIdle) {
        return;
      } else if (this.#notificationRound !== undefined) {
        this.#notifyNext(this.#notificationRound);
      } else if (this.#lagging.size === 0) {
        return this.#scheduleProgress();
      } else if (!outbox.hasRoom(this.#droppedPageBytes)) {
        return this.#retryLater();
      } else {
        yield* this.#catchUp(this.#lagging.next());
      }
    }

    // The stream has closed.
    for (const watch of this.#watches.values()) {
      if (slice.isSpent) return this.#host.wake(this);
      this.#remove(watch);
    }
  }

  /**
   * Cancels the watches after the replica has diverged, so that their clients list again. It chooses the watches at
   * once, sparing those of lock waiters. The returned steps cancel them, and yield whenever the slice is spent.
   */
  cancelAsCompacted(compactRevision: number): Generator<void> {
    const watches = [...this.#watches.values()].filter((watch) => !this.#isLockWaiter(watch));
    return this.#endAll(watches, compactRevision);
  }

  *#endAll(watches: readonly Watch[], compactRevision: number): Generator<void> {
    for (const watch of watches) {
      if (this.#host.slice.isSpent) yield;
      if (this.#isClosed) return;
      this.#holdIfUnconfirmed();
      if (this.#watches.get(watch.id) === watch) this.#endAsCompacted(watch, compactRevision);
      if (this.#outbox.canFlush) this.#outbox.flush();
    }
    this.#host.wake(this);
  }

  /**
   * Whether a watch belongs to a lock waiter, judging by its key's present lease. etcd's clients wait for a lock or an
   * election by watching the key of the client ahead of them. That key is named after its lease. They need only that
   * key's deletion, and would give up their place in the queue if the watch ended as compacted. The lease id in the
   * name is in hex or decimal.
   */
  #isLockWaiter({ from, isSingleKey }: Watch): boolean {
    if (!isSingleKey) return false;
    const lease = this.#host.replica.store.view.items.get(from)?.lease ?? 0;
    return lease !== 0 && [16, 10].some((radix) => from.endsWith(`/${lease.toString(radix)}`));
  }

  /**
   * Holds the stream if the users are not confirmed, and returns whether it is held. Call it before anything that may
   * send a response. A caller may ignore the result and push its response, which the held outbox then queues.
   */
  #holdIfUnconfirmed(): boolean {
    const outbox = this.#outbox;
    if (outbox.isHeld || this.#isClosed) return outbox.isHeld;
    const waiting = untilConfirmed(this.#call, Infinity);
    if (waiting === undefined) return false;
    const release = (): void => {
      outbox.isHeld = false;
      this.#host.wake(this);
    };
    waiting.then(release, (error: Error) => this.end(error));
    outbox.isHeld = true;
    return true;
  }

  #retryLater(): void {
    this.#retryTimer ??= this.#host.replica.runtime.clock.setTimeout(() => {
      this.#retryTimer = undefined;
      this.#host.wake(this);
    }, RETRY_MS);
  }

  // ---- requests -----------------------------------------------------------------------------------------------------

  #handle({ cancelRequest, createRequest, progressRequest }: WatchRequest): void {
    const { replica, slice } = this.#host;
    slice.spend(WATCH_STEPS);
    if (createRequest !== null) {
      this.#create(createRequest);
    } else if (cancelRequest !== null) {
      this.#cancel(cancelRequest.watchId);
    } else if (progressRequest !== null) {
      this.#progressRequests++;
      this.#minProgressRevision = Math.max(this.#minProgressRevision, replica.store.revision);
    }
    this.#inbox.resumeIfEmpty();
  }

  #create(request: WatchCreateRequest): void {
    const host = this.#host;
    const { revision } = host.replica.store;
    const header = host.replica.header(revision);
    const watch = new Watch(this, request, revision);
    // The caller may lack the right to read the range, or the watch may be invalid or exceed the quota.
    const cancelReason = watch.denial(this.#call.rights) ?? this.#reasonNotToCreate(watch);
    if (cancelReason !== undefined) {
      return this.#outbox.push({ header, watchId: NO_WATCH, created: true, canceled: true, cancelReason });
    }

    // Id 0 asks the server to choose one.
    if (watch.id === 0) {
      while (this.#watches.has(this.#nextId)) this.#nextId++;
      watch.id = this.#nextId++;
    }
    this.#watches.set(watch.id, watch);
    host.watchCount++;
    host.replica.onUse?.();
    host.weights.change(this.#call.holder, watch.weight);
    // A lock waiter's watch catches up ahead of the others (lagging.ts).
    watch.awaitsLock = this.#isLockWaiter(watch);

    if (watch.next > revision) {
      host.feed.add(watch);
    } else {
      this.#lagging.add(watch);
    }
    if (watch.next > revision + 1) this.#future.add(watch);
    if (request.progressNotify) this.#wantingNotifications.add(watch);
    this.#scheduleNotifications();
    this.#minProgressRevision = Math.max(this.#minProgressRevision, revision);
    this.#outbox.push({ header, watchId: watch.id, created: true });
  }

  #reasonNotToCreate({ from, id, to, weight }: Watch): string | undefined {
    const { weights } = this.#host;
    if (from >= to) return "mvcc: watcher range is empty";
    if (id !== 0 && this.#watches.has(id)) return "mvcc: duplicate watch ID provided on the WatchStream";
    if (id === NO_WATCH) return `kvraft: watch ID ${NO_WATCH} is reserved for responses to all watches; choose another`;
    if (weights.fits(this.#call.holder, weight)) return undefined;
    return `kvraft: this node has reached its limit of ${weights.limit} watches; cancel some, or raise maxWatches`;
  }

  /** An unknown id gets no response, as in etcd. */
  #cancel(watchId: Int64): void {
    const watch = this.#watches.get(watchId);
    if (watch === undefined) return;
    this.#remove(watch);
    this.#outbox.push(
      { header: this.#host.replica.header(), watchId, canceled: true },
      /* bytes */ 0,
      /* sender */ watch,
    );
  }

  #remove(watch: Watch): void {
    if (this.#watches.get(watch.id) !== watch) return;
    const host = this.#host;
    this.#watches.delete(watch.id);
    this.#lagging.delete(watch);
    this.#future.delete(watch);
    this.#wantingNotifications.delete(watch);
    host.feed.delete(watch);
    host.watchCount--;
    host.weights.change(this.#call.holder, -watch.weight);
    host.slice.spend(WATCH_STEPS);
  }

  // ---- events -------------------------------------------------------------------------------------------------------

  /** The feed calls this, through the watch, with a synced watch's events of one revision. */
  onEvents(watch: Watch, batch: Batch, header: ResponseHeader): void {
    if (this.#isClosed) return;
    this.#holdIfUnconfirmed();
    const revision = header.revision as number;
    const needsNoQueue = this.#outbox.isIdle && !isFragmented(watch, batch);
    // Lagging watches are served only when the outbox is empty. So while there are any, new events are not queued: a
    // steady flow of them would starve those watches.
    const mayQueue = (): boolean => this.#lagging.size === 0 && this.#outbox.hasRoom(batch.bytes);
    try {
      if (batch.bytes > this.#host.responses.maxBytes) {
        // The events of this revision are too large for any response. "Compacted" makes the client list the keys again.
        this.#endAsCompacted(watch, revision + 1);
      } else if (needsNoQueue || mayQueue()) {
        this.#deliver(watch, batch, header);
      } else {
        this.fallBehind(watch, revision);
      }
    } catch (error) {
      this.end(error as Error);
    }
  }

  fallBehind(watch: Watch, revision: number): void {
    this.#host.feed.delete(watch);
    this.#host.slice.spend(1);
    watch.next = revision;
    this.#lagging.add(watch);
    this.#host.wake(this);
  }

  /**
   * The outbox calls this, through the watch, just before it sends one of the watch's responses. If the caller has lost
   * the right to read the range, this removes the watch and returns a cancellation to send instead. For the watch's
   * later responses it returns undefined, which drops them.
   */
  authorize(watch: Watch, response: WatchResponse): WatchResponse | undefined {
    if (watch.isDenied) return undefined;
    const cancelReason = watch.denial(this.#call.rights);
    if (cancelReason === undefined) return response;
    watch.isDenied = true;
    this.#remove(watch);
    return { header: this.#host.replica.header(0), watchId: watch.id, canceled: true, cancelReason };
  }

  /** Sends the watch's events up to the header's revision. */
  #deliver(watch: Watch, batch: Batch, header: ResponseHeader): void {
    const { bytes, cuts = [], events } = batch;
    const watchId = watch.id;
    const revision = header.revision as number;
    watch.next = revision + 1;
    watch.isIdle = false;
    if (revision > this.#minProgressRevision) this.#minProgressRevision = revision;
    if (!isFragmented(watch, batch)) return this.#outbox.push({ header, watchId, events }, bytes, watch);
    // The fragments are queued together, because clients cannot handle another response between them.
    for (const [i, start] of [0, ...cuts].entries()) {
      const response = { header, watchId, fragment: i < cuts.length, events: events.slice(start, cuts[i]) };
      this.#outbox.enqueue(response, Math.floor(bytes / (cuts.length + 1)), watch);
    }
    this.#host.wake(this);
  }

  /** The header has no revision, as in etcd, so that no client resumes from it. */
  #endAsCompacted(watch: Watch, compactRevision: number): void {
    this.#remove(watch);
    const header = this.#host.replica.header(0);
    this.#outbox.push({ header, watchId: watch.id, canceled: true, compactRevision }, 0, watch);
  }

  /**
   * Sends a lagging watch one page of the history. Afterwards the watch is synced, has been cancelled, or has moved to
   * the back of the lagging watches.
   */
  *#catchUp(watch: Watch): Generator<void> {
    const { feed, replica, responses, slice } = this.#host;
    const { store } = replica;
    slice.spend(WATCH_STEPS);
    this.#droppedPageBytes = 0;
    const oldest = oldestWatchable(store);
    if (watch.next < oldest) return this.#endAsCompacted(watch, oldest);

    const usualBytes = Math.max(MIN_PAGE_BYTES, Math.min(MAX_PAGE_BYTES, responses.free / 2));
    const maxBytes = this.#lagging.size > 1 && this.#lagging.isFirstTurn(watch) ? FIRST_PAGE_BYTES : usualBytes;
    const page = yield* readPage(store, watch, maxBytes, slice);
    if (!this.#lagging.has(watch) || this.#isClosed) return;

    // The watch's turn ends, and is charged with the bytes that it has read. There is no page if the history has
    // dropped its revisions during the read. The watch's next turn then finds out whether it has been compacted.
    this.#lagging.requeue(watch, page?.batch.bytes ?? 0);
    if (page === undefined) return;
    if (this.#holdIfUnconfirmed()) return;

    const { batch, revision } = page;
    if (batch.bytes > responses.maxBytes) return this.#endAsCompacted(watch, revision + 1);
    // If the page must be queued and finds no room, it is dropped, and read again once there is room.
    const mustQueue = !this.#outbox.isIdle || isFragmented(watch, batch);
    if (mustQueue && !this.#outbox.hasRoom(batch.bytes)) {
      this.#droppedPageBytes = batch.bytes;
      return;
    }

    // Advance the watch here, because a page without events does not reach `#deliver`.
    watch.next = revision + 1;
    this.#minProgressRevision = Math.max(this.#minProgressRevision, revision);
    if (watch.next > store.revision) {
      this.#lagging.delete(watch);
      feed.add(watch);
    }
    if (batch.events.length > 0) this.#deliver(watch, batch, replica.header(revision));
  }

  // ---- progress -----------------------------------------------------------------------------------------------------

  #scheduleProgress(): void {
    if (this.#progressRequests === 0 || this.#isProgressScheduled) return;
    const { feed, replica } = this.#host;

    // A client resumes all its watches after the revision of a progress response. That would move a watch that starts
    // in the future back before its start, so the response waits until the store has reached every such start.
    for (const watch of this.#future) {
      if (watch.next > replica.store.revision + 1) return this.#retryLater();
      this.#minProgressRevision = Math.max(this.#minProgressRevision, watch.next - 1);
      this.#future.delete(watch);
    }

    this.#isProgressScheduled = true;
    feed.afterBacklog(() => {
      this.#isProgressScheduled = false;
      try {
        this.#sendProgress();
      } catch (error) {
        this.end(error as Error);
      }
    });
  }

  /** Answers the progress requests if every watch has had its events up to the feed's revision. */
  #sendProgress(): void {
    const { feed, replica, slice } = this.#host;
    const revision = feed.dispatched;
    if (this.#holdIfUnconfirmed()) return;
    // This throws, and so ends the stream, if the user or its credential has been revoked.
    this.#call.rights.login?.check();
    if (this.#lagging.size > 0 || this.#future.size > 0 || revision < this.#minProgressRevision) {
      return this.#host.wake(this);
    }
    const response = { header: replica.header(revision), watchId: NO_WATCH };
    while (this.#progressRequests > 0 && this.#outbox.hasRoom(0)) {
      this.#progressRequests--;
      this.#outbox.push(response);
      if (slice.isSpent) break;
    }
    if (this.#progressRequests > 0) this.#host.wake(this);
  }

  #scheduleNotifications(): void {
    if (this.#wantingNotifications.size === 0) return;
    this.#notifyTimer ??= this.#host.replica.runtime.clock.setTimeout(() => {
      this.#notifyTimer = undefined;
      this.#notificationRound ??= this.#wantingNotifications.values();
      this.#scheduleNotifications();
      this.#host.wake(this);
    }, PROGRESS_INTERVAL_MS);
  }

  #notifyNext(round: Iterator<Watch>): void {
    const { feed, replica, slice } = this.#host;
    const watch = round.next().value as Watch | undefined;
    if (watch === undefined) {
      this.#notificationRound = undefined;
      return;
    }
    const { dispatched } = feed;
    const isDue = watch.isIdle && !this.#lagging.has(watch) && watch.next <= dispatched + 1;
    // A new interval begins. The watch counts as idle until `#deliver` sends it an event.
    watch.isIdle = true;
    slice.spend(1);
    if (isDue) this.#outbox.push({ header: replica.header(dispatched), watchId: watch.id }, 0, watch);
  }
}

/** Whether the events are sent as several responses. `cuts` has the index of the first event of each later fragment. */
function isFragmented(watch: Watch, batch: Batch): boolean {
  return watch.wantsFragments && batch.cuts !== undefined;
}
