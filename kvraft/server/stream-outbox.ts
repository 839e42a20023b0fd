// The events of one watch stream that its client has not acknowledged, and the order in which they are sent.
//
// Priority queuing with three FIFO lanes: the results of lock waiters (permits), the first events of each watch, and
// the backlog. The events of one subscription never overtake each other. If a reply has left out the oldest event, the
// next one goes by age, so that no lane starves. An event gets its number when it enters a reply, and that reply is
// repeated until the client acknowledges it.
//
// So lock waiters and quiet watches wait only for the few MiB that are already on their way.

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
export interface Sender {
  readonly id: number;
  /** The subscription's events are sent only to a caller that may read this prefix. */
  readonly prefix: string;
  /** The bytes of its events that are not acknowledged, and of those that are in no reply yet. */
  queuedBytes: number;
  unsentBytes: number;
  /** Whether its last event has gone into the backlog. */
  isBacklogged: boolean;
}

/** An event as it is queued. */
export type StoredEvent = StreamEvent | readonly [id: number, kind: typeof EventKind.changes, changes: StoredRevision];

interface QueuedEvent {
  readonly event: StoredEvent;
  readonly sender: Sender;
  readonly bytes: number;
  /** When the event was queued, the watches had been handed every revision before this one. */
  readonly next: number;
  /** The number of events that were queued before this one. */
  readonly serial: number;
}

type Lane = Queue<QueuedEvent>;

/** Returns the reason why the polling client may not read a prefix, or null if it may. */
export type ReadCheck = (prefix: string) => string | null;

export class StreamOutbox {
  /** The bytes of all events that are not acknowledged. */
  bytes = 0;
  readonly #sendsRepeats: boolean;
  readonly #permits: Lane = new Queue();
  readonly #fresh: Lane = new Queue();
  readonly #backlog: Lane = new Queue();
  readonly #lanes = [this.#permits, this.#fresh, this.#backlog];
  /** The events of the last reply, and the bytes that it counts as. */
  readonly #sent: Lane = new Queue();
  #sentBytes = 0;
  #pushed = 0;
  #acknowledged = 0;
  #goesByAge = false;

  /** `sendsRepeats` says whether the client understands `EventKind.repeated`. */
  constructor(sendsRepeats: boolean) {
    this.#sendsRepeats = sendsRepeats;
  }

  get hasEvents(): boolean {
    return this.#acknowledged < this.#pushed;
  }

  get hasPermits(): boolean {
    return this.#permits.length > 0;
  }

  /** The events that are in no reply yet have no change before this revision. Undefined if there are none. */
  get next(): number | undefined {
    return this.#oldestLane()?.at(0)?.next;
  }

  push(sender: Sender, event: StoredEvent, bytes: number, next: number): void {
    sender.isBacklogged = sender.unsentBytes >= (sender.isBacklogged ? 1 : GUARANTEED_BYTES);
    const isPermit = event[EVENT_KIND_AT] === EventKind.permit;
    const lane = isPermit ? this.#permits : sender.isBacklogged ? this.#backlog : this.#fresh;
    lane.push({ event, sender, bytes, next, serial: this.#pushed++ });
    sender.unsentBytes += bytes;
    sender.queuedBytes += bytes;
    this.bytes += bytes;
  }

  /** Drops the events that the client has. Returns false for a delayed duplicate of an earlier poll. */
  acknowledge(received: number, onEmptied: (sender: Sender) => void): boolean {
    for (; this.#acknowledged < received && this.#sent.length > 0; this.#acknowledged++) {
      const { sender, bytes } = this.#sent.shift() as QueuedEvent;
      sender.queuedBytes -= bytes;
      this.bytes -= bytes;
      if (sender.queuedBytes === 0) onEmptied(sender);
    }
    return received === this.#acknowledged;
  }

  /**
   * Returns the events of the next reply, and the bytes that they count as: those that fit into `maxBytes`, but at
   * least one.
   */
  peek(maxBytes: number, check: ReadCheck): { events: StreamEvent[]; bytes: number } {
    if (this.#sent.length === 0) this.#beginReply(maxBytes);
    const positions = new Map<string, number>();
    const events = Array.from(this.#sent, (queued, position): StreamEvent => {
      const { id, prefix } = queued.sender;
      const why = check(prefix);
      if (why !== null) return [id, EventKind.denied, why];
      const content = this.#contentOf(queued);
      if (content === undefined) return decodedEvent(queued.event);
      const earlier = positions.get(content);
      if (earlier !== undefined) return [id, EventKind.repeated, earlier];
      positions.set(content, position);
      return decodedEvent(queued.event);
    });
    return { events, bytes: this.#sentBytes };
  }

  #beginReply(maxBytes: number): void {
    const oldest = this.#oldestLane()?.at(0);
    const contents = new Set<string | undefined>();
    this.#sentBytes = 0;
    for (let lane = this.#nextLane(); lane !== undefined; lane = this.#nextLane()) {
      const queued = lane.at(0) as QueuedEvent;
      const content = this.#contentOf(queued);
      const bytes = contents.has(content) ? queued.bytes * REPEATED_FRACTION : queued.bytes;
      if (this.#sent.length > 0 && this.#sentBytes + bytes > maxBytes) break;
      if (content !== undefined) contents.add(content);
      lane.shift();
      this.#sent.push(queued);
      this.#sentBytes += bytes;
      queued.sender.unsentBytes -= queued.bytes;
    }
    this.#goesByAge = oldest !== undefined && this.#oldestLane()?.at(0) === oldest;
  }

  #nextLane(): Lane | undefined {
    return this.#goesByAge ? this.#oldestLane() : this.#lanes.find((lane) => lane.length > 0);
  }

  #oldestLane(): Lane | undefined {
    let oldest: Lane | undefined;
    for (const lane of this.#lanes) if (firstSerialOf(lane) < firstSerialOf(oldest)) oldest = lane;
    return oldest;
  }

  /** Returns a name that events with the same changes share, or undefined if the event is always sent in full. */
  #contentOf({ event, sender, bytes }: QueuedEvent): string | undefined {
    if (!this.#sendsRepeats || bytes < MIN_REPEATED_BYTES || event[EVENT_KIND_AT] !== EventKind.changes) return;
    const [revision] = event[ChangesEventAt.changes];
    return `${revision} ${sender.prefix}`;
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
