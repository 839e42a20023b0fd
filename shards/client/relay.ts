// The bookkeeping of the router (router.ts), which sends each call of a sharded store's Clerk to its shard's group: the
// calls in progress, their queues, and the groups that the router has called.

import type { LastReply } from "../../runtime/index.js";
import type { Call, CallOwner, CallQueue } from "../../service/internal.js";
import type { GroupClient, GroupLink } from "./group-link.js";

interface RelayOwner {
  add(call: Call): void;
  cancel(relay: Relay): void;
  describe(relay: Relay): readonly LastReply[];
}

/**
 * Links a Clerk's call (`call`) to the call that the router makes for it at the shard's group (`inner`). If the shard
 * moves, the router makes a new inner call, while the Clerk's call stays pending.
 *
 * Both calls lead back to the relay. It is `call.carrier`, so that a timeout or an abort reaches `onLimit`. It is also
 * `inner.options`, where the router finds it when the group replies.
 */
export class Relay implements CallQueue {
  readonly isRouted = true;
  readonly call: Call;
  readonly longPoll: boolean;
  readonly isUrgent: boolean;
  /** The call's folder, or its shard if it names that. */
  readonly folderOrShard: string | number;
  shard = -1;
  /** The queue of a command or a `goesFirst` query. */
  queue: ShardQueue | undefined;
  /** While the call is with a group: that group, the call there, and the epoch that it names. */
  target: Target | undefined;
  inner: Call | undefined;
  epoch = 0;
  readonly #router: RelayOwner;

  constructor(router: RelayOwner, call: Call, folderOrShard: string | number) {
    this.#router = router;
    this.call = call;
    this.longPoll = call.options.longPoll === true;
    this.isUrgent = call.options.isUrgent === true;
    this.folderOrShard = folderOrShard;
  }

  add(call: Call): void {
    this.#router.add(call);
  }

  onLimit(): void {
    this.#router.cancel(this);
  }

  hasSent(): boolean {
    return this.inner?.wasSent === true;
  }

  lastReplies(): readonly LastReply[] {
    return this.#router.describe(this);
  }
}

/**
 * The pending commands of one client for one shard, in order. The queue may also hold a `goesFirst` query, whose result
 * must not reflect later commands, so those wait for it.
 */
export class ShardQueue {
  readonly relays = new Set<Relay>();
  /** The number of commands that are with a group, and the epoch that all of them name. */
  inFlight = 0;
  epoch = 0;
  /** Whether new commands must wait until none is in flight. */
  isHeld = false;
}

/** A group that the router has called. */
export class Target {
  readonly link: GroupLink;
  readonly clients = new WeakMap<CallOwner, GroupClient>();
  readonly relays = new Set<Relay>();
  longPolls = 0;
  /** The ticks of the router's timer since the group's last reply. */
  silentTicks = 0;
  /** When the map first showed that the group has left. */
  leftAt: number | undefined;

  constructor(link: GroupLink) {
    this.link = link;
  }
}
