// Tracks which member list each connected client has received through its long poll (members.ts). A change of members
// waits until those clients know the new addresses (../node/membership/announcements.ts). A "follower" here is such a
// client, and not a Raft follower.

import type { Clock } from "../../runtime/index.js";
import { addressText } from "../config/address-text.js";
import type { Member, PollObserver } from "./members.js";

/** A client that has not polled this node for this long follows the members elsewhere, or not at all. */
const IDLE_MS = 15_000;
/**
 * A client that was turned away tries again within its longest backoff of one second, and then needs a few round trips.
 */
const RECONNECT_MS = 1500;

interface Follower {
  /** When the client stops counting, unless it polls again. */
  readonly expiresAtMs: number;
  /** The members that the client is known to have received. */
  readonly known: readonly Member[];
  /** The members in the last reply. */
  sent: readonly Member[] | undefined;
}

/**
 * The clients that follow the members through one node, by the remote address of their connection, and what each of
 * them knows.
 */
export class Followers implements PollObserver {
  readonly #clock: Clock;
  readonly #connected: () => readonly string[];
  /** The follower that has been idle for longest comes first. */
  readonly #followers = new Map<string, Follower>();
  /** The last time at which a client may have failed to connect: this node's start, or a refused login. */
  #turnedAwayAtMs: number;

  /** `connected` returns the remote addresses of the node's open connections. */
  constructor(clock: Clock, connected: () => readonly string[]) {
    this.#clock = clock;
    this.#connected = connected;
    this.#turnedAwayAtMs = clock.now();
  }

  /** Whether clients may be waiting to reconnect. They would miss a change that is made now. */
  get mayReconnect(): boolean {
    return this.#clock.now() - this.#turnedAwayAtMs < RECONNECT_MS;
  }

  /** Notes that a client has been told to try again. */
  onTurnedAway(): void {
    this.#turnedAwayAtMs = this.#clock.now();
  }

  /**
   * Notes a poll. `proven` has the members if the poll shows that the client has the current list. Otherwise the poll
   * acknowledges the last reply, because a client has one poll in flight at a node. Returns what the client is known to
   * have.
   */
  onPoll(address: string, proven: readonly Member[] | undefined, extraMs = 0): readonly Member[] | undefined {
    const polledAtMs = this.#clock.now();
    const known = proven ?? this.#followers.get(address)?.sent;
    this.#followers.delete(address);
    this.#followers.set(address, { expiresAtMs: polledAtMs + IDLE_MS + extraMs, known: known ?? [], sent: undefined });
    for (const [each, follower] of this.#followers) {
      if (polledAtMs < follower.expiresAtMs) break;
      this.#followers.delete(each);
    }
    return known;
  }

  onReply(address: string, members: readonly Member[]): void {
    const follower = this.#followers.get(address);
    if (follower !== undefined) follower.sent = members;
  }

  /**
   * Whether a connected client has yet to learn of a member, with its address and the id of its current process
   * (`bootId`). `member` is undefined if this node has not learned of it either.
   */
  someLack(member: Member | undefined): boolean {
    const nowMs = this.#clock.now();
    const isMember = (each: Member): boolean =>
      member !== undefined && addressText(each) === addressText(member) && each.bootId === member.bootId;
    return this.#connected().some((address) => {
      const follower = this.#followers.get(address);
      return follower !== undefined && nowMs < follower.expiresAtMs && !follower.known.some(isMember);
    });
  }
}
