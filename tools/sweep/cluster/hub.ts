// The hub is the event bus of one simulated run. Machines, the network and clients emit the events of observer.ts, and
// invariant checkers, coverage counters and visualizers listen.

import type { Clock } from "../../../runtime/index.js";
import type { ClusterEvent, ClusterEventOf, ClusterEventType, ClusterEvents, ClusterObserver } from "../observer.js";

type Listener = (event: never) => void;

const TYPES: readonly ClusterEventType[] = [
  ...(["sent", "delivered", "dropped", "duplicated", "started", "crashed", "paused", "resumed"] as const),
  ...(["clockChanged", "failed", "diskHealth", "stepped", "released", "writing", "durable", "applied"] as const),
  ...(["paxosStepped", "paxosReleased", "wiped", "changeRequested", "membersChanged"] as const),
  ...(["snapshotTaken", "snapshotRestored", "stateHash", "invoked", "returned"] as const),
  ...(["faultBegan", "faultEnded", "intervened", "reached", "noted", "phase", "violation"] as const),
];

/**
 * The event bus of a run. It counts events even if they have no listener, so that `seq` does not depend on the
 * observers. Counting is all that `emit` costs then.
 */
export class Hub {
  /** The number of the latest event. */
  seq = 0;
  readonly #clock: Clock;
  readonly #listeners = new Map<ClusterEventType, Listener[]>();
  /** The pending alarms, sorted by `seq`. */
  readonly #alarms: { readonly seq: number; readonly ring: () => void }[] = [];
  #alarmAt = Infinity;

  constructor(clock: Clock) {
    this.#clock = clock;
    for (const type of TYPES) this.#listeners.set(type, []);
  }

  add(observer: ClusterObserver): void {
    for (const [type, listeners] of this.#listeners) {
      const own = observer[type] as Listener | undefined;
      if (own !== undefined) listeners.push(own.bind(observer));
      if (observer.any !== undefined) listeners.push(observer.any.bind(observer) as Listener);
    }
  }

  /** Returns the listeners of an event type, for callers that emit it on a hot path. */
  listeners<T extends ClusterEventType>(type: T): readonly ((event: ClusterEventOf<T>) => void)[] {
    return this.#listeners.get(type) as ((event: ClusterEventOf<T>) => void)[];
  }

  /**
   * Calls `ring` once the event counter reaches `seq`. Alarms for the same event fire in the order in which they were
   * added.
   */
  addAlarm(seq: number, ring: () => void): void {
    const later = this.#alarms.findIndex((alarm) => alarm.seq > seq);
    this.#alarms.splice(later < 0 ? this.#alarms.length : later, 0, { seq, ring });
    this.#alarmAt = this.#alarms[0]?.seq ?? Infinity;
  }

  /** Counts an event. */
  next(): number {
    const seq = ++this.seq;
    while (seq >= this.#alarmAt) {
      const alarm = this.#alarms.shift();
      this.#alarmAt = this.#alarms[0]?.seq ?? Infinity;
      alarm?.ring();
    }
    return seq;
  }

  /** Counts an event and passes it to its listeners. */
  emit<T extends ClusterEventType>(type: T, what: ClusterEvents[T]): void {
    const seq = this.next();
    const listeners = this.#listeners.get(type) as ((event: ClusterEvent) => void)[];
    if (listeners.length === 0) return;
    const event = { type, seq, atMs: this.#clock.now(), ...what } as unknown as ClusterEvent;
    for (const listener of listeners) listener(event);
  }
}
