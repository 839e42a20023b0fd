// The client's watches. From cluster version 2 on they share a stream; before that each is a separate long poll.
//
// A watch always knows the next revision that it wants, so it can continue at any leader, by either means. A watch
// whose reader falls behind leaves the stream, and subscribes again when its buffer is empty.

import {
  AbortError,
  Internal,
  InvalidArgumentError,
  onAbort,
  Queue,
  rejectAtCaller,
  type Runtime,
} from "../../../runtime/index.js";
import { ClosedError, endEarly, type Call, type Client, type InternalCallOptions } from "../../../service/internal.js";
import { query } from "../calls.js";
import type { ClientStream, StreamListener } from "./client-stream.js";
import type { ClientStreams } from "./client-streams.js";
import { KeyValueAt, QueryKind, type Query, type RevisionRow } from "../../commands.js";
import { changesOf, type Changes } from "../../entry.js";
import { CompactedError, show } from "../../errors.js";
import {
  ChangesEventAt,
  CompactedEventAt,
  EVENT_KIND_AT,
  EventKind,
  HAS_STREAMS,
  LaggingEventAt,
  StreamKind,
  SyncedEventAt,
  type StreamEvent,
  type SubscribeQuery,
} from "../../stream-protocol.js";

/** Options of `Clerk.watch`. */
export interface WatchOptions {
  /**
   * The first revision to report. Default: the next one, so the watch sees every later write of the same clerk. A
   * revision beyond the next one is allowed, but causes a process warning.
   */
  readonly from?: number;
  /**
   * Reports only the key that equals the prefix: "users/1", but not "users/10". The client drops the changes to longer
   * keys, so the traffic and the required rights are those of the whole prefix.
   */
  readonly exact?: boolean | undefined;
  /**
   * Enables progress notifications: every few seconds an idle watch yields an item without changes, whose `revision`
   * says how far the watch has got.
   */
  readonly progress?: boolean;
  /** Ends the watch with an AbortError. */
  readonly signal?: AbortSignal;
}

/** A watch may always buffer this many bytes. Beyond that, the limits per watch and per stream apply. */
const GUARANTEED_BYTES = 1024;
const MAX_WATCH_BYTES = 4 << 20;
const MAX_STREAM_BYTES = 64 << 20;
const CHANGE_BYTES = 100;

/** The watches and lock waiters of one clerk. */
export class Watches {
  readonly client: Client<never, unknown, Query>;
  readonly streams: ClientStreams;
  readonly runtime: Runtime;
  readonly open = new Set<Watch>();
  isClosed = false;

  constructor(client: Watches["client"], streams: ClientStreams, runtime: Runtime) {
    this.client = client;
    this.streams = streams;
    this.runtime = runtime;
  }

  /** The watch begins at once, and not when its first item is requested. */
  watch(prefix: string, options: WatchOptions): AsyncIterable<Changes> {
    const watch = new Watch(this, prefix, options);
    return { [Symbol.asyncIterator]: () => watch.iterator() };
  }

  /** Returns the store's next revision, and finds out whether the cluster has streams. */
  async probe(prefix: string, options: InternalCallOptions): Promise<number> {
    const [next, , flag] = await query(this.client, [QueryKind.changes, prefix, 0], options);
    this.streams.plain.onProbe(flag === HAS_STREAMS);
    return next;
  }

  /**
   * Waits until `key` is among the first `permits` keys of its wait queue. Resolves to false if the key is gone, and at
   * once to null if the cluster has no streams.
   */
  async awaitPermit(key: string, created: number, permits: number, signal: AbortSignal): Promise<boolean | null> {
    if (this.streams.of(key).needsProbe) await this.probe(key, { name: "lock", signal });
    const stream = this.streams.of(key);
    if (!stream.isSupported) return null;
    return new Promise((resolve, reject) => {
      const abort = (): void => reject(new AbortError("lock was aborted", false, signal.reason));
      if (signal.aborted) return abort();
      const removeListener = onAbort(signal, () => {
        stream.unsubscribe(id);
        abort();
      });
      const id = stream.subscribe({
        name: "lock",
        isWaiter: true,
        wasAccepted: false,
        query: (token, own, isResumed) => [StreamKind.awaitPermit, token, own, key, created, permits, isResumed],
        onEvent: ([, , isAdmitted]) => {
          removeListener();
          stream.unsubscribe(id, true);
          resolve(isAdmitted === true);
        },
        onError: (error) => {
          removeListener();
          reject(error);
        },
      });
    });
  }

  /** Ends each watch quietly, after the items that it has received. */
  close(): void {
    this.isClosed = true;
    const error = new ClosedError();
    for (const watch of this.open) watch.onError(error);
  }
}

/** The iterator of a watch, which also tells whether its next item has already arrived. */
export interface WatchIterator extends AsyncIterator<Changes> {
  [Internal.hasUnread]?(): boolean;
}

class Watch implements StreamListener {
  readonly name: string;
  readonly isExact: boolean;
  readonly wantsProgress: boolean;
  wasAccepted = false;
  readonly #owner: Watches;
  readonly #prefix: string;
  #stream: ClientStream;
  /** The first revision that has not been received, or 0 before the starting point is known. See also `#position`. */
  #next: number;
  readonly #unread = new Queue<RevisionRow>();
  #unreadBytes = 0;
  /** The watch's id in the stream, or 0 while it is not subscribed. */
  #id = 0;
  /** Whether the watch has caught up with the store, and gets each change as it is applied. */
  #isSynced = false;
  /**
   * The last recall that is known to precede the watch, or 0. A recall is the notice that a replica has diverged, which
   * ends the watches that it may have served.
   */
  #recall = 0;
  /** Whether the watch has had no item since the last progress notification. */
  #isQuiet = false;
  /** Whether a long poll, or a probe for the store's revision and for stream support, is in flight. */
  #isQuerying = false;
  #call: Call | undefined;
  #error: Error | undefined;
  #wake: (() => void) | undefined;
  readonly #removeAbortListener: (() => void) | undefined;
  #isRead = false;
  /** Whether the revision that the caller has asked for may be one that the store has not reached. */
  #mayBeAhead: boolean;
  /**
   * Whether the clerk was closed before the watch began. That is an error, unlike a close that ends a running watch.
   */
  readonly #isTooLate: boolean;
  /** Whether the consumer has left its `for await` loop, in which case ending the watch throws no error. */
  #hasReturned = false;

  constructor(owner: Watches, prefix: string, { from, exact, progress = false, signal }: WatchOptions) {
    // A program's own class of options may have a method of this name.
    this.isExact = Boolean(exact) && typeof exact !== "function";
    this.name = this.isExact ? "exact watch" : "watch";
    this.#owner = owner;
    this.#prefix = prefix;
    this.#stream = owner.streams.of(prefix);
    this.#next = from === undefined ? 0 : Math.max(from, 1);
    this.#mayBeAhead = this.#next > 1;
    this.wantsProgress = progress;
    this.#isTooLate = owner.isClosed;
    if (signal?.aborted === true) {
      this.#abort(signal);
    } else if (owner.isClosed) {
      this.onError(new ClosedError());
    } else {
      this.#removeAbortListener = signal && onAbort(signal, () => this.#abort(signal));
      owner.open.add(this);
      owner.runtime[Internal.processRef]?.ref();
      if (this.#next === 0 || this.#stream.needsProbe) {
        this.#probe();
      } else {
        this.#fill();
      }
    }
  }

  iterator(): WatchIterator {
    if (this.#isRead) throw new InvalidArgumentError("a watch can be read once; call watch() again");
    this.#isRead = true;
    const items = this.#items();
    return {
      [Internal.hasUnread]: () => this.#unread.length > 0,
      next: () => items.next(),
      // Abort the watch first: on its own, the generator's `return` would block until the next change arrives.
      return: (value?: unknown) => {
        this.#hasReturned = true;
        this.#abort(undefined);
        return items.return(value as undefined);
      },
    };
  }

  async *#items(): AsyncGenerator<Changes, void> {
    for (;;) {
      while (this.#unread.length > 0) yield changesOf(this.#take());
      if (this.#error !== undefined) break;
      this.#fill();
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    this.#removeAbortListener?.();
    if (this.#error instanceof ClosedError && !this.#isTooLate) return;
    if (!this.#hasReturned) await rejectAtCaller(this.#error);
  }

  // ---- the buffer ---------------------------------------------------------------------------------------------------

  /** Buffers the changes of a revision that the watch reports, if there are any. */
  #receive(row: RevisionRow): void {
    if (!this.isExact) return this.#put(row);
    const [revision, ...changes] = row;
    const matching = changes.filter(([key]) => key === this.#prefix);
    if (matching.length > 0) this.#put([revision, ...matching]);
  }

  #put(changes: RevisionRow): void {
    this.#unread.push(changes);
    this.#count(memoryOf(changes));
    this.#isQuiet = false;
    this.#wake?.();
  }

  #take(): RevisionRow {
    const changes = this.#unread.shift() as RevisionRow;
    this.#count(-memoryOf(changes));
    return changes;
  }

  /** A watch that has ended no longer counts against the stream's limit: its reader may never come back. */
  #count(bytes: number): void {
    this.#unreadBytes += bytes;
    if (this.#error === undefined) this.#owner.streams.unreadBytes += bytes;
  }

  get #isFull(): boolean {
    const limit = this.#owner.streams.unreadBytes < MAX_STREAM_BYTES ? MAX_WATCH_BYTES : GUARANTEED_BYTES;
    return this.#unreadBytes >= limit;
  }

  /** Requests further changes, through the stream or by a long poll, unless a request is already active. */
  #fill(): void {
    if (this.#id !== 0 || this.#isQuerying || this.#error !== undefined) return;
    // The probe may have revealed that the store is sharded.
    this.#stream = this.#owner.streams.of(this.#prefix);
    if (this.#stream.isSupported) {
      this.#id = this.#stream.subscribe(this);
    } else if (this.#stream.claimProbe()) {
      this.#probe();
    } else {
      this.#longPoll();
    }
  }

  // ---- probes and long polls ----------------------------------------------------------------------------------------

  #probe(): void {
    const options = { name: this.name, isExact: this.isExact, goesFirst: this.#next === 0, onBegin: this.#onBegin() };
    this.#await(this.#owner.probe(this.#prefix, options), (next) => {
      if (this.#next === 0 && this.wantsProgress) this.#put([next - 1]);
      this.#next ||= next;
      if (this.#mayBeAhead && next < this.#next) this.#warnAhead(next - 1);
      this.#mayBeAhead = false;
      this.#fill();
    });
  }

  /**
   * Checks the start of the watch against the position in its first reply. That may be out of date, for example at a
   * new leader, so only a probe, which is a linearizable read, can tell that the watch is ahead.
   */
  #checkStart(next: number): void {
    this.#mayBeAhead &&= next < this.#next;
    if (this.#mayBeAhead && !this.#isQuerying) this.#probe();
  }

  #warnAhead(revision: number): void {
    this.#owner.runtime.warn?.(
      `watch(${show(this.#prefix)}) starts at revision ${this.#next}, but the store is at revision ${revision}, so it skips ` +
        "the changes in between; if that revision comes from another or a re-created store, list the keys and watch from there",
    );
  }

  #longPoll(): void {
    const options = { name: this.name, isExact: this.isExact, longPoll: true, onBegin: this.#onBegin() };
    const reply = query(this.#owner.client, [QueryKind.changes, this.#prefix, this.#next], options);
    this.#await(reply, (result) => {
      // A result of one element means that the revision is compacted. That element is the oldest available revision.
      if (result.length === 1) return this.onError(new CompactedError(this.name, this.#next, result[0]));
      const [next, revisions] = result;
      this.#checkStart(next);
      // The server that replied is still behind the revision that the watch needs, so ignore the reply.
      if (next < this.#next) return;
      for (const changes of revisions) this.#receive(changes);
      if (this.wantsProgress && this.#unread.length === 0) this.#put([next - 1]);
      this.#next = next;
    });
  }

  #onBegin(): (call: Call) => void {
    return (call) => (this.#call = call);
  }

  #await<T>(result: Promise<T>, onResult: (result: T) => void): void {
    this.#isQuerying = true;
    result.then(
      (value) => {
        this.#isQuerying = false;
        this.#call = undefined;
        if (this.#error === undefined) onResult(value);
        this.#wake?.();
      },
      (error: Error) => this.onError(error),
    );
  }

  // ---- the stream ---------------------------------------------------------------------------------------------------

  /**
   * The next revision that the watch needs. The stream advances all synced watches at once while their keys do not
   * change.
   */
  get #position(): number {
    return this.#isSynced ? Math.max(this.#next, this.#stream.next) : this.#next;
  }

  query(token: string, id: number, isResumed: boolean): SubscribeQuery {
    return [StreamKind.watch, token, id, this.#prefix, this.#next, isResumed];
  }

  onEvent(event: StreamEvent, next: number): void {
    switch (event[EVENT_KIND_AT]) {
      case EventKind.changes:
        this.#mayBeAhead = false;
        this.#next = event[ChangesEventAt.changes][0];
        if (this.#isFull) return this.#unsubscribe();
        this.#next++;
        return this.#receive(event[ChangesEventAt.changes]);
      case EventKind.synced:
        this.#isSynced = true;
        this.#recall = event[SyncedEventAt.recall] ?? this.#recall;
        return this.#checkStart(next);
      case EventKind.lagging:
        this.#isSynced = false;
        this.#next = event[LaggingEventAt.next];
        return;
      case EventKind.compacted:
        // A recall that precedes this watch does not concern it, so the watch subscribes again.
        if (event[CompactedEventAt.recall] === this.#recall) return this.#subscribeAsNew();
        return this.onError(
          new CompactedError(this.name, event[CompactedEventAt.wanted], event[CompactedEventAt.oldest]),
        );
      default:
    }
  }

  onReset(): void {
    this.#next = this.#position;
    this.#isSynced = false;
  }

  onProgress(): void {
    const { next } = this.#stream;
    if (this.#isQuiet && this.#isSynced && next >= this.#next && this.#unread.length === 0) this.#put([next - 1]);
    this.#isQuiet = true;
  }

  #subscribeAsNew(): void {
    this.#unsubscribe();
    this.wasAccepted = false;
    this.#fill();
  }

  #unsubscribe(): void {
    this.#isSynced = false;
    this.#stream.unsubscribe(this.#id);
    this.#id = 0;
  }

  // ---- the end ------------------------------------------------------------------------------------------------------

  /** Ends the watch with an error, which the iterator throws after it has yielded the buffered changes. */
  onError(error: Error): void {
    if (this.#error !== undefined) return;
    this.#owner.streams.unreadBytes -= this.#unreadBytes;
    this.#error = error;
    if (this.#owner.open.delete(this)) this.#owner.runtime[Internal.processRef]?.unref();
    this.#unsubscribe();
    if (this.#call?.isOver === false) endEarly(this.#call, () => error);
    if (this.#unread.length === 0) this.#removeAbortListener?.();
    this.#wake?.();
  }

  #abort(signal: AbortSignal | undefined): void {
    const error = new AbortError("watch was aborted", false, signal?.reason);
    this.onError(error);
    this.#error = error;
    this.#unread.clear();
    this.#removeAbortListener?.();
  }
}

/** Estimates the memory of a revision's changes. */
function memoryOf(changes: RevisionRow): number {
  let bytes = 0;
  for (const row of changes) {
    bytes += CHANGE_BYTES + (typeof row === "number" ? 0 : row[0].length + (row[KeyValueAt.value]?.length ?? 0));
  }
  return bytes;
}
