// Paces the expiry of leases for term-expiry.ts.
//
// Due leases are proposed in batches, with a short delay between batches and a bound on those in flight. So a million
// equal TTLs delay neither heartbeats nor clients. If that makes expiry late, new TTLs are throttled (ttl-throttle.ts).
//
// A batch is measured in keys, because deleting them is the work. A lease counts as at least one key, and most leases
// have exactly one, so a limit of keys also limits the leases.

/** One batch expires about this many keys, unless batches have had to grow. */
export const BATCH_KEYS = 1000;
/** Batches grow up to this size if writers add leases faster than the batches in flight can expire them. */
const MAX_BATCH_KEYS = 16_000;
const MAX_BATCHES_IN_FLIGHT = 4;
/** The budget per lease id in a log entry: nine bytes for the id, and the rest for the entry's other fields. */
const BYTES_PER_ID = 12;

/** Returns how many lease ids fit into one log entry. */
export function maxIdsIn(maxEntryBytes = Infinity): number {
  return Math.max(1, Math.floor(maxEntryBytes / BYTES_PER_ID));
}

/** Returns the number of leases that expiry may have in flight. */
export function expiryWindowOf(maxEntryBytes: number): number {
  return MAX_BATCHES_IN_FLIGHT * Math.min(BATCH_KEYS, maxIdsIn(maxEntryBytes));
}

export class ExpiryBatches {
  /** The number of keys that the next batch may expire. */
  maxKeys = BATCH_KEYS;
  /** The next batch must not begin before this time. */
  notBefore = 0;
  /**
   * Whether the last batch had no room for all due leases. If all of them did fit, any lag comes from the log, not from
   * writers.
   */
  hasBacklog = false;
  /** The earliest deadline in each batch in flight, oldest batch first. */
  readonly #inFlight: number[] = [];

  /** The earliest deadline in any batch in flight, or Infinity if there is none. */
  get earliestDeadline(): number {
    return Math.min(...this.#inFlight);
  }

  /** Whether another batch may be in flight. */
  get hasRoom(): boolean {
    return this.#inFlight.length < MAX_BATCHES_IN_FLIGHT;
  }

  /** Notes that a batch is in flight. `dueAt` is its earliest deadline. */
  add(dueAt: number): void {
    this.#inFlight.push(dueAt);
  }

  remove(dueAt: number): void {
    this.#inFlight.splice(this.#inFlight.indexOf(dueAt), 1);
  }

  /**
   * Lets batches grow, given how many deadlines were set while one entry was committed. In that time all batches in
   * flight can commit too, and together they should expire twice as many leases, so that a backlog shrinks.
   */
  growFor(newDeadlines: number): void {
    const wanted = Math.ceil((2 * newDeadlines) / MAX_BATCHES_IN_FLIGHT);
    this.maxKeys = Math.min(Math.max(this.maxKeys, wanted), MAX_BATCH_KEYS);
  }
}
