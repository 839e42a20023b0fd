// Read forwarding (a CPU's store-to-load forwarding), which keeps a popular key fast.
//
// A read waits for its Clerk's earlier writes of the key, and later writes wait for the read
// (service/client/order/key-order.ts). So each pair of a write and a read would cost a disk sync. Instead, once a write
// waits behind a waiting read:
//
// 1. One query, the *probe*, reads the key for all such reads. It waits for no sync, and cannot see their later writes.
//    When it has its result, the later writes are sent. If it fails, each read is sent after its earlier
//    writes, as usual (prober.ts). Because the probe is an ordinary query, the server also checks that the client may
//    read the key, and waits for the key's expiry if its TTL has run out.
// 2. Some results do not reveal what a read needs: an append or a transaction does not return the new value, and no
//    write returns the version. The Clerk then puts a *logged get*, a read through the log, between the writes
//    (logged-gets.ts).
// 3. When a read's earlier writes have ended, it returns what the last successful one has left, unless the probe is
//    newer. The callers get their results in the order of their calls (answerer.ts).
//
// For example, the calls are put "a", get, put "b", and the probe finds "x" at revision 7. If the first put makes
// revision 8, the get returns "a". If that put fails, or made revision 6, it returns "x". The key had either value at a
// moment after the probe was sent, so the get is linearizable.
//
// A key on which a read has had to wait is *busy*, and has a queue of its calls (busy-key.ts). This file passes each
// new call to its busy keys. It also intercepts each call's *ending*, which is its result or error, and decides when
// the caller gets it. An ending that must wait for others is delivered later, in its *turn* (turns.ts).

import { KeySet, MICROTASK, type Runtime } from "../../../runtime/index.js";
import type { Call, Ending, OrderControl, QueryForwarder } from "../../../service/internal.js";
import type { BusyKey } from "./busy-key.js";
import { BusyKeys, keysOf } from "./busy-keys.js";
import { JointTurn, type KeyQueue } from "./joint-turn.js";
import { isCancelled } from "./step.js";
import { Turns } from "./turns.js";

/**
 * Forwards the reads of one Clerk. A read still costs a disk sync of its own in these cases:
 * - It is a call of `Clerk.entry`, which returns more than the key's value and version.
 * - It follows a pending range delete of its key.
 * - It follows the pending commit of a transaction that may conflict, and would then run again.
 * - A write that sets the key's TTL is in flight. The later writes then wait for that sync too.
 * - It needs a logged get, but the value is larger than 4 KiB.
 */
export class ReadForwarder implements QueryForwarder {
  readonly #control: OrderControl;
  readonly #busyKeys: BusyKeys;
  readonly #turns: Turns;
  /** The work list that all `JointTurn`s of this Clerk share. */
  readonly #woken: KeyQueue[] = [];

  constructor(control: OrderControl, runtime: Runtime) {
    const { clock } = runtime;
    this.#control = control;
    this.#turns = new Turns(clock);
    this.#busyKeys = new BusyKeys({
      control,
      clock,
      largeKeys: new KeySet(),
      // The runtime's hook runs a function at the end of this event-loop tick. It has nothing to do with `Turns`.
      defer: runtime.atTickEnd ?? runInMicrotask,
      inTurn: (run) => this.#turns.schedule(run),
    });
  }

  /** The client calls this for each new call. */
  add(call: Call): void {
    call.onEnd = this.#onEnd;

    // Only a read that can be forwarded has the option `reads`. A call `isHeld` while it waits for earlier calls.
    const isWaitingRead = call.isHeld && call.options.reads !== undefined;
    if (isWaitingRead && call.key !== undefined) this.#busyKeys.makeKeyBusy(call.key);

    if (!this.#busyKeys.hasAny) return;
    for (const busyKey of this.#busyKeys.namedBy(call)) busyKey.add(call);
  }

  /**
   * The client asks this before it answers a read from a local replica, which would overtake the key's queued calls.
   */
  isAnswering(key: string | undefined): boolean {
    if (!this.#busyKeys.hasAny || key === undefined) return false;
    return this.#busyKeys.get(key)?.isAnswering === true;
  }

  /**
   * Lets the client wait until the results that are held back now have been delivered. Returns undefined if there is
   * nothing to wait for: no result waits for its turn, or `key` is given and is not busy.
   */
  delivered(key?: string): Promise<void> | undefined {
    if (!this.#turns.hasWaiting) return undefined;
    if (key !== undefined && this.#busyKeys.get(key) === undefined) return undefined;
    return new Promise((resolve) => this.#turns.schedule(resolve));
  }

  /** Decides when the caller of a call that has just ended gets the result or error. */
  readonly #onEnd = (call: Call, ending: Ending): void => {
    // Usually nothing is waiting, and the caller gets it at once.
    const needsOwnTurn = this.#mayBeOvertaken(call);
    if (!this.#busyKeys.hasAny && !this.#turns.hasWaiting && !needsOwnTurn) return ending.deliver();

    // A timeout or an abort never waits.
    const ownKeys = this.#busyKeys.namedBy(call).filter((busyKey) => busyKey.has(call));
    if (isCancelled(ending)) {
      ending.deliver();
      for (const busyKey of ownKeys) busyKey.cancel(call);
      return;
    }

    // A call may have to wait in several queues at once: if it names several keys, or if it overlaps earlier calls
    // through a range, as a put does that follows a range delete.
    const overlapping = call.isCommand ? this.#busyKeys.overlappingBefore(call) : [];
    if (overlapping.length > 0 || waitsOnOneOfItsKeys(call, ownKeys)) {
      return this.#endJointly(call, deliveredOnce(ending), overlapping);
    }

    // Any other call on a busy key is delivered by that key's queue.
    if (ownKeys.length > 0) {
      const queuedEnding = ownKeys.length === 1 ? ending : deliveredOnce(ending);
      for (const busyKey of ownKeys) busyKey.end(call, queuedEnding);
      return;
    }

    // None of the call's keys is busy.
    if (needsOwnTurn) {
      this.#turns.schedule(ending.deliver);
    } else if (this.#turns.hasWaiting) {
      // A Clerk's writes resolve in order even across keys, so this call must not overtake those in the waiting turns.
      this.#turns.deliverInSharedTurn(ending);
    } else {
      ending.deliver();
    }
  };

  /**
   * Whether this is a transaction's commit, and another write of its keys is pending. A commit's result passes through
   * more async functions on its way to the caller than any other result. So if both promises were resolved together,
   * the later write's caller would continue first.
   */
  #mayBeOvertaken({ options, isCommand, span }: Call): boolean {
    // Only the calls of a transaction have a `claim`, by which it reserves its keys.
    const isCommit = isCommand && options.claim !== undefined;
    return isCommit && span !== undefined && this.#control.hasCommandOn(span);
  }

  /**
   * Queues an ending on several keys and prefixes at once. It is delivered when it is the oldest in all their queues.
   * All keys and prefixes of the call become busy, so that their later calls wait for it.
   */
  #endJointly(call: Call, ending: Ending, overlapping: readonly BusyKey[]): void {
    const queues = new Set(overlapping);
    for (const key of keysOf(call)) queues.add(this.#busyKeys.makeKeyBusy(key));
    for (const prefix of call.span?.prefixes ?? []) queues.add(this.#busyKeys.makePrefixBusy(prefix));

    const turn = new JointTurn(queues.size, this.#woken);
    for (const queue of queues) {
      if (!queue.has(call)) queue.add(call);
      queue.end(call, ending, turn);
    }
  }
}

function runInMicrotask(run: () => void): void {
  void MICROTASK.then(run);
}

/** Whether a call with a `span` of several keys follows an undelivered call on one of those keys. */
function waitsOnOneOfItsKeys(call: Call, ownKeys: readonly BusyKey[]): boolean {
  return call.span !== undefined && ownKeys.some((busyKey) => busyKey.hasCallBefore(call));
}

/** Wraps an ending that several queues will deliver, so that only the first delivery counts. */
function deliveredOnce(ending: Ending): Ending {
  let isDelivered = false;
  const deliver = (): void => {
    if (!isDelivered) ending.deliver();
    isDelivered = true;
  };
  return { ...ending, deliver };
}
