// Store-to-load forwarding, which keeps a popular key fast.
//
// A read waits for its Clerk's earlier writes of the key, and later writes wait for the read (service/client/key-order.ts).
// So each pair of a write and a read would cost a sync. Instead, once a write waits behind a waiting read:
//
// 1. One query, the *probe*, reads the key for all such reads. It waits for no sync, and cannot see their later writes.
// 2. When the probe has its result, the later writes go. If it fails, nothing changes, and each read is sent in its turn.
// 3. When a read's earlier writes have ended, it returns what the last successful one has left, unless the probe is newer.
//
// For example, the calls are put "a", get, put "b", and the probe finds "x" at revision 7. If the first put makes revision 8,
// the get returns "a". If that put fails, or made revision 6, it returns "x". The key had either value at a moment after the
// probe was sent, so the get is linearizable. The probe also checks the right to read, and waits for an overdue key.
//
// A write's result does not reveal a version, or the value after an append. A read that needs those puts a *logged get* between
// the writes. Sessions cache its result, so with a large value the read keeps waiting instead.

import { KeyMap, MICROTASK, Queue, type Runtime } from "../../runtime/index.js";
import { endEarly, fail, SessionExpiredError, settle, type Call, type OrderControl } from "../../service/internal.js";
import { setsTtl } from "../command-table.js";
import { AppendAt, isRefusal, KeyValueAt, OpKind, QueryKind } from "../commands.js";
import type { Compacted, EntryResult, KeyValue, ResultOf, TransactionResult } from "../commands.js";
import { CompactedError } from "../errors.js";
import { sizeOf } from "./arguments.js";
import { revealsValue, stateAfter, stateOfRow, type KeyState, type KeyWrite } from "./key-state.js";
import { ownOf } from "./values.js";

const FORWARDED_CALLS: readonly (string | undefined)[] = ["get", "getJSON", "read"];
const MAX_LOGGED_GET_BYTES = 4096;
/** Ends the probes and logged gets that no read needs any more. It never reaches a caller. */
const NOT_NEEDED = new Error("all reads have ended");

/** Returns the function that must see each call as it takes its place in the order. */
export function forwardReads(control: OrderControl, { atTurnEnd }: Runtime): (call: Call) => void {
  const busyKeys = new KeyMap<BusyKey>();
  const host: Host = { control, busyKeys, defer: atTurnEnd ?? ((run) => void MICROTASK.then(run)) };
  return (call) => {
    const { key, span } = call;
    if (key !== undefined && call.isHeld && isForwardable(call) && !busyKeys.has(key))
      busyKeys.set(key, new BusyKey(host, key));
    if (busyKeys.size === 0) return;
    if (span === undefined && key !== undefined) return busyKeys.get(key)?.add(call);
    for (const each of span?.keys ?? []) busyKeys.get(each)?.add(call);
  };
}

const isForwardable = (call: Call): boolean => FORWARDED_CALLS.includes(call.options.name);
const isError = (outcome: unknown): outcome is Error => !Array.isArray(outcome);
const needsVersion = (call: Call): boolean => call.options.name === "read";
const isInFlight = (call: Call): boolean => !call.isOver && (call.carrier.hasSent?.() ?? call.wasSent);

interface Host {
  readonly control: OrderControl;
  readonly busyKeys: KeyMap<BusyKey>;
  /** Runs a function after the other calls of this tick. */
  readonly defer: (run: () => void) => void;
}

interface Step {
  readonly call: Call;
  /** A fence is any other call on the key, such as a commit or an `entry`. The probe for later reads waits until it has ended. */
  readonly kind: "write" | "read" | "fence";
  /** A write's command, which its call drops when it ends. */
  readonly op: KeyWrite;
  /** The state that the write, or the read's lookup, has revealed. */
  state?: KeyState | undefined;
  /** Whether a write's result was lost with its session, although it may have been applied. */
  isInDoubt?: boolean;
  /** The probe's result, once a read is detached from the order. */
  probed?: KeyState;
  /** A read's logged get, or its query of the history. */
  lookup?: Call;
  /** A query that races a logged get which has not been sent. */
  hedge?: Call;
}

/** The pending calls on one key, from the first read that has to wait until all have ended. */
class BusyKey {
  readonly #host: Host;
  readonly #key: string;
  readonly #steps = new Queue<Step>();
  /** The last of those steps, which no probe has covered, and the number of writes among them. */
  readonly #unprobed = new Queue<Step>();
  #unprobedWrites = 0;
  #isProbing = false;
  #pendingReads = 0;
  readonly #ownCalls = new Set<Call>();
  /** The newest state that the steps before `#steps` have revealed. */
  #state: KeyState = { revision: 0 };
  /** Whether a write in doubt has followed that state. Only a logged get can then tell what the write has left. */
  #isStateInDoubt = false;
  #lastTtlWrite: Call | undefined;
  /** Whether a write since the last logged get leaves the version, or the value, unknown. */
  #isVersionHidden = false;
  #isValueHidden = false;
  /** The number of pending writes that do not reveal the value. */
  #hidingWrites = 0;
  /** An estimate of the value's size after the writes that probes have covered. */
  #valueBytes = 0;
  #isAdvancing = false;

  constructor(host: Host, key: string) {
    this.#host = host;
    this.#key = key;
    for (const command of host.control.commandsOn(key)) this.add(command);
  }

  add(call: Call): void {
    const step: Step = { call, kind: this.#kindOf(call), op: call.what as KeyWrite };
    this.#steps.push(step);
    this.#unprobed.push(step);
    this.#watchEnd(step);
    this.#count(step, 1);
    if (step.kind !== "write") return;
    if (setsTtl(step.op)) this.#lastTtlWrite = call;
    this.#unprobedWrites++;
    this.#probeSoon();
  }

  #kindOf(call: Call): Step["kind"] {
    if (call.isCommand) return call.span === undefined ? "write" : "fence";
    // The TTL of a write in flight is running, and on a stalled disk it may be long over. Only the leader can tell.
    const mayBeOverdue = this.#lastTtlWrite !== undefined && isInFlight(this.#lastTtlWrite);
    return isForwardable(call) && !mayBeOverdue ? "read" : "fence";
  }

  #count({ kind, op }: Step, change: number): void {
    if (kind === "read") this.#pendingReads += change;
    else if (kind === "write" && !revealsValue(op)) this.#hidingWrites += change;
  }

  #watchEnd(step: Step): void {
    const { call, kind, op } = step;
    const { resolve, reject, release } = call;
    call.release = () => {
      release?.();
      this.#count(step, -1);
      if (!this.#isAdvancing) void MICROTASK.then(this.#advance);
    };
    if (kind !== "write") return;
    call.reject = (error) => {
      step.isInDoubt = error instanceof SessionExpiredError;
      reject(error, call);
      // The batcher is about to resend the rest of a denied request, whose logged gets may be needless now.
      this.#advance();
    };
    call.resolve = (result: ResultOf<KeyWrite>) => {
      // Reads are answered at once, so that none resolves after a later write.
      resolve(result as never);
      if (!isRefusal(result)) step.state = stateAfter(op, result);
      this.#advance();
    };
  }

  // ---- letting later writes go ----------------------------------------------------------------------------------------

  #probeSoon(): void {
    if (this.#isProbing || this.#unprobedWrites === 0) return;
    this.#isProbing = true;
    this.#host.defer(() => this.#probe());
  }

  #probe(): void {
    const covered = this.#takeUnprobed();
    // The probe will see the writes that have ended.
    if (this.#hidingWrites === 0) this.#isValueHidden = false;
    const finish = (probed?: KeyState): void => {
      for (const step of covered) {
        if (step.kind === "write") this.#noteWrite(step);
        else if (probed !== undefined && step.call.isHeld && !step.call.isOver) this.#detach(step, probed);
      }
      this.#isProbing = false;
    };
    if (!covered.some(({ kind, call }) => kind === "read" && call.isHeld)) return finish();
    this.#query(0, (found) => {
      if (isError(found)) return finish();
      const [revision, row = null] = found;
      finish(stateOfRow(revision, row));
    });
  }

  /** Takes the pending steps up to the next fence or the last write. The reads after that write hold nothing up. */
  #takeUnprobed(): Step[] {
    const taken: Step[] = [];
    while (this.#unprobedWrites > 0) {
      const step = this.#unprobed.at(0) as Step;
      if (step.kind === "fence" && !step.call.isOver) break;
      // A range delete acts as a fence too. It is not a step, because it may cover any number of busy keys.
      if (step.kind === "read" && this.#host.control.followsRange(step.call)) break;
      this.#shiftUnprobed();
      if (!step.call.isOver) taken.push(step);
    }
    return taken;
  }

  #shiftUnprobed(): void {
    if (this.#unprobed.shift()?.kind === "write") this.#unprobedWrites--;
  }

  #noteWrite({ call, op }: Step): void {
    this.#isVersionHidden = true;
    if (!revealsValue(op)) this.#isValueHidden = true;
    if (op[0] === OpKind.append) this.#valueBytes += sizeOf(op[AppendAt.text]);
    else this.#valueBytes = Math.max(call.bytes, revealsValue(op) ? 0 : this.#valueBytes);
  }

  #detach(read: Step, probed: KeyState): void {
    const { control } = this.#host;
    if (needsVersion(read.call) ? this.#isVersionHidden : this.#isValueHidden) {
      // A logged get would wait for a transaction's function, which a read must not.
      if (control.followsClaim(read.call)) return;
      // Counting the value as the get's size bounds the results of one request, which are all that a session caches.
      const bytes = Math.max(this.#valueBytes, sizeOf([this.#key, probed.value]));
      if (bytes > MAX_LOGGED_GET_BYTES) return;
      const get = [OpKind.transaction, [], [[OpKind.get, this.#key]], []];
      read.lookup = this.#call(
        (onEnd) => control.submitAt(read.call, get, bytes, onEnd),
        (outcome) => {
          read.state ??= stateOfLoggedGet(outcome);
          if (read.state === undefined) this.#isValueHidden = this.#isVersionHidden = true;
        },
      );
      this.#isValueHidden = this.#isVersionHidden = false;
    }
    read.probed = probed;
    control.detach(read.call);
  }

  // ---- answering ------------------------------------------------------------------------------------------------------

  /** Drops the oldest steps that have ended, and answers each detached read that this brings to the front. */
  readonly #advance = (): void => {
    if (this.#isAdvancing || this.#steps.length === 0) return;
    this.#isAdvancing = true;
    for (let step = this.#steps.at(0); step !== undefined; step = this.#steps.at(0)) {
      if (step.lookup?.isCommand === true && !step.lookup.isOver) this.#bypass(step, step.lookup);
      if (step.lookup?.isOver === false && this.#pendingReads > 0) break;
      this.#state = step.state ?? this.#state;
      if (step.state !== undefined) this.#isStateInDoubt = false;
      else if (step.isInDoubt === true) this.#isStateInDoubt = true;
      if (step.probed !== undefined && !step.call.isOver) this.#answer(step, step.probed);
      if (!step.call.isOver) break;
      if (this.#steps.shift() === this.#unprobed.at(0)) this.#shiftUnprobed();
    }
    // These calls have no timeout, and would keep a closing Clerk waiting during an outage.
    if (this.#pendingReads === 0) for (const call of this.#ownCalls) endEarly(call, () => NOT_NEEDED);
    this.#isAdvancing = false;
    if (this.#steps.length === 0) this.#host.busyKeys.delete(this.#key);
    else this.#probeSoon();
  };

  /**
   * A logged get can wait for disk space, or behind the Clerk's writes of other keys, but its read must not. So once the earlier
   * writes have ended, this cancels the get if the key's state is known, and otherwise races an unsent one with a query.
   */
  #bypass(read: Step, loggedGet: Call): void {
    if (this.#isStateInDoubt) return;
    const known = read.state ?? this.#newerOf(read.probed as KeyState);
    if (known.version !== undefined) {
      read.state = known;
      endEarly(loggedGet, () => NOT_NEEDED);
    } else if (!isInFlight(loggedGet)) {
      read.hedge ??= this.#query(known.revision, (found) => {
        if (isError(found) || found.length === 1) return;
        const [revision, row] = found;
        read.state ??= stateOfRow(revision, row);
      });
    }
  }

  #newerOf(probed: KeyState): KeyState {
    return this.#state.revision > probed.revision ? this.#state : probed;
  }

  #answer(read: Step, probed: KeyState): void {
    const { call } = read;
    const { revision, value, version } = this.#newerOf(probed);
    if (value === undefined || (version === undefined && needsVersion(call))) return this.#lookUp(read, revision);
    if (typeof call.what === "string") settle(call, value === null ? null : [ownOf(value), version]);
    else settle(call, [revision, value === null ? null : [this.#key, ownOf(value), version]]);
  }

  /** Replaces a logged get that has failed. If the history lacks the revision, a key that has not changed since will do. */
  #lookUp(read: Step, revision: number, oldest?: number): void {
    read.lookup = this.#query(oldest === undefined ? revision : 0, (found) => {
      if (isError(found)) return fail(read.call, found);
      if (found.length === 1) return this.#lookUp(read, revision, found[0]);
      const [foundAt, row] = found;
      if ((row?.[KeyValueAt.modified] ?? foundAt) <= revision) read.state = stateOfRow(revision, row);
      else fail(read.call, new CompactedError(read.call.options.name as string, revision, oldest as number));
    });
  }

  #query(at: number, onEnd: (found: EntryResult | Compacted | Error) => void): Call {
    const query = [QueryKind.entry, this.#key, at];
    return this.#call((ended) => this.#host.control.query(query, ended), onEnd as (outcome: unknown) => void);
  }

  #call(start: (onEnd: (outcome: unknown) => void) => Call, onEnd: (outcome: unknown) => void): Call {
    const call = start((outcome) => {
      this.#ownCalls.delete(call);
      onEnd(outcome);
      this.#advance();
    });
    this.#ownCalls.add(call);
    return call;
  }
}

function stateOfLoggedGet(outcome: unknown): KeyState | undefined {
  if (isError(outcome) || isRefusal(outcome)) return undefined;
  const [, revision, [row]] = outcome as TransactionResult;
  return stateOfRow(revision, row as KeyValue | null);
}
