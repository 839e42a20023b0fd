// One client's watch stream on the leader: its subscriptions, and the events that the client has not acknowledged.
//
// A stream multiplexes a client's watches and lock waiters over one long poll (kvraft/stream-protocol.ts). A *synced*
// watch has caught up with the store, and gets its changes as they are applied (store/watches/fanout.ts). When the
// client falls behind, the watch stops queuing and catches up from the history later, at the client's pace. That
// backpressure applies per watch, so a busy watch cannot push a quiet one on the same stream out of the history. A new
// subscription gets its first step of catching up at once, however full the stream is.
//
//     newcomer ──► lagging (reads pages of the history) ◄──► synced (gets changes as they are applied)
//
// stream-hub.ts owns the streams, and decides when each may work and reply.

import { ChangesResultAt } from "../commands.js";
import type { Subscriber } from "../store/watches/fanout.js";
import type { KvStore } from "../store/kv-store.js";
import { bytesOfRow, storedChangesFrom } from "../store/reads.js";
import type { StoredRevision } from "../store/items/stored-rows.js";
import { EventKind, type StreamEvent } from "../stream-protocol.js";
import { GUARANTEED_BYTES, StreamOutbox, type ReadCheck, type EventOwner, type StoredEvent } from "./stream-outbox.js";

/**
 * The overhead in bytes that is counted for each event and each changed key.
 *
 * Streams also measure their *work*, or CPU time, in bytes: an event of 500 bytes is 500 units of work. Work that
 * produces no event counts as the number of empty events that would take as long.
 */
export const EVENT_BYTES = 100;

// Backpressure begins when one watch, one stream, or all streams together have queued this many bytes.
const MAX_WATCH_BYTES = 4 << 20;
const MAX_STREAM_BYTES = 16 << 20;
const MAX_TOTAL_BYTES = 64 << 20;

/**
 * The limits above never stop a stream that has queued less than this, so that slow clients cannot starve the others.
 * In the same way, they never stop a watch that has queued less than `GUARANTEED_BYTES`.
 */
const GUARANTEED_STREAM_BYTES = 64 << 10;

/** A stream that has queued less than this, and has no lagging watch, is served ahead of busy streams. */
const LIGHT_STREAM_BYTES = 16 << 10;
/**
 * The store indexes its history lazily, when a read first needs it. One slice indexes this many changes, which takes a
 * few milliseconds.
 */
export const MAX_INDEXED_AT_ONCE = 4096;

/** The work of reading a page of the history: to find its start, and to visit each record. */
const SEEK_WORK = 4 * EVENT_BYTES;
const RECORD_WORK = EVENT_BYTES / 8;
/** As the work that a step has done, this uses up any budget, so the server yields to the event loop. */
const WHOLE_BUDGET = Infinity;

/** The services that a stream needs from the server that owns it. */
export interface StreamHost {
  readonly store: KvStore;
  /** The bytes queued in all streams. */
  queuedBytes: number;
  /** Called when the stream has events to send, or subscriptions that have to catch up. */
  onReady(stream: ServerStream): void;
  /** Called when a subscription has sent its last event. */
  onEnded(stream: ServerStream, subscription: Subscription): void;
}

/** A watch or a lock waiter. */
export interface Subscription extends EventOwner {
  /** The number of watches that the subscription counts as, toward `maxWatches`. */
  readonly weight: number;
  /**
   * Does one step of catching up with the store, and returns the work done. Once caught up, the subscription leaves
   * `lagging`. `isBelowLimits` is false under backpressure, and then it queues `GUARANTEED_BYTES` at most.
   */
  catchUp(isBelowLimits: boolean): number;
  /** Stops listening to the store. */
  detach(): void;
}

export class ServerStream {
  readonly host: StreamHost;
  readonly user: string;
  /** The user's name and the client's token, by which the server finds the stream. */
  readonly key: string;
  /** A random number that tells this stream from an earlier one with the same key. */
  readonly epoch: number;
  readonly subscriptions = new Map<number, Subscription>();
  /** Subscriptions that have not had their first step of catching up. */
  readonly newcomers = new Set<Subscription>();
  /** Subscriptions that have to catch up, served round-robin. */
  readonly lagging = new Set<Subscription>();
  /** When the client last used the stream. */
  usedAt = 0;
  isClosed = false;
  readonly #outbox = new StreamOutbox();
  /** The ids of the subscriptions that have ended, until their last event is acknowledged. */
  readonly #ending = new Set<number>();

  constructor(host: StreamHost, user: string, key: string, epoch: number) {
    this.host = host;
    this.user = user;
    this.key = key;
    this.epoch = epoch;
  }

  get hasEvents(): boolean {
    return this.#outbox.hasEvents;
  }

  /** Whether any subscription has to catch up. */
  get isBehind(): boolean {
    return this.newcomers.size > 0 || this.lagging.size > 0;
  }

  /**
   * Whether the stream has a new subscription, or a lock waiter's result (a permit) to send, or so little to send that
   * it need not wait behind busy streams.
   */
  get isUrgent(): boolean {
    const isLight = this.lagging.size === 0 && this.#outbox.bytes < LIGHT_STREAM_BYTES;
    return isLight || this.newcomers.size > 0 || this.#outbox.hasPermits;
  }

  /**
   * Whether the stream has this subscription. A subscription that has ended counts until its last event is
   * acknowledged. Otherwise a retry could create it again, and the new events could overtake the queued ones.
   */
  has(id: number): boolean {
    return this.subscriptions.has(id) || this.#ending.has(id);
  }

  /**
   * Whether a synced watch may queue a change. A watch with little queued always may, whatever other watches have
   * queued.
   */
  mayQueue(watch: Subscription): boolean {
    return watch.queuedBytes < GUARANTEED_BYTES || this.#isBelowLimits(watch);
  }

  #isBelowLimits({ queuedBytes }: Subscription): boolean {
    const { bytes } = this.#outbox;
    if (bytes < GUARANTEED_STREAM_BYTES) return true;
    return queuedBytes < MAX_WATCH_BYTES && bytes < MAX_STREAM_BYTES && this.host.queuedBytes < MAX_TOTAL_BYTES;
  }

  push(subscription: Subscription, event: StoredEvent, bytes = EVENT_BYTES): void {
    if (this.isClosed) return;
    this.#outbox.push(subscription, event, bytes, this.#firstUndispatchedRevision());
    this.host.queuedBytes += bytes;
    this.host.onReady(this);
  }

  /** Queues the last event of a subscription. */
  end(subscription: Subscription, event: StreamEvent): void {
    this.push(subscription, event);
    this.#ending.add(subscription.id);
    this.host.onEnded(this, subscription);
  }

  /** Drops the events that the client has. Returns false for a delayed duplicate of an earlier poll. */
  acknowledge(received: number): boolean {
    const bytesBefore = this.#outbox.bytes;
    const isCurrent = this.#outbox.acknowledge(received, ({ id }) => this.#ending.delete(id));
    const freedBytes = bytesBefore - this.#outbox.bytes;
    this.host.queuedBytes -= freedBytes;
    return isCurrent;
  }

  /**
   * Lets subscriptions catch up until `maxWork` is done or they reach a limit of queued bytes. Returns the work done.
   */
  catchUp(maxWork: number): number {
    let work = 0;
    for (const subscription of this.newcomers) {
      if (work >= maxWork) break;
      this.newcomers.delete(subscription);
      this.lagging.add(subscription);
      work += subscription.catchUp(this.#isBelowLimits(subscription));
    }
    for (const subscription of this.lagging) {
      if (work >= maxWork) break;
      if (this.#isBelowLimits(subscription)) {
        work += subscription.catchUp(true);
      } else if (subscription.queuedBytes < MAX_WATCH_BYTES) {
        // This subscription is below its own limit, so the limit of the stream or of all streams was reached. No other
        // subscription can catch up either.
        break;
      }
    }
    return work;
  }

  /**
   * Returns the next reply, whose events stay queued until they are acknowledged. With that reply, the synced watches
   * have all their changes before the revision `next`.
   */
  reply(maxBytes: number, check: ReadCheck): { events: StreamEvent[]; next: number; bytes: number } {
    const { events, bytes } = this.#outbox.reply(maxBytes, check);
    return { events, next: this.#outbox.nextRevision ?? this.#firstUndispatchedRevision(), bytes };
  }

  /**
   * Closes the stream and discards its queued events. The server detaches its subscriptions later, a batch at a time.
   */
  close(): void {
    this.host.queuedBytes -= this.#outbox.bytes;
    this.isClosed = true;
  }

  /** Returns the first revision whose changes the store has not handed to all synced watches yet. */
  #firstUndispatchedRevision(): number {
    const { fanout, revision } = this.host.store;
    return fanout.firstPending ?? revision + 1;
  }
}

/** Long prefixes count as several watches, so that `maxWatches` bounds memory. */
export function weightOf(prefix: string): number {
  return 1 + (prefix.length >> 8);
}

export class StreamWatch implements Subscription, Subscriber {
  readonly #stream: ServerStream;
  readonly id: number;
  readonly prefix: string;
  /** The revision from which the watch catches up, or from which it became synced. */
  next: number;

  // The stream's outbox keeps these counts for each subscription; see `EventOwner` in stream-outbox.ts.
  queuedBytes = 0;
  unsentBytes = 0;
  isBacklogged = false;

  constructor(stream: ServerStream, id: number, prefix: string, from: number) {
    this.#stream = stream;
    this.id = id;
    this.prefix = prefix;
    this.next = from;
  }

  get weight(): number {
    return weightOf(this.prefix);
  }

  /** The store calls this for each revision that concerns a synced watch. */
  onChanges(changes: StoredRevision, bytes: number): void {
    const stream = this.#stream;
    const size = bytes + changes.length * EVENT_BYTES;
    if (stream.mayQueue(this)) {
      stream.push(this, [this.id, EventKind.changes, changes], size);
      return;
    }

    // The client is too slow. The watch stops listening, and will read this revision from the history later.
    this.detach();
    this.next = changes[0];
    stream.lagging.add(this);
    stream.push(this, [this.id, EventKind.lagging, this.next]);
  }

  /** The store calls this in place of `onChanges` for a revision with too many changes to deliver. */
  onTooLarge(revision: number): void {
    this.#stream.end(this, [this.id, EventKind.compacted, revision, revision + 1]);
  }

  catchUp(isBelowLimits: boolean): number {
    const stream = this.#stream;
    const { history, revision } = stream.host.store;

    // The history must be indexed before the watch can read it.
    if (history.countUnindexedFrom(this.next) > MAX_INDEXED_AT_ONCE) {
      history.index(MAX_INDEXED_AT_ONCE);
      stream.host.onReady(stream);
      return WHOLE_BUDGET;
    }

    // `history.steps` counts the records that all reads have visited so far.
    const recordsBefore = history.steps;
    const bytesBefore = this.queuedBytes;
    const page = this.#nextPage(isBelowLimits);
    stream.lagging.delete(this);
    // A page of one element means that the revision is compacted. That element is the oldest available revision.
    if (page.length === 1) {
      stream.end(this, [this.id, EventKind.compacted, this.next, page[0]]);
    } else {
      for (const changes of page[ChangesResultAt.changes]) {
        stream.push(this, [this.id, EventKind.changes, changes], bytesOfRevision(changes));
      }
      this.next = page[ChangesResultAt.next];
      if (this.next <= revision) {
        stream.lagging.add(this);
      } else {
        this.#becomeSynced();
      }
    }

    const eventBytes = this.queuedBytes - bytesBefore;
    const visitedRecords = history.steps - recordsBefore;
    return eventBytes + visitedRecords * RECORD_WORK + SEEK_WORK;
  }

  /**
   * Starts to listen to the store, and tells the client. The event names the last recall (a notice that a diverged
   * replica may have served wrong data), so that the client knows that this recall precedes the watch.
   */
  #becomeSynced(): void {
    const { store } = this.#stream.host;
    store.fanout.add(this);
    const { recall } = store.hooks;
    this.#stream.push(this, recall ? [this.id, EventKind.synced, recall.index] : [this.id, EventKind.synced]);
  }

  #nextPage(isBelowLimits: boolean): ReturnType<typeof storedChangesFrom> {
    const { history, revision, view } = this.#stream.host.store;
    const nothing = [this.next, []] as const;
    if (this.next > revision) return nothing;
    // For a compacted revision the result has no changes, so it needs no room in the queue.
    if (isBelowLimits || this.next < history.oldest) return storedChangesFrom(view, this.prefix, this.next);

    // Under backpressure, the watch reads only its guaranteed bytes. `storedChangesFrom` reports a revision that
    // exceeds them as if it were compacted. Here that only means that the watch has to wait.
    const page = storedChangesFrom({ ...view, maxReplyBytes: GUARANTEED_BYTES }, this.prefix, this.next);
    return page.length === 1 ? nothing : page;
  }

  detach(): void {
    this.#stream.host.store.fanout.delete(this);
  }
}

function bytesOfRevision([, ...rows]: StoredRevision): number {
  return rows.reduce((bytes, row) => bytes + EVENT_BYTES + bytesOfRow(row), EVENT_BYTES);
}
