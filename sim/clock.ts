import {
  Heap,
  Internal,
  InvalidArgumentError,
  sleepOn,
  type Clock,
  type HeapElement,
  type TimerHandle,
} from "../runtime/index.js";

/** Maximum chain of events at one instant. Each further event in the chain takes time, up to a millisecond. */
const MAX_INSTANT_CHAIN = 1000;
/**
 * With virtual globals, ordinary code may call `setImmediate` once for each row of a long job. So the time that an
 * event takes rises slowly there, and reaches a millisecond only after this many further events.
 */
export const VIRTUAL_GLOBALS_RAMP = 400_000;

/** A scheduled event. `seq` numbers all events of a simulation in the order in which they were scheduled. */
export interface SimEvent extends HeapElement {
  readonly time: number;
  readonly seq: number;
  /** The length of the chain of zero-delay events that led to this one. */
  readonly depth: number;
  /** The callback, or null once the event has run or is cleared, so that a handle does not retain it. */
  fn: (() => void) | null;
}

/** The virtual time of a simulation. It stands still while code runs, and jumps from event to event. */
export class VirtualClock implements Clock {
  /** The pending events, by time and then by `seq`. */
  readonly #events = new Heap<SimEvent>((a, b) => a.seq < b.seq);
  #now = 0;
  #seq = 0;
  #depth = 0;
  #stopped = false;
  readonly #rampEvents: number;

  /** The cost of an event in a long chain rises evenly over `rampEvents`. */
  constructor(rampEvents = 1) {
    this.#rampEvents = rampEvents;
  }

  now(): number {
    return this.#now;
  }

  /** How many timers have been set so far. */
  get timerCount(): number {
    return this.#seq;
  }

  setTimeout(fn: () => void, ms: number): TimerHandle {
    if (typeof fn !== "function") throw new InvalidArgumentError("setTimeout needs a function to call");
    if (typeof ms !== "number" || Number.isNaN(ms)) {
      throw new InvalidArgumentError(`a timer needs a number of milliseconds, not ${String(ms)}`);
    }
    let time = ms > 0 ? this.#now + ms : this.#now;
    let depth = 0;
    if (time === this.#now) {
      depth = this.#depth + 1;
      if (depth > MAX_INSTANT_CHAIN) time += Math.min(1, (depth - MAX_INSTANT_CHAIN) / this.#rampEvents);
    }
    const event: SimEvent = { time, seq: this.#seq++, depth, fn, heapIndex: -1 };
    // A timer at Infinity never fires, and must not keep alive a simulation that waits for nothing else.
    if (!this.#stopped && time < Infinity) {
      this.#events.set(event, time);
    } else {
      event.fn = null;
    }
    return event;
  }

  clearTimeout(handle: TimerHandle): void {
    const event = handle as SimEvent;
    event.fn = null;
    this.#events.delete(event);
  }

  sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return sleepOn(this, ms, signal);
  }

  /** @internal All promises settle between two timers. Unlike `process.nextTick`, a test runner cannot fake those. */
  [Internal.afterMicrotasks](fn: () => void): void {
    this.setTimeout(fn, 0);
  }

  /** The time of the next event, or undefined if none is pending. */
  get nextTime(): number | undefined {
    return this.#events.first?.time;
  }

  /** Removes the next event and returns it. The clock stays where it is. */
  takeNext(): SimEvent | undefined {
    const event = this.#events.first;
    if (event !== undefined) this.#events.delete(event);
    return event;
  }

  /** Moves to the time of `event`. */
  advance(event: SimEvent): void {
    this.#now = event.time;
    this.#depth = event.depth;
  }

  /** The simulation is over: no timer will ever fire. */
  stop(): void {
    this.#stopped = true;
    for (const event of this.#events.elements.toReversed()) this.#events.delete(event);
  }
}
