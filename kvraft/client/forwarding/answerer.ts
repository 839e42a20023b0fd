// Step 3 of read forwarding: computes the results of reads that are never sent, and gives all callers of a key their
// results in order. read-forwarding.ts explains the whole, and step.ts lists its terms.
//
// For example, the calls are append, get, put. Once the append has its result, the get returns the newest of:
// - the state that the last successful write before it has left, here the append,
// - the state that one query for all waiting reads has found (the probe, prober.ts), and
// - the state that a read through the log has found between the two writes (the logged get, logged-gets.ts).
//
// An append's result has a revision but no value. If that state is the newest, the answerer looks the value up in the
// store's history.

import { watchDeadline } from "../../../runtime/index.js";
import { fail, PositionQueue, SessionExpiredError, settle, type Call, type Ending } from "../../../service/internal.js";
import { isCompacted, isRefusal, KeyValueAt, QueryKind } from "../../commands.js";
import type { Compacted, EntryResult, ResultOf, Value } from "../../commands.js";
import { CompactedError } from "../../errors.js";
import { remainingOptionsOf } from "../calls.js";
import { copyIfBytes } from "../values.js";
import { newerOf, stateAfter, stateOfRow, type KeyState, type Write } from "./key-state.js";
import { isError, isInFlight, LATEST_REVISION, type Forwarded, type Host, type LoggedGet, type Step } from "./step.js";

/**
 * Answers the forwarded reads of one busy key, and delivers the results of all its calls in order. A program that fills
 * a cache after a read, and clears it after a write, depends on that order. Each caller's microtasks finish before the
 * next call resolves, but its timers and I/O are not awaited. A timeout or abort ends a call's wait for its turn, but
 * never replaces a result that is known.
 */
export class Answerer {
  readonly #host: Host;
  readonly #key: string;
  readonly #deliver: (step: Step) => void;
  /**
   * The calls whose callers are waiting, oldest first. A pending call comes here from the prober. Once it has ended,
   * `call.isOver` is true, and `step.ending` holds the result or error until it is delivered to the caller.
   */
  readonly #steps = new PositionQueue<Step>();
  /** The newest state that the calls before `#steps` have revealed. */
  #state: KeyState = { revision: 0 };
  /**
   * Whether a write after `#state` has lost its result because the session expired. Only a logged get can then tell
   * the key's state.
   */
  #isStateInDoubt = false;
  #isAdvancing = false;

  constructor(host: Host, key: string, deliver: (step: Step) => void) {
    this.#host = host;
    this.#key = key;
    this.#deliver = deliver;
  }

  get isEmpty(): boolean {
    return this.#steps.first === undefined;
  }

  /** Whether another call precedes this one. It may have the same position: all calls of a transaction share one. */
  hasCallBefore(call: Call): boolean {
    const { first } = this.#steps;
    return first !== undefined && first.call !== call && first.position <= call.position;
  }

  add(step: Step): void {
    step.isInAnswerer = true;
    this.#steps.add(step);
  }

  /** Removes a call that was cancelled. */
  remove(step: Step): void {
    if (step.isInAnswerer) this.#steps.remove(step);
    this.advance();
  }

  /** Takes a call that has its `ending`. It waits for the earlier calls, but only until its own timeout or abort. */
  end(step: Step): void {
    if (!step.isInAnswerer) this.add(step);
    if (step !== this.#steps.first) {
      const { clock } = this.#host;
      const limits = remainingOptionsOf(clock, step.beganAt, step.call.options);
      step.unwatch = watchDeadline(clock, "the call", limits, () => this.#deliver(step));
    }
    this.advance();
  }

  /** Delivers the oldest calls that have ended, and answers each forwarded read that this brings to the front. */
  advance(): void {
    // Answering a read ends its call, which calls this method again.
    if (this.#isAdvancing) return;
    this.#isAdvancing = true;

    for (let step = this.#steps.first; step !== undefined; step = this.#steps.first) {
      // If a read can be answered, that ends its call, and so sets `step.ending`.
      if (!step.call.isOver && step.forwarded !== undefined) this.#answer(step.call, step.forwarded);
      if (step.ending === undefined) break;

      // A call on several keys must also be the oldest on the others.
      const isItsTurn = step.jointTurn?.arrive(this) ?? true;
      if (!isItsTurn) break;

      if (step.kind === "write") this.#noteWrite(step.op, step.ending);
      this.#steps.remove(step);
      step.unwatch?.();
      this.#deliver(step);
    }
    this.#isAdvancing = false;
  }

  #noteWrite(op: Write, { result, error }: Ending): void {
    if (error !== undefined) {
      this.#isStateInDoubt ||= error instanceof SessionExpiredError;
    } else if (!isRefusal(result)) {
      // A later write usually has the higher revision. But increments of a key do not wait for each other, so a
      // transaction that only increments the key may have committed before an earlier one.
      this.#state = newerOf(this.#state, stateAfter(op, result as ResultOf<Write>));
      this.#isStateInDoubt = false;
    }
  }

  /** Ends a read whose earlier writes have all ended, unless it has to wait for its logged get or for a lookup. */
  #answer(read: Call, sources: Forwarded): void {
    const { loggedGet, probed } = sources;
    const pendingGet = pendingCallOf(loggedGet);

    // A pending logged get will show whether the doubtful write was applied. Without one, the known states must do.
    if (pendingGet !== undefined && this.#isStateInDoubt) return;

    // A field that the newest state does not reveal is undefined. The option `reads` says what the caller needs: only
    // the "value", as for `Clerk.get`, or the "version" too, as for `Clerk.read`.
    const { revision, value, version } = newerOf(newerOf(this.#state, loggedGet?.state), probed);
    const lacksVersion = version === undefined && read.options.reads !== "value";
    if (value !== undefined && !lacksVersion) return settle(read, this.#resultOf(read, revision, value, version));

    // If the lookup has failed, only the logged get can still help.
    if (sources.lookupError !== undefined) {
      if (pendingGet === undefined) fail(read, sources.lookupError);
      return;
    }

    // Wait for a lookup or a logged get that is on its way. A logged get that is still unsent does not count: it may be
    // waiting for disk space, or behind the writes of other keys, and a read must not wait for those.
    if (sources.lookup !== undefined) return;
    if (pendingGet !== undefined && isInFlight(pendingGet)) return;
    this.#lookUp(read, sources, revision);
  }

  /** Builds the result that a server would have sent for the read's query. */
  #resultOf(read: Call, revision: number, value: Value | null, version: number | undefined): unknown {
    // The query of a plain get is its bare key. A caller that also wants the revision sends an `entry` query.
    const query = read.what;
    const isPlainGet = typeof query === "string";
    if (isPlainGet) return value === null ? null : [copyIfBytes(value), version];

    const row = value === null ? null : [this.#key, copyIfBytes(value), version];
    return [revision, row];
  }

  /**
   * Reads the key at a revision. If the history has been compacted beyond that revision, this method runs a second
   * time, with the `oldestAvailable` revision. It then reads the latest state, which will do if the key has not changed
   * since. Otherwise the read fails with COMPACTED, rather than show a later write.
   *
   * A logged get fails, and so makes this necessary, if its session expires during an outage, or if another client
   * grows the value beyond 1 MiB meanwhile. In a store without a history, the read can then also wait behind the
   * Clerk's later writes of other keys.
   */
  #lookUp(read: Call, sources: Forwarded, revision: number, oldestAvailable?: number): void {
    const isSecondTry = oldestAvailable !== undefined;
    const query = [QueryKind.entry, this.#key, isSecondTry ? LATEST_REVISION : revision];
    sources.lookup = this.#host.control.query(query, (outcome) => {
      if (read.isOver) return;

      const found = outcome as EntryResult | Compacted | Error;
      if (isError(found)) {
        sources.lookupError = found;
      } else if (isCompacted(found)) {
        const [oldest] = found;
        return this.#lookUp(read, sources, revision, oldest);
      } else if (heldAt(revision, found)) {
        const [, row] = found;
        this.#state = stateOfRow(revision, row);
      } else {
        // The key has changed since `revision`. Only the second try can find that, so `oldestAvailable` is set.
        sources.lookupError = new CompactedError(read.options.name as string, revision, oldestAvailable as number);
      }
      this.advance();
    });
  }
}

/** Returns the call of a logged get, unless there is none or it has ended. */
function pendingCallOf(loggedGet: LoggedGet | undefined): Call | undefined {
  if (loggedGet === undefined || loggedGet.call.isOver) return undefined;
  return loggedGet.call;
}

/** Whether the state that a query has found, at `revision` or later, is known to have been the state at `revision`. */
function heldAt(revision: number, [foundAt, row]: EntryResult): boolean {
  // An absent key does not tell when it was deleted, so it may have existed until just before the query.
  const unchangedSince = row?.[KeyValueAt.modified] ?? foundAt;
  return unchangedSince <= revision;
}
