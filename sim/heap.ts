import { Heap, type HeapElement } from "../runtime/index.js";

/** A scheduled event. `seq` numbers all events of a simulation in the order in which they were scheduled. */
export interface SimEvent extends HeapElement {
  time: number;
  readonly seq: number;
  /** The length of the chain of zero-delay events that led to this one. */
  readonly depth: number;
  /** The callback, or null once the event is cleared. */
  fn: (() => void) | null;
}

const newHeap = (): Heap<SimEvent> => new Heap((a, b) => a.seq < b.seq);

/**
 * A binary heap of events by (time, seq), with lazy deletion: cleared events stay until popped, or until they are the
 * majority.
 */
export class EventHeap {
  #events = newHeap();
  #cleared = 0;

  push(event: SimEvent): void {
    this.#events.set(event, event.time);
  }

  /** Takes out the first event that was not cleared. */
  pop(): SimEvent | undefined {
    for (;;) {
      const { first } = this.#events;
      if (first === undefined) return undefined;
      this.#events.delete(first);
      if (first.fn !== null) return first;
      this.#cleared--;
    }
  }

  /** Returns the time of the first event, even if it is cleared, or NaN if the heap is empty. */
  nextTime(): number {
    return this.#events.first?.time ?? NaN;
  }

  /** Cancels an event that is in the heap. */
  clear(event: SimEvent): void {
    event.fn = null;
    this.#cleared++;
    // Most long timeouts are cleared before they fire. Without compaction, the heap would keep them until they are due.
    if (this.#cleared > 1000 && this.#cleared * 2 > this.#events.elements.length) this.#compact();
  }

  clearAll(): void {
    this.#events = newHeap();
    this.#cleared = 0;
  }

  #compact(): void {
    const live = this.#events.elements.filter((event) => event.fn !== null);
    this.clearAll();
    for (const event of live) this.push(event);
  }
}
