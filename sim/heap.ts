/** A scheduled event. `seq` numbers all events of a simulation in the order in which they were scheduled. */
export interface SimEvent {
  time: number;
  readonly seq: number;
  /** The length of the chain of zero-delay events that led to this one. */
  readonly depth: number;
  /** The callback, or null once the event is cleared. */
  fn: (() => void) | null;
}

function isBefore(a: SimEvent, b: SimEvent): boolean {
  return a.time < b.time || (a.time === b.time && a.seq < b.seq);
}

/**
 * A binary heap of events by (time, seq), with lazy deletion: cleared events stay until popped, or until they are the
 * majority.
 */
export class EventHeap {
  #events: SimEvent[] = [];
  #cleared = 0;

  push(event: SimEvent): void {
    const events = this.#events;
    events.push(event);
    siftUp(events, events.length - 1, event);
  }

  /** Takes out the first event that was not cleared. */
  pop(): SimEvent | undefined {
    for (;;) {
      const events = this.#events;
      const first = events[0];
      if (first === undefined) return undefined;
      const last = events.pop() as SimEvent;
      if (events.length > 0) siftDown(events, 0, last);
      if (first.fn !== null) return first;
      this.#cleared--;
    }
  }

  /** Returns the time of the first event, even if it is cleared, or NaN if the heap is empty. */
  nextTime(): number {
    return this.#events[0]?.time ?? NaN;
  }

  /** Cancels an event that is in the heap. */
  clear(event: SimEvent): void {
    event.fn = null;
    this.#cleared++;
    // Most long timeouts are cleared before they fire. Without compaction, the heap would keep them until they are due.
    if (this.#cleared > 1000 && this.#cleared * 2 > this.#events.length) this.#compact();
  }

  clearAll(): void {
    this.#events = [];
    this.#cleared = 0;
  }

  #compact(): void {
    const events = this.#events.filter((event) => event.fn !== null);
    for (let i = (events.length >> 1) - 1; i >= 0; i--) siftDown(events, i, events[i] as SimEvent);
    this.#events = events;
    this.#cleared = 0;
  }
}

function siftUp(events: SimEvent[], start: number, event: SimEvent): void {
  let hole = start;
  while (hole > 0) {
    const parentIndex = (hole - 1) >> 1;
    const parent = events[parentIndex] as SimEvent;
    if (!isBefore(event, parent)) break;
    events[hole] = parent;
    hole = parentIndex;
  }
  events[hole] = event;
}

function siftDown(events: SimEvent[], start: number, event: SimEvent): void {
  const length = events.length;
  let hole = start;
  for (;;) {
    let childIndex = 2 * hole + 1;
    if (childIndex >= length) break;
    let child = events[childIndex] as SimEvent;
    const right = events[childIndex + 1];
    if (right !== undefined && isBefore(right, child)) {
      child = right;
      childIndex++;
    }
    if (!isBefore(child, event)) break;
    events[hole] = child;
    hole = childIndex;
  }
  events[hole] = event;
}
