// The types that the parts of read forwarding share. With read forwarding, a Clerk answers a read from the results of
// its own earlier writes. read-forwarding.ts explains how. In short:
//
//   busy key     a key on which a read has had to wait for earlier calls
//   probe        one query that reads the key for all waiting reads; it *covers* those reads and the writes around them
//   logged get   a read that goes through the log, between two writes
//   forwarded    said of a read that is never sent, because the Clerk computes its result
//   ending       a call's result or error, which the Clerk holds back until it *delivers* it to the caller
//   turn         the moment at which a caller gets its result, which is after the callers of the key's earlier calls

import { AbortError, TimeoutError, type Clock, type KeySet } from "../../../runtime/index.js";
import { endEarly, type Call, type Ending, type OrderControl, type Positioned } from "../../../service/internal.js";
import type { JointTurn } from "./joint-turn.js";
import type { KeyState, Write } from "./key-state.js";

/** The parts that all busy keys of one Clerk share. */
export interface Host {
  readonly control: OrderControl;
  readonly clock: Clock;
  /** The keys whose values were too large for a logged get when they were last read. */
  readonly largeKeys: KeySet;
  /** Runs a function after the other calls of this tick. */
  readonly defer: (run: () => void) => void;
  /** Runs a function that settles a caller's promise, once the microtasks of the earlier callers have finished. */
  readonly inTurn: (run: () => void) => void;
  /** Forgets a key whose callers all have their results. */
  readonly onIdle: (key: string) => void;
}

/** One of the program's calls on a busy key. It waits in the `Prober` first, and then in the `Answerer`. */
export class Step implements Positioned {
  // `PositionQueue` keeps an element's place in these three fields.
  previous: this | undefined;
  next: this | undefined;
  heapIndex = -1;

  /** The call's position among the calls of its Clerk. */
  readonly position: number;
  readonly call: Call;
  /**
   * - "write": a command on named keys, such as a put or a transaction's commit.
   * - "read": a query that needs only the key's value or version, and so can be forwarded.
   * - "fence": any other call, such as a range delete or `Clerk.entry`. No probe passes a pending fence. The `Prober`
   *   also makes a write a fence if the write's position lies before calls that are already covered.
   */
  kind: "write" | "read" | "fence";
  /** The command of a write; meaningless for a query. It is the call's payload, `what`, which an ended call drops. */
  readonly op: Write;
  /** When the call began, if it has a timeout. */
  readonly beganAt: number;

  /** Whether the step has moved on to the `Answerer`. */
  isInAnswerer = false;
  /** Set if the call is a write that sets the key's TTL. */
  ttlWrite: TtlWrite | undefined;
  /** Whether a read began while a write that sets the key's TTL was in flight. */
  beganDuringTtlWrite = false;
  /** Set once a read is forwarded. Such a read is never sent. */
  forwarded: Forwarded | undefined;
  /** The call's result or error, once the call has ended. */
  ending: Ending | undefined;
  /** Set if the call has several keys, and must wait for an earlier call on one of them. */
  jointTurn: JointTurn | undefined;
  /** Stops watching the deadline of a call that has ended, but has to wait for its turn. */
  unwatch: (() => void) | undefined;

  constructor(call: Call, clock: Clock) {
    this.position = call.position;
    this.call = call;
    this.kind = kindOf(call);
    this.op = call.what as Write;
    this.beganAt = call.options.timeoutMs === undefined ? 0 : clock.now();
  }
}

function kindOf(call: Call): Step["kind"] {
  if (!call.isCommand) return call.options.reads === undefined ? "fence" : "read";

  // A command that has already ended has dropped its payload, so nothing can be derived from it.
  const prefixCount = call.span?.prefixes?.length ?? 0;
  return prefixCount > 0 || call.isOver ? "fence" : "write";
}

/** A write's place in the `Prober`'s queue of pending writes that set the key's TTL. */
export interface TtlWrite extends Positioned {
  readonly call: Call;
}

/** The sources of a forwarded read's result, apart from its earlier writes. */
export interface Forwarded {
  readonly probed: KeyState;
  /** The last logged get before the read, if there is one. */
  readonly loggedGet: LoggedGet | undefined;
  /** The query of the store's history, which replaces a logged get that has failed or is stuck. */
  lookup?: Call;
  lookupError?: Error;
}

export interface LoggedGet {
  readonly call: Call;
  /** The number of pending reads that may need its result. */
  readers: number;
  state: KeyState | undefined;
}

/** Tells an error from the result of a probe, logged get or lookup, which is always an array. */
export const isError = (outcome: unknown): outcome is Error => !Array.isArray(outcome);

/**
 * Whether a call has been sent and has not ended. A call's `carrier` is the object that sends it. In a sharded store
 * that is a router, which sends a copy of the call and so does not set `wasSent`, but offers `hasSent`.
 */
export const isInFlight = (call: Call): boolean => !call.isOver && (call.carrier.hasSent?.() ?? call.wasSent);

export const isCancelled = ({ error }: Ending): boolean => error instanceof TimeoutError || error instanceof AbortError;

/** As the revision of a query, this asks for the latest state. */
export const LATEST_REVISION = 0;

/** This error never reaches a caller. */
const NOT_NEEDED = new Error("no read needs this call any more");

/**
 * Cancels a probe, logged get or lookup. These have no timeout, and would keep a closing Clerk waiting in an outage.
 */
export function abandon(call: Call | undefined): void {
  if (call?.isOver === false) endEarly(call, () => NOT_NEEDED);
}
