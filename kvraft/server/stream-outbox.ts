// The events of one watch stream that its client has not acknowledged, and the order in which they are sent.
//
// This is priority queuing with three FIFO lanes. In the order of their priority, they hold:
// 1. `#permits`: the results of lock waiters.
// 2. `#fresh`: the events of watches that have little waiting.
// 3. `#backlog`: the events of busy watches.
// So a lock waiter or a quiet watch waits only for the reply that is already on its way, which has a few MiB at most.
//
// The events of one subscription never overtake each other. If a reply has left out the oldest event, the next reply is
// filled by age instead of priority, so that no lane starves. An event gets its number when it enters a reply, and that
// reply is repeated until the client acknowledges it.

import { Queue } from "../../runtime/index.js";
import { decodedRevision, type StoredRevision } from "../store/items/stored-rows.js";
import { ChangesEventAt, EVENT_KIND_AT, EventKind, type StreamEvent } from "../stream-protocol.js";

/** A watch may always queue this many bytes, and they go ahead of the backlog of other watches. */
export const GUARANTEED_BYTES = 1024;
/**
 * If several watches get the same changes, a reply holds them once, and the other events are *repeated* events that
 * refer to them. That is not worth it for fewer bytes than this.
 */
const MIN_REPEATED_BYTES = 512;
/** Repeated changes count as this fraction of their size, because the client makes a copy for each watch. */
const REPEATED_FRACTION = 1 / 16;

/** The subscription that an event belongs to. */
export interface EventOwner {
  readonly id: number;
  /** The subscription's events are sent only to a caller that may read this prefix. */
  readonly prefix: string;
  /** The bytes of its events that are not acknowledged. */
  queuedBytes: number;
  /** The part of `queuedBytes` that is in no reply yet. */
  unsentBytes: number;
  /** Whether its last event has gone into the backlog. */
  isBacklogged: boolean;
}

/** An event as it is queued. */
export type StoredEvent = StreamEvent | readonly [id: number, kind: typeof EventKind.changes, changes: StoredRevision];

interface QueuedEvent {
  readonly event: StoredEvent;
  readonly subscription: EventOwner;
  readonly bytes: number;
  /** Each watch that keeps up with the store had queued all its changes before this revision ahead of this event. */
  readonly nextRevision: number;
  /** The number of events that were queued before this one. */
  readonly serial: number;
}

type Lane = Queue<QueuedEvent>;

/** Returns the reason why the polling client may not read a prefix, or null if it may. */
export type ReadCheck = (prefix: string) => string | null;

export class StreamOutbox {
  /** The bytes of all events that are not acknowledged. */
  bytes = 0;
  readonly #permits: Lane = new Queue();
  readonly #fresh: Lane = new Queue();
  readonly #backlog: Lane = new Queue();
  readonly #lanes = [this.#permits, this.#fresh, this.#backlog];
  /** The events of the last reply. */
  readonly #currentReply: Lane = new Queue();
  /** The bytes that the last reply counts as. */
  #replyBytes = 0;
  #pushed = 0;
  #acknowledged = 0;
  #goesByAge = false;

  get hasEvents(): boolean {
    return this.#acknowledged < this.#pushed;
  }

  get hasPermits(): boolean {
    return this.#permits.length > 0;
  }

  /**
   * How far the replies have got: the watches that keep up with the store have been sent all changes before this
   * revision. The oldest event that still waits for a reply decides that. If none waits, it is undefined.
   */
  get nextRevision(): number | undefined {
    return this.#oldestLane()?.at(0)?.nextRevision;
  }

  push(subscription: EventOwner, event: StoredEvent, bytes: number, nextRevision: number): void {
    if (subscription.isBacklogged) {
      // It stays in the backlog while it has events there, because a new event must not overtake them.
      subscription.isBacklogged = subscription.unsentBytes > 0;
    } else {
      subscription.isBacklogged = subscription.unsentBytes >= GUARANTEED_BYTES;
    }

    this.#laneFor(subscription, event).push({ event, subscription, bytes, nextRevision, serial: this.#pushed });
    this.#pushed++;
    subscription.unsentBytes += bytes;
    subscription.queuedBytes += bytes;
    this.bytes += bytes;
  }

  /**
   * Drops the events that the client has, and calls `onEmptied` for each subscription that has none left. Returns false
   * for a delayed duplicate of an earlier poll.
   */
  acknowledge(received: number, onEmptied: (subscription: EventOwner) => void): boolean {
    for (; this.#acknowledged < received && this.#currentReply.length > 0; this.#acknowledged++) {
      const { subscription, bytes } = this.#currentReply.shift() as QueuedEvent;
      subscription.queuedBytes -= bytes;
      this.bytes -= bytes;
      if (subscription.queuedBytes === 0) onEmptied(subscription);
    }
    return received === this.#acknowledged;
  }

  /**
   * Returns the events of the current reply, and the bytes that they count as. If the client has acknowledged the last
   * reply, this begins a new one with the events that fit into `maxBytes`, but at least one.
   */
  reply(maxBytes: number, check: ReadCheck): { events: StreamEvent[]; bytes: number } {
    if (this.#currentReply.length === 0) this.#beginReply(maxBytes);

    const positions = new Map<string, number>();
    const events = Array.from(this.#currentReply, (queued, position): StreamEvent => {
      const { id, prefix } = queued.subscription;
      const why = check(prefix);
      if (why !== null) return [id, EventKind.denied, why];

      const dedupKey = this.#dedupKeyOf(queued);
      if (dedupKey === undefined) return decodedEvent(queued.event);
      const earlier = positions.get(dedupKey);
      if (earlier !== undefined) return [id, EventKind.repeated, earlier];
      positions.set(dedupKey, position);
      return decodedEvent(queued.event);
    });
    return { events, bytes: this.#replyBytes };
  }

  #beginReply(maxBytes: number): void {
    const oldest = this.#oldestLane()?.at(0);
    const dedupKeys = new Set<string>();
    this.#replyBytes = 0;
    for (let lane = this.#nextLane(); lane !== undefined; lane = this.#nextLane()) {
      const queued = lane.at(0) as QueuedEvent;
      const dedupKey = this.#dedupKeyOf(queued);
      const isRepeated = dedupKey !== undefined && dedupKeys.has(dedupKey);
      const bytes = isRepeated ? queued.bytes * REPEATED_FRACTION : queued.bytes;
      if (this.#currentReply.length > 0 && this.#replyBytes + bytes > maxBytes) break;

      if (dedupKey !== undefined) dedupKeys.add(dedupKey);
      lane.shift();
      this.#currentReply.push(queued);
      this.#replyBytes += bytes;
      queued.subscription.unsentBytes -= queued.bytes;
    }

    // If the oldest event is still waiting, the next reply goes by age.
    this.#goesByAge = oldest !== undefined && this.#oldestLane()?.at(0) === oldest;
  }

  #laneFor(subscription: EventOwner, event: StoredEvent): Lane {
    if (event[EVENT_KIND_AT] === EventKind.permit) return this.#permits;
    return subscription.isBacklogged ? this.#backlog : this.#fresh;
  }

  #nextLane(): Lane | undefined {
    return this.#goesByAge ? this.#oldestLane() : this.#lanes.find((lane) => lane.length > 0);
  }

  #oldestLane(): Lane | undefined {
    let oldest: Lane | undefined;
    for (const lane of this.#lanes) if (firstSerialOf(lane) < firstSerialOf(oldest)) oldest = lane;
    return oldest;
  }

  /** Returns a key that events with the same changes share, or undefined if the event is always sent in full. */
  #dedupKeyOf({ event, subscription, bytes }: QueuedEvent): string | undefined {
    if (bytes < MIN_REPEATED_BYTES || event[EVENT_KIND_AT] !== EventKind.changes) return;
    const [revision] = event[ChangesEventAt.changes];
    return `${revision} ${subscription.prefix}`;
  }
}

function firstSerialOf(lane: Lane | undefined): number {
  return lane?.at(0)?.serial ?? Infinity;
}

function decodedEvent(event: StoredEvent): StreamEvent {
  if (event[EVENT_KIND_AT] !== EventKind.changes) return event;
  const [id, kind, changes] = event;
  return [id, kind, decodedRevision(changes)];
}
