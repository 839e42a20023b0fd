// The reserve: room above a state's size limits, for the few commands that a full state still needs. In the key/value
// store, those are the commands of locks, leases and periodic jobs.
//
// Replicas know nothing of it. They apply each entry under the limits of the last settings entry, so the leader
// (proposer.ts) raises the limits for one entry:
//
//     ... puts │ settings: limits + reserve │ a lock's command │ settings: limits │ puts ...
//
// The log's order thus keeps all other commands out of the reserve, however many are in flight. A new leader logs its
// own limits first. This costs two entries, so the leader does it only if the state may be full by then.

import { BatchAt, BundleEntryAt, EntryKind, type Batch, type Entry } from "../entries.js";
import type { StateLimits } from "../state-machine.js";

/** The size of a state, in the units of its limits. */
type Size = Record<"stateBytes" | "heapBytes" | "keys", number>;
const UNITS = ["stateBytes", "heapBytes", "keys"] as const;

/** The reserve is this fraction of each limit, and at least `MIN_RESERVE`. */
const RESERVE_FRACTION = 1 / 100;
const MIN_RESERVE: Size = { stateBytes: 128 << 10, heapBytes: 128 << 10, keys: 256 };
/**
 * The most that one byte of the log adds to the state. A command of a few bytes can add a key, or hundreds of bytes.
 */
const GROWTH_PER_LOG_BYTE: Size = { stateBytes: 100, heapBytes: 100, keys: 1 / 4 };
/** If a leader finds more than this fraction of the reserve in use, the limit has been lowered below the state. */
const LOWERED_LIMIT_SHARE = 3 / 4;

export interface ReserveOptions<C> {
  /**
   * Returns the fraction of the reserve that a command may fill, which is 0 for an ordinary one. Returns undefined for
   * a command that adds nothing, and so does not depend on the limits.
   */
  shareOf(command: C): number | undefined;
  size(): Size;
}

export class Reserve<C> {
  readonly #options: ReserveOptions<C>;
  /** The smallest size of the state that this leader has seen under its present term and limits, which `key` names. */
  #smallest: { readonly key: string; readonly size: Size } | undefined;

  constructor(options: ReserveOptions<C>) {
    this.#options = options;
  }

  /** Whether a command of the entry may use the reserve. */
  isWantedBy(entry: Entry<C>): boolean {
    if (entry[0] === EntryKind.bundle) return entry[BundleEntryAt.batches].some((batch) => this.isWantedBy(batch));
    return entry[0] === EntryKind.batch && entry[BatchAt.slots].some((command) => (this.#shareOf(command) ?? 0) > 0);
  }

  /** Whether the state may reach a limit by applying this many bytes of the log. */
  mayBeNeeded(limits: StateLimits, logBytes: number): boolean {
    const size = this.#options.size();
    return UNITS.some((unit) => size[unit] + logBytes * GROWTH_PER_LOG_BYTE[unit] >= (limits[unit] ?? Infinity));
  }

  /**
   * Cuts a batch before its first command with another share, because an entry has one set of limits. The client sends
   * the rest again, as it does if the replicas stop early (sessions/batch-applier.ts).
   */
  firstPartOf(batch: Batch<C>): { readonly part: Batch<C>; readonly share: number } {
    const [kind, session, proof, firstSeq, commands] = batch;
    const shares = commands.map((command) => this.#shareOf(command));
    const share = shares.find((each) => each !== undefined) ?? 0;
    const end = shares.findIndex((each) => each !== undefined && each !== share);
    return { part: end < 0 ? batch : [kind, session, proof, firstSeq, commands.slice(0, end)], share };
  }

  /**
   * Returns the limits for a command with this share. A state can be far above a limit that has been lowered, and the
   * reserve then begins at its size.
   */
  raise(limits: StateLimits, share: number, term: number): StateLimits {
    const size = this.#options.size();
    const key = [term, ...UNITS.map((unit) => limits[unit])].join();
    if (this.#smallest?.key !== key) this.#smallest = { key, size };
    const smallest = this.#smallest.size;

    const raised = { ...limits };
    for (const unit of UNITS) {
      const limit = limits[unit] ?? Infinity;
      if (limit === Infinity) continue;
      smallest[unit] = Math.min(smallest[unit], size[unit]);
      const reserve = Math.max(MIN_RESERVE[unit], limit * RESERVE_FRACTION);
      const isLowered = smallest[unit] > limit + reserve * LOWERED_LIMIT_SHARE;
      raised[unit] = Math.floor((isLowered ? smallest[unit] : limit) + reserve * share);
    }
    return raised;
  }

  #shareOf(command: C | null): number | undefined {
    return command === null ? undefined : this.#options.shareOf(command);
  }
}
