// Read forwarding (a CPU's store-to-load forwarding), which keeps a popular key fast.
//
// A read waits for its Clerk's earlier writes of the key, and later writes wait for the read
// (service/client/key-order.ts). So each pair of a write and a read would cost a sync. Instead, once a write waits
// behind a waiting read:
//
// 1. One query, the *probe*, reads the key for all such reads. It waits for no sync, and cannot see their later writes.
//    When it has its result, the later writes are sent. If it fails, each read is sent in its turn (prober.ts).
// 2. A write's result reveals neither a version nor the value after an append or a commit. A read that needs one of
//    them puts a *logged get* between the writes (logged-gets.ts).
// 3. When a read's earlier writes have ended, it returns what the last successful one has left, unless the probe is
//    newer. The callers get their results in the order of their calls (answerer.ts).
//
// For example, the calls are put "a", get, put "b", and the probe finds "x" at revision 7. If the first put makes
// revision 8, the get returns "a". If that put fails, or made revision 6, it returns "x". The key had either value at a
// moment after the probe was sent, so the get is linearizable. The probe also checks the right to read, and waits for
// the expiry of a key whose TTL has run out.
//
// This file finds the *busy* keys, on which a read waits, and passes each call and each call's end on to them
// (busy-key.ts).
//
// A read still costs a sync of its own if it is an `entry`, or if it follows a pending range delete of its key, or the
// commit of a transaction that may run again. If a write that sets the key's TTL is in flight, the read and the later
// writes wait for that sync. A value over 4 KiB also costs a sync if the read needs a logged get.

import { afterMicrotasks, getOrMake, KeyMap, KeySet, MICROTASK, type Runtime } from "../../../runtime/index.js";
import type { Call, Ending, OrderControl, QueryForwarder } from "../../../service/internal.js";
import { BusyKey } from "./busy-key.js";
import { JointTurn, type KeyQueue } from "./joint-turn.js";
import { isCancelled, type Host } from "./step.js";

export class ReadForwarder implements QueryForwarder {
  readonly #host: Host;
  readonly #busyKeys = new KeyMap<BusyKey>();
  /** The prefixes of the range deletes that wait for their turn. Their queues hold only calls that have ended. */
  readonly #busyRanges = new KeyMap<BusyKey>();
  readonly #rangeHost: Host;
  /** The number of callbacks that wait in `#inTurn`. */
  #waitingTurns = 0;
  /** The calls of other keys that share the last waiting turn. It is undefined if that turn belongs to a busy key. */
  #sharedTurn: Ending[] | undefined;
  /** The keys that a `JointTurn` is letting go on. */
  readonly #woken: KeyQueue[] = [];

  constructor(control: OrderControl, { atTurnEnd, clock }: Runtime) {
    this.#host = {
      control,
      clock,
      largeKeys: new KeySet(),
      defer: atTurnEnd ?? ((run) => void MICROTASK.then(run)),
      inTurn: (run) => this.#inTurn(run),
      onIdle: (key) => void this.#busyKeys.delete(key),
    };
    this.#rangeHost = {
      ...this.#host,
      control: { ...control, commandsOn: () => [] },
      onIdle: (prefix) => void this.#busyRanges.delete(prefix),
    };
  }

  add(call: Call): void {
    call.onEnd = this.#onEnd;
    const { key } = call;
    if (key !== undefined && call.isHeld && call.options.reads !== undefined) this.#makeBusy(key);
    if (this.#busyKeys.size > 0) for (const busyKey of this.#busyKeysOf(call)) busyKey.add(call);
  }

  isAnswering(key: string | undefined): boolean {
    return this.#busyKeys.size > 0 && key !== undefined && this.#busyKeys.get(key)?.isAnswering === true;
  }

  delivered(key?: string): Promise<void> | undefined {
    if (this.#waitingTurns === 0 || (key !== undefined && !this.#busyKeys.has(key))) return undefined;
    return new Promise((resolve) => this.#inTurn(resolve));
  }

  readonly #onEnd = (call: Call, ending: Ending): void => {
    const needsOwnTurn = this.#mayBeOvertaken(call);
    if (this.#busyKeys.size === 0 && this.#waitingTurns === 0 && !needsOwnTurn) return ending.deliver();
    const busyKeys = this.#busyKeysOf(call).filter((busyKey) => busyKey.has(call));
    if (isCancelled(ending)) {
      ending.deliver();
      for (const busyKey of busyKeys) busyKey.cancel(call);
      return;
    }
    const overlapping = call.isCommand ? this.#overlappingBefore(call) : [];
    if (
      overlapping.length > 0 ||
      (call.span !== undefined && busyKeys.some((busyKey) => busyKey.hasCallBefore(call)))
    ) {
      this.#endJointly(call, deliveredOnce(ending), overlapping);
    } else if (busyKeys.length > 0) {
      const shared = busyKeys.length === 1 ? ending : deliveredOnce(ending);
      for (const busyKey of busyKeys) busyKey.end(call, shared);
    } else if (needsOwnTurn) {
      this.#inTurn(ending.deliver);
    } else if (this.#waitingTurns > 0) {
      this.#deliverAfterTurns(ending);
    } else {
      ending.deliver();
    }
  };

  /**
   * Whether this is a transaction's commit (a command with a `claim`) that a later write of its keys could resolve
   * before. A transaction's result takes more microtasks to reach the caller than that of any other call.
   */
  #mayBeOvertaken({ options, isCommand, span }: Call): boolean {
    return options.claim !== undefined && isCommand && span !== undefined && this.#host.control.hasCommandOn(span);
  }

  /** Returns the queues with an earlier call that a command overlaps through a prefix: its own, or a range delete's. */
  #overlappingBefore(call: Call): BusyKey[] {
    const prefixes = call.span?.prefixes ?? [];
    if (prefixes.length === 0 && this.#busyRanges.size === 0) return [];
    const names = [...keysOf(call), ...prefixes];
    const isCovered = (name: string): boolean => prefixes.some((prefix) => name.startsWith(prefix));
    const keys = prefixes.length === 0 ? [] : [...this.#busyKeys].filter(([key]) => isCovered(key));
    const ranges = [...this.#busyRanges].filter(
      ([prefix]) => isCovered(prefix) || names.some((name) => name.startsWith(prefix)),
    );
    return [...keys, ...ranges].map(([, queue]) => queue).filter((queue) => queue.hasCallBefore(call));
  }

  /** Ends a call that must wait for its turn. All its keys and prefixes become busy, so that their later calls wait. */
  #endJointly(call: Call, ending: Ending, overlapping: readonly BusyKey[]): void {
    const queues = new Set([...overlapping, ...keysOf(call).map((key) => this.#makeBusy(key))]);
    for (const prefix of call.span?.prefixes ?? []) {
      queues.add(getOrMake(this.#busyRanges, prefix, () => new BusyKey(this.#rangeHost, prefix)));
    }
    const turn = new JointTurn(queues.size, this.#woken);
    for (const queue of queues) {
      if (!queue.has(call)) queue.add(call);
      queue.end(call, ending, turn);
    }
  }

  #makeBusy(key: string): BusyKey {
    return getOrMake(this.#busyKeys, key, () => new BusyKey(this.#host, key));
  }

  /** Delays the call of a key that is not busy, because a write must not overtake the earlier writes of other keys. */
  #deliverAfterTurns(ending: Ending): void {
    if (this.#sharedTurn !== undefined) return void this.#sharedTurn.push(ending);
    const endings = [ending];
    this.#inTurn(() => {
      if (this.#sharedTurn === endings) this.#sharedTurn = undefined;
      for (const { deliver } of endings) deliver();
    });
    this.#sharedTurn = endings;
  }

  #busyKeysOf({ key, span }: Call): BusyKey[] {
    if (span !== undefined) return [...new Set(span.keys.flatMap((each) => this.#busyKeys.get(each) ?? []))];
    const busyKey = key === undefined ? undefined : this.#busyKeys.get(key);
    return busyKey === undefined ? [] : [busyKey];
  }

  #inTurn(run: () => void): void {
    this.#sharedTurn = undefined;
    this.#waitingTurns++;
    afterMicrotasks(this.#host.clock, () => {
      this.#waitingTurns--;
      run();
    });
  }
}

const keysOf = ({ key, span }: Call): readonly string[] => span?.keys ?? (key === undefined ? [] : [key]);

/** Returns the ending of a call that several queues deliver. */
function deliveredOnce(ending: Ending): Ending {
  let isDelivered = false;
  const deliver = (): void => {
    if (!isDelivered) ending.deliver();
    isDelivered = true;
  };
  return { ...ending, deliver };
}
