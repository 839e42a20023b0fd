// Keeps a remote client's list of the cluster's members up to date, for discovery.ts. The client sends a long poll over
// a link, which holds its connections to one address. The node answers when its list differs from the client's.

import type { LongPoll } from "../../labrpc/internal.js";
import type { Clock, TimerHandle } from "../../runtime/index.js";
import { digestOf, MEMBERS_POLL, POLL_MS, type Membership } from "../protocol/members.js";
import type { Link } from "./link.js";

/** Marks a call as a long poll. These polls are never cancelled, and need no notice of waiting in a queue. */
const LONG_POLL: LongPoll = { isCancelled: false, setQueued: () => {} };
/** The least time between two polls that bring no news. A node that is closing answers at once. */
const MIN_INTERVAL_MS = 250;
/**
 * After a change of members, all nodes are polled for this long. It covers the time that a dead connection takes to
 * fail.
 */
const CHANGING_MS = 15_000;

/**
 * Follows the members with long polls. One poll is usually enough, and it stays with one node, so that the other
 * connections of an idle client can become dormant. During a change every node gets one, because the polled node may be
 * removed and switched off, and its successor may be replaced too before the client notices the silence.
 */
export class MemberPolls {
  readonly #clock: Clock;
  readonly #onReply: (link: Link, reply: Membership | null) => void;
  /** The links with a poll in flight, and those that wait for a timer before the next one. */
  readonly #busy = new Map<Link, TimerHandle | undefined>();
  #links: readonly Link[] = [];
  /** The link that was polled last while the members were not changing. */
  #polled: Link | undefined;
  #changingUntilMs = -Infinity;
  /**
   * Whether a node has held a poll for more than twice `POLL_MS`, which shows that it has many clients. Later polls
   * then say that they have no RPC timeout, which lets the node hold them longer still. A short-lived client never gets
   * this far.
   */
  #wasProlonged = false;
  #isClosed = false;

  constructor(clock: Clock, onReply: (link: Link, reply: Membership | null) => void) {
    this.#clock = clock;
    this.#onReply = onReply;
  }

  expectChanges(): void {
    this.#changingUntilMs = this.#clock.now() + CHANGING_MS;
  }

  /** Starts the polls that are missing. Call it whenever a link has changed. */
  update(links: readonly Link[]): void {
    this.#links = links;
    if (this.#isClosed) return;
    const pollable = links.filter(({ isUsable }) => isUsable);
    const idle = pollable.filter((link) => !this.#busy.has(link));
    if (this.#clock.now() < this.#changingUntilMs) {
      for (const link of idle) this.#poll(link);
    } else if (idle.length > 0 && idle.length === pollable.length) {
      // No link is busy, so start the one poll, and remember its link.
      this.#polled = this.#choose(idle);
      this.#poll(this.#polled);
    }
  }

  /**
   * Prefers a connection that is in use anyway. A node without a leader may be cut off and never learn of a change, so
   * the poll moves on to another node.
   */
  #choose(links: readonly Link[]): Link {
    const hasLeader = (link: Link): boolean => link.list?.cluster.hasLeader === true;
    const inUse = links.find((link) => link.end.state().inFlight > 0 && hasLeader(link));
    if (inUse !== undefined) return inUse;

    const last = this.#polled;
    if (last === undefined || !links.includes(last)) return links[0] as Link;
    if (hasLeader(last)) return last;
    return links[(links.indexOf(last) + 1) % links.length] as Link;
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#busy.values()) if (timer !== undefined) this.#clock.clearTimeout(timer);
  }

  #poll(link: Link): void {
    const sentAtMs = this.#clock.now();
    const knownDigest = link.list === null ? undefined : digestOf(link.list);
    const next = (): void => {
      this.#busy.delete(link);
      this.update(this.#links);
    };
    const onReply = (reply: Membership | null): void => {
      if (this.#isClosed) return;
      this.#wasProlonged ||= reply !== null && this.#clock.now() - sentAtMs > 2 * POLL_MS;
      const isNews = reply !== null && knownDigest !== undefined && digestOf(reply) !== knownDigest;
      const pauseMs = isNews ? 0 : Math.max(0, sentAtMs + MIN_INTERVAL_MS - this.#clock.now());
      this.#busy.set(link, this.#clock.setTimeout(next, pauseMs));
      this.#onReply(link, reply);
    };

    this.#busy.set(link, undefined);
    link.end.call<Membership>(MEMBERS_POLL, this.#argsOf(knownDigest), LONG_POLL).then(onReply, () => onReply(null));
  }

  /** Returns a poll's arguments. `digest` is that of the list which the node sent last, if it has sent one. */
  #argsOf(digest: number | undefined): [digest?: number, isUntimed?: true] {
    if (digest === undefined) return [];
    return this.#wasProlonged ? [digest, true] : [digest];
  }
}
