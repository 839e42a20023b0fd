// etcd's Watch service, on the local replica of any node.
//
// `Feed` hands new revisions to the synced watches (those that have caught up), and each `WatchStream` handles one
// client's requests and lagging watches. This file schedules both. Their work starts at the end of the event loop's
// turn, outside `apply`, and continues in slices.

import { MICROTASK, Queue, Shares, WorkBudget } from "../../runtime/index.js";
import type { Memory } from "../../transport/index.js";
import { etcdError } from "../errors.js";
import type { Replica } from "../replica.js";
import type { WatchService } from "../rpc.js";
import { MemoryShare, SLICE_STEPS } from "./budgets.js";
import { Feed } from "./feed.js";
import { WatchStream, type StreamHost } from "./stream.js";

export interface WatchOptions {
  /** The node's memory budget, in which waiting revisions and responses count. */
  readonly memory: Memory;
  /**
   * The maximum number of watches in all streams, with a share for each user. A watch counts once more for each 256
   * bytes of its key.
   */
  readonly maxWatches: number;
}

/** A replica can have only one such service, because its store has one listener. */
export class Watches implements WatchService, StreamHost {
  readonly replica: Replica;
  readonly feed: Feed;
  readonly slice = new WorkBudget(SLICE_STEPS);
  /** The memory for the responses that wait for slow clients. */
  readonly responses: MemoryShare;
  /** The quota of `maxWatches`, with a share for each user. A watch's weight is 1, or more if its key is long. */
  readonly weights: Shares;
  watchCount = 0;
  #isClosed = false;
  readonly #streams = new Set<WatchStream>();
  /**
   * The streams that have work wait in two queues, according to `WatchStream.isBehind`. The queues take turns, so that
   * a stream with little to do, such as that of a client that waits for a lock, is not served after every slow client.
   */
  readonly #behind = new Queue<WatchStream>();
  readonly #upToDate = new Queue<WatchStream>();
  /** The streams that are in either queue. */
  readonly #queued = new Set<WatchStream>();
  #isTurnOfBehind = false;
  /**
   * The stream that has paused inside a page of the history. It goes first, so that only one partial page is in memory.
   * `signal` aborts if the store's state is replaced meanwhile, as by the restore of a snapshot.
   */
  #current: { readonly stream: WatchStream; readonly work: Generator<void>; readonly signal: AbortSignal } | undefined;
  /** Whether `#work` is running or will run again: at the turn's end, after a pause, or once the store is readable. */
  #isScheduled = false;
  readonly #stopListening: () => void;

  constructor(replica: Replica, { maxWatches, memory }: WatchOptions) {
    this.replica = replica;
    this.weights = new Shares(maxWatches);
    this.responses = new MemoryShare(memory);
    this.feed = new Feed(replica, new MemoryShare(memory), this.slice, () => this.#schedule());
    this.#stopListening = replica.server.access.onDiverged(() => void this.#cancelAfterDivergence());
  }

  /** The number of watches in all streams. */
  get size(): number {
    return this.#isClosed ? 0 : this.watchCount;
  }

  readonly watch: WatchService["watch"] = (out, call) => {
    const stream = new WatchStream(this, out, call);
    if (this.#isClosed) throw etcdError("stopped");
    this.#streams.add(stream);
    return stream;
  };

  onClosed(stream: WatchStream): void {
    this.#streams.delete(stream);
  }

  /** Ends all streams with "server stopped", and stops listening to the store. */
  close(): void {
    this.#isClosed = true;
    for (const stream of this.#streams) stream.end(etcdError("stopped"));
    this.feed.close();
    this.#stopListening();
  }

  wake(stream: WatchStream): void {
    if (this.#queued.has(stream)) return;
    this.#queued.add(stream);
    (stream.isBehind ? this.#behind : this.#upToDate).push(stream);
    this.#schedule();
  }

  /**
   * Cancels the watches after this replica has turned out to differ from the others, because their events may be wrong.
   * `#work` cannot do that, as it waits until the replica has been rebuilt.
   */
  async #cancelAfterDivergence(): Promise<void> {
    // Every revision that the replica has now may be wrong, so the clients are told that all are compacted. The watches
    // to cancel are chosen now, because that needs the keys, which the rebuild removes.
    const compactRevision = this.replica.store.revision + 1;
    const cancellations = Array.from(this.#streams, (stream) => ({
      stream,
      steps: stream.cancelAsCompacted(compactRevision),
    }));

    // The server reports the divergence just before it starts to rebuild the replica. Let it start before any watch is
    // cancelled. Otherwise a watcher in this process could react at once, and read the wrong state again.
    await MICROTASK;
    this.slice.renew();
    for (const { stream, steps } of cancellations) {
      try {
        while (steps.next().done !== true) {
          await this.replica.pause();
          this.slice.renew();
        }
      } catch (error) {
        stream.end(error as Error);
      }
    }
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    const { atTickEnd = queueMicrotask } = this.replica.runtime;
    atTickEnd(this.#work);
  }

  /** The streams and the feed get a slice each, so that neither can starve the other. */
  readonly #work = (): void => {
    if (this.#isClosed) return;
    // A partial page would keep the whole old store in memory during a restore. Its stream reads the page again
    // afterwards.
    if (this.#current?.signal.aborted === true) {
      this.#current.work.return(undefined);
      this.wake(this.#current.stream);
      this.#current = undefined;
    }

    if (!this.replica.server.access.isReadable) return this.replica.server.access.whenReadable(this.#work);
    this.slice.renew();
    this.#serveStreams();
    this.slice.renew();
    this.feed.work();
    this.#isScheduled = this.#current !== undefined || this.#queued.size > 0 || this.feed.hasBacklog;
    if (this.#isScheduled) void this.replica.pause().then(this.#work);
  };

  /** Takes from the two queues alternately. If one queue is empty, it takes from the other. */
  #nextStream(): WatchStream | undefined {
    const takesBehind = this.#upToDate.length === 0 || (this.#isTurnOfBehind && this.#behind.length > 0);
    this.#isTurnOfBehind = !takesBehind;
    return (takesBehind ? this.#behind : this.#upToDate).shift();
  }

  #serveStreams(): void {
    while (!this.slice.isSpent) {
      if (this.#current === undefined) {
        const stream = this.#nextStream();
        if (stream === undefined) return;
        this.#queued.delete(stream);
        // The stream's work may span several slices. `freeze` registers it as a long read, which gives it a signal.
        const longRead = this.replica.server.access.freeze(() => stream.work());
        this.#current = { stream, work: longRead.view, signal: longRead.signal };
      }
      const { stream, work } = this.#current;
      try {
        if (work.next().done !== true) return;
      } catch (error) {
        stream.end(error as Error);
      }
      this.#current = undefined;
      this.slice.spend(1);
    }
  }
}
