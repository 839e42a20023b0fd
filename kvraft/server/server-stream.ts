// One client's watch stream on the leader: its subscriptions, and the events that the client has not acknowledged.
//
// A synced watch gets its changes from the fan-out as they are applied. When the client falls behind, the watch stops queuing
// and catches up from the history later, at the client's pace. That backpressure applies per watch, so a busy watch cannot push
// a quiet one on the same stream out of the history.

import { Internal, Queue } from "../../runtime/index.js";
import { ChangesResultAt } from "../commands.js";
import type { Subscriber } from "../store/fanout.js";
import type { KvStore } from "../store/kv-store.js";
import { bytesOfRow, storedChangesFrom } from "../store/reads.js";
import { decodedRevision, type StoredRevision } from "../store/stored-rows.js";
import { EVENT_KIND_AT, EventKind, type StreamEvent } from "../stream-protocol.js";

/** The overhead in bytes of each event and each changed key. The CPU budget per event loop turn is measured in these bytes too. */
export const STEP_BYTES = 100;
/** A watch may always queue this many bytes. Beyond that, the limits per watch, per stream and for all streams apply. */
const GUARANTEED_BYTES = 1024;
const MAX_WATCH_BYTES = 4 << 20;
const MAX_STREAM_BYTES = 16 << 20;
const MAX_GROUP_BYTES = 64 << 20;
/** A stream may queue this many bytes even if other clients have used up the limit for all streams. */
const GUARANTEED_STREAM_BYTES = 64 << 10;
/** Indexing this many changes of the history takes a few milliseconds. */
export const MAX_INDEXED_AT_ONCE = 4096;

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
export interface Subscription {
  readonly id: number;
  /** The subscription's events are sent only to a caller that may read this prefix. */
  readonly prefix: string;
  /** The number of watches that the subscription counts as, toward `maxWatches`. */
  readonly weight: number;
  queuedBytes: number;
  /** Does one step of catching up with the store, and returns its cost. Once caught up, the subscription leaves `lagging`. */
  catchUp(): number;
  /** Stops listening to the store. */
  detach(): void;
}

/** An event as it is queued. */
type StoredEvent = StreamEvent | readonly [id: number, kind: typeof EventKind.changes, changes: StoredRevision];

interface QueuedEvent {
  readonly event: StoredEvent;
  readonly subscription: Subscription;
  readonly bytes: number;
  /** When the event was queued, the watches had been handed every revision before this one. */
  readonly next: number;
}

/** Returns the reason why the polling client may not read a prefix, or null if it may. */
export type ReadCheck = (prefix: string) => string | null;

export class ServerStream {
  readonly host: StreamHost;
  readonly user: string;
  readonly key: string;
  readonly epoch: number;
  readonly subscriptions = new Map<number, Subscription>();
  /** Subscriptions that have to catch up, served round-robin. */
  readonly lagging = new Set<Subscription>();
  /** When the client last used the stream. */
  usedAt = 0;
  isClosed = false;
  readonly #events = new Queue<QueuedEvent>();
  #acknowledged = 0;
  #bytes = 0;

  constructor(host: StreamHost, user: string, key: string, epoch: number) {
    this.host = host;
    this.user = user;
    this.key = key;
    this.epoch = epoch;
  }

  get hasEvents(): boolean {
    return this.#events.length > 0;
  }

  /** Whether a synced watch may queue a change of this size. Its first one always fits, whatever other watches have queued. */
  hasCapacity(watch: Subscription, bytes: number): boolean {
    return watch.queuedBytes === 0 || watch.queuedBytes + bytes <= GUARANTEED_BYTES || this.#isBelowLimits(watch);
  }

  #isBelowLimits({ queuedBytes }: Subscription): boolean {
    if (this.#bytes < GUARANTEED_STREAM_BYTES) return true;
    return queuedBytes < MAX_WATCH_BYTES && this.#bytes < MAX_STREAM_BYTES && this.host.queuedBytes < MAX_GROUP_BYTES;
  }

  push(subscription: Subscription, event: StoredEvent, bytes = STEP_BYTES): void {
    if (this.isClosed) return;
    this.#events.push({ event, subscription, bytes, next: this.#nextToDispatch() });
    this.#count(subscription, bytes);
    this.host.onReady(this);
  }

  /** Queues the last event of a subscription. */
  end(subscription: Subscription, event: StreamEvent): void {
    this.push(subscription, event);
    this.host.onEnded(this, subscription);
  }

  /** Drops the events that the client has. Returns false for a delayed duplicate of an earlier poll. */
  acknowledge(received: number): boolean {
    for (; this.#acknowledged < received && this.hasEvents; this.#acknowledged++) {
      const { subscription, bytes } = this.#events.shift() as QueuedEvent;
      this.#count(subscription, -bytes);
    }
    return received === this.#acknowledged;
  }

  /** Lets lagging subscriptions catch up until `maxWork` is done or they run out of capacity. Returns the work done. */
  catchUp(maxWork: number): number {
    let work = 0;
    for (const subscription of this.lagging) {
      if (work >= maxWork) break;
      if (this.#isBelowLimits(subscription)) work += subscription.catchUp();
      // This subscription has room, so the stream's or the server's buffer is full, and no other subscription can catch up either.
      else if (subscription.queuedBytes < MAX_WATCH_BYTES) break;
    }
    return work;
  }

  /** Returns the oldest events that fit into `maxBytes`, but at least one. They stay queued until they are acknowledged. */
  peek(maxBytes: number, check: ReadCheck): { events: StreamEvent[]; next: number; bytes: number } {
    const events: StreamEvent[] = [];
    let bytes = 0;
    let queued = this.#events.at(0);
    for (
      ;
      queued !== undefined && (bytes === 0 || bytes + queued.bytes <= maxBytes);
      queued = this.#events.at(events.length)
    ) {
      const why = check(queued.subscription.prefix);
      events.push(why === null ? decodedEvent(queued.event) : [queued.subscription.id, EventKind.denied, why]);
      bytes += queued.bytes;
    }
    return { events, next: queued?.next ?? this.#nextToDispatch(), bytes };
  }

  /** Closes the stream and discards its queued events. The server detaches its subscriptions later, a batch at a time. */
  close(): void {
    this.host.queuedBytes -= this.#bytes;
    this.isClosed = true;
  }

  #nextToDispatch(): number {
    const { fanout, revision } = this.host.store;
    return fanout.firstPending ?? revision + 1;
  }

  #count(subscription: Subscription, bytes: number): void {
    subscription.queuedBytes += bytes;
    this.#bytes += bytes;
    this.host.queuedBytes += bytes;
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
  next: number;
  queuedBytes = 0;

  constructor(stream: ServerStream, id: number, prefix: string, from: number) {
    this.#stream = stream;
    this.id = id;
    this.prefix = prefix;
    this.next = from;
  }

  get weight(): number {
    return weightOf(this.prefix);
  }

  onChanges(changes: StoredRevision, bytes: number): void {
    const stream = this.#stream;
    const size = bytes + changes.length * STEP_BYTES;
    if (stream.hasCapacity(this, size)) return stream.push(this, [this.id, EventKind.changes, changes], size);
    this.detach();
    this.next = changes[0];
    stream.lagging.add(this);
    stream.push(this, [this.id, EventKind.lagging, this.next]);
  }

  onTooLarge(revision: number): void {
    this.#stream.end(this, [this.id, EventKind.compacted, revision, revision + 1]);
  }

  catchUp(): number {
    const stream = this.#stream;
    const { fanout, history, revision, view } = stream.host.store;
    if (history.unindexedFor(this.next) > MAX_INDEXED_AT_ONCE) {
      history.index(MAX_INDEXED_AT_ONCE);
      stream.host.onReady(stream);
      return Infinity;
    }
    const stepsBefore = history.steps;
    const bytesBefore = this.queuedBytes;
    const page = this.next > revision ? ([this.next, []] as const) : storedChangesFrom(view, this.prefix, this.next);
    stream.lagging.delete(this);
    if (page.length === 1) stream.end(this, [this.id, EventKind.compacted, this.next, page[0]]);
    else {
      for (const changes of page[ChangesResultAt.changes])
        stream.push(this, [this.id, EventKind.changes, changes], bytesOfRevision(changes));
      this.next = page[ChangesResultAt.next];
      if (this.next <= revision) stream.lagging.add(this);
      else {
        fanout.add(this);
        const { recall } = stream.host.store[Internal.hooks];
        stream.push(this, recall ? [this.id, EventKind.synced, recall.index] : [this.id, EventKind.synced]);
      }
    }
    // Estimates the CPU cost: visiting a history record is much cheaper than an event, and the initial seek costs several events.
    return this.queuedBytes - bytesBefore + ((history.steps - stepsBefore) / 8 + 4) * STEP_BYTES;
  }

  detach(): void {
    this.#stream.host.store.fanout.delete(this);
  }
}

function decodedEvent(event: StoredEvent): StreamEvent {
  if (event[EVENT_KIND_AT] !== EventKind.changes) return event;
  const [id, kind, changes] = event;
  return [id, kind, decodedRevision(changes)];
}

function bytesOfRevision([, ...rows]: StoredRevision): number {
  return rows.reduce((bytes, row) => bytes + STEP_BYTES + bytesOfRow(row), STEP_BYTES);
}
