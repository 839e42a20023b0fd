// A client's cached copy of the shard map. It is read on demand only: while a call has no group to go to, and when a
// group has stopped replying. So an idle or healthy client costs the map nothing, and goes on working while the map is
// unavailable.

import { Backoff, forkRandom, type Runtime } from "../../runtime/index.js";
import type { ShardMapState } from "../map.js";

export type MapView = Pick<ShardMapState, "config" | "placements" | "identities" | "abandoned"> &
  Partial<Pick<ShardMapState, "store">>;

export interface DirectoryOptions {
  readonly runtime: Runtime;
  /** Reads the map. Returns null if it has no configuration. */
  readonly read: (signal: AbortSignal) => Promise<MapView | null>;
  /**
   * Called after each read. Returns whether calls are still waiting for an owner, so that the map must be read again.
   */
  readonly onRead: () => boolean;
  readonly onError: (error: Error) => void;
}

/** The bounds of the backoff between reads while a shard is moving. */
const INITIAL_BACKOFF_MS = 5;
const MAX_BACKOFF_MS = 100;
/** The backoff is at most this fraction of the wait so far, because it adds to the pause that a caller sees. */
const MAX_BACKOFF_FRACTION = 1 / 4;

export class Directory {
  view: MapView | null = null;
  readonly #options: DirectoryOptions;
  readonly #backoff: Backoff;
  #reading: AbortController | undefined;

  constructor(options: DirectoryOptions) {
    this.#options = options;
    this.#backoff = new Backoff(forkRandom(options.runtime.random, "shard map"), INITIAL_BACKOFF_MS, MAX_BACKOFF_MS);
  }

  /** Starts reading the map, unless that is in progress. */
  refresh(): void {
    if (this.#reading === undefined) void this.#read((this.#reading = new AbortController()).signal);
  }

  /** Cancels the read in progress. */
  stop(): void {
    this.#reading?.abort();
    this.#reading = undefined;
  }

  async #read(signal: AbortSignal): Promise<void> {
    const { onError, onRead, read, runtime } = this.#options;
    this.#backoff.reset();
    const begunMs = runtime.clock.now();
    try {
      while (!signal.aborted) {
        const view = await read(signal);
        if (signal.aborted) return;
        this.view = view;
        if (!onRead()) return this.stop();
        const limitMs = Math.max(INITIAL_BACKOFF_MS, MAX_BACKOFF_FRACTION * (runtime.clock.now() - begunMs));
        await runtime.clock.sleep(Math.min(this.#backoff.next(), limitMs));
      }
    } catch (error) {
      if (signal.aborted) return;
      this.stop();
      onError(error as Error);
    }
  }
}
