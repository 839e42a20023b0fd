// One watch of a key or a range. Its stream (stream.ts) owns it, and the feed (feed.ts) hands it the new revisions.

import { UNBOUNDED, type ByteString } from "../../kvraft/internal.js";
import { EtcdError, Status } from "../errors.js";
import type { Int64, ResponseHeader, WatchCreateRequest, WatchResponse } from "../messages.js";
import type { Rights } from "../rpc.js";
import { formatOf, type Batch } from "./events.js";
import type { Subscriber } from "./feed.js";
import type { Sender } from "./outbox.js";

/** The stream that a watch belongs to. */
export interface WatchOwner {
  onEvents(watch: Watch, batch: Batch, header: ResponseHeader): void;
  fallBehind(watch: Watch, revision: number): void;
  authorize(watch: Watch, response: WatchResponse): WatchResponse | undefined;
}

/** The options of one watch, and its position in the store's revisions. */
export class Watch implements Subscriber, Sender {
  readonly #owner: WatchOwner;
  readonly #rangeEnd: ByteString;
  /** The watched keys, from `from` up to but not including `to`. */
  readonly from: ByteString;
  readonly to: string;
  /** The bits of the options that decide the watch's events: its filters and `prevKv` (see events.ts). */
  readonly format: number;
  readonly isSingleKey: boolean;
  readonly wantsFragments: boolean;
  id: Int64;
  /**
   * The watch has had all of its events before this revision. It may be far behind the store's revision, because
   * changes of other keys do not advance it.
   */
  next: number;
  /** Whether the watch has had no events since the last round of progress notifications. */
  isIdle = true;
  /** Whether the watch was a lock waiter's when it was created. */
  awaitsLock = false;
  /** Whether the caller has lost the right to read the range, and has been told so. */
  isDenied = false;

  /** `revision` is the store's newest. */
  constructor(owner: WatchOwner, request: WatchCreateRequest, revision: number) {
    const { fragment, key, rangeEnd, startRevision, watchId } = request;
    this.#owner = owner;
    this.#rangeEnd = rangeEnd;
    // As in etcd, an empty key stands for the smallest key.
    this.isSingleKey = rangeEnd === "";
    this.from = key === "" ? "\0" : key;
    this.to = rangeEnd === "" ? `${this.from}\0` : rangeEnd === "\0" ? UNBOUNDED : rangeEnd;
    this.format = formatOf(request);
    this.wantsFragments = fragment;
    this.id = watchId;
    this.next = startRevision === 0 ? revision + 1 : Math.max(1, startRevision);
  }

  /** The number of watches that this one counts as. Long keys count as several, so that `maxWatches` bounds memory. */
  get weight(): number {
    return 1 + (Math.max(this.from.length, this.#rangeEnd.length) >> 8);
  }

  /** Returns the reason why the caller may not read the range, or undefined if it may. */
  denial(rights: Rights): string | undefined {
    try {
      rights.check("read", this.from, this.#rangeEnd);
      return undefined;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      // etcd sends the text of a gRPC error, which its Go client compares to decide whether to authenticate again.
      return `rpc error: code = ${CODE_NAMES[error.status] ?? "PermissionDenied"} desc = ${error.message}`;
    }
  }

  onEvents(batch: Batch, header: ResponseHeader): void {
    this.#owner.onEvents(this, batch, header);
  }

  fallBehind(revision: number): void {
    this.#owner.fallBehind(this, revision);
  }

  authorize(response: WatchResponse): WatchResponse | undefined {
    return this.#owner.authorize(this, response);
  }
}

const CODE_NAMES: Readonly<Record<number, string>> = {
  [Status.invalidArgument]: "InvalidArgument",
  [Status.unauthenticated]: "Unauthenticated",
};
