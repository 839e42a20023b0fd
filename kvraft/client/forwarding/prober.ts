// Step 1 of read forwarding (read-forwarding.ts). When writes of a key are queued behind reads that wait for earlier
// writes, the Clerk sends one query, the *probe*, for all those reads. Once it has its result, the queued writes can be
// sent.
//
// A `Step` is one call on the key. It is a read, a write, or a *fence*, which is any other call, such as `Clerk.entry`.
// No probe passes a pending fence. A call's `sequence` is its position in the Clerk's call order, and the call `isHeld`
// while it is unsent because it waits for earlier calls.

import { SequenceQueue, type Call } from "../../../service/internal.js";
import { setsTtl } from "../../command-table.js";
import { QueryKind, type EntryResult } from "../../commands.js";
import type { Answerer } from "./answerer.js";
import { partsOn, stateOfRow } from "./key-state.js";
import type { LoggedGets, Need } from "./logged-gets.js";
import { abandon, isError, isInFlight, LATEST_REVISION, type Host, type Step, type TtlWrite } from "./step.js";

interface Probe {
  /** The pending reads that the probe serves. */
  readonly reads: Map<Step, Need>;
  /** The probe's query, once it is sent. */
  call?: Call;
}

/**
 * Sends the probes of one key, one at a time. Each probe *covers* the calls that have come since the last one, and
 * hands them to the `Answerer`.
 */
export class Prober {
  readonly #host: Host;
  readonly #key: string;
  readonly #loggedGets: LoggedGets;
  readonly #answerer: Answerer;
  /** The pending calls that no probe has covered, and the number of writes among them. */
  readonly #uncovered = new SequenceQueue<Step>();
  #uncoveredWrites = 0;
  /** The sequence number of the last call that a probe has covered. */
  #lastCovered = 0;
  /** The pending writes that set the key's TTL, whether they are covered or not. */
  readonly #ttlWrites = new SequenceQueue<TtlWrite>();
  #probe: Probe | undefined;

  constructor(host: Host, key: string, loggedGets: LoggedGets, answerer: Answerer) {
    this.#host = host;
    this.#key = key;
    this.#loggedGets = loggedGets;
    this.#answerer = answerer;
  }

  add(step: Step): void {
    // A transaction's commit arrives late, but has the position at which the transaction began. If reads after that
    // position are already covered, their logged gets (logged-gets.ts) do not reflect the commit, and further reads
    // must not reuse them. So the commit becomes a fence, which makes further reads wait until it has ended.
    if (step.kind === "write" && step.sequence <= this.#lastCovered) step.kind = "fence";
    this.#uncovered.add(step);
    if (step.kind === "read") step.beganDuringTtlWrite = this.#isTtlWriteInFlight;
    if (step.kind !== "write") return;

    if (partsOn(this.#key, step.op).some(setsTtl)) {
      // An element can be in only one `SequenceQueue`, so this queue gets an element of its own.
      const { call, sequence } = step;
      step.ttlWrite = { call, sequence, previous: undefined, next: undefined, heapIndex: -1 };
      this.#ttlWrites.add(step.ttlWrite);
    }
    this.#uncoveredWrites++;
    this.#probeSoon();
  }

  /** Forgets a call that has ended. */
  remove(step: Step): void {
    if (step.ttlWrite !== undefined) this.#ttlWrites.remove(step.ttlWrite);
    if (!step.isInAnswerer) this.#dequeue(step);

    // Cancel the probe if this was the last read that needed it.
    const probe = this.#probe;
    if (probe?.reads.has(step) === true) {
      probe.reads.delete(step);
      if (probe.reads.size === 0) abandon(probe.call);
    }

    this.#probeSoon();
  }

  /** Whether a write that sets the key's TTL is in flight. Writes are sent in order, so the oldest one tells. */
  get #isTtlWriteInFlight(): boolean {
    const oldest = this.#ttlWrites.first;
    return oldest !== undefined && isInFlight(oldest.call);
  }

  #dequeue(step: Step): void {
    this.#uncovered.remove(step);
    if (step.kind === "write") this.#uncoveredWrites--;
  }

  #probeSoon(): void {
    if (this.#probe !== undefined || this.#uncoveredWrites === 0) return;
    const probe: Probe = { reads: new Map() };
    this.#probe = probe;
    this.#host.defer(() => this.#send(probe));
  }

  #send(probe: Probe): void {
    this.#cover(probe);
    if (probe.reads.size === 0) {
      this.#probe = undefined;
      return;
    }

    probe.call = this.#host.control.query([QueryKind.entry, this.#key, LATEST_REVISION], (found) => {
      if (!isError(found)) this.#forward(probe, found as EntryResult);
      this.#probe = undefined;
      this.#probeSoon();
    });
  }

  /**
   * Covers the calls up to the last write, but stops at a call that must wait. Reads after the last write delay no
   * write, so they need no probe.
   */
  #cover({ reads }: Probe): void {
    if (this.#answerer.isEmpty) this.#loggedGets.forgetWrites();

    while (this.#uncoveredWrites > 0) {
      const step = this.#uncovered.first as Step;
      if (step.kind === "fence" || this.#isBlockedCommit(step)) return;

      if (step.kind === "write") {
        this.#loggedGets.noteWrite(step);
      } else if (step.call.isHeld) {
        const need = this.#loggedGets.needOf(step);
        if (this.#mustWait(step) || this.#loggedGets.cannotProvide(step, need)) return;
        reads.set(step, need);
      }

      this.#lastCovered = step.sequence;
      this.#dequeue(step);
      this.#answerer.add(step);
    }
  }

  /**
   * Whether this is a commit that waits for another running transaction, maybe on another key. Some later calls, such
   * as increments, may be sent before that commit. If it were covered, their callers would still have to wait for it,
   * because the `Answerer` delivers results in order.
   */
  #isBlockedCommit({ call }: Step): boolean {
    // A plain write names one `key`. Only a commit has a `span` of keys.
    const isCommit = call.span !== undefined;
    return isCommit && call.isHeld && this.#host.control.followsClaim(call);
  }

  #mustWait(read: Step): boolean {
    // If the disk stalls, a write can be in flight for longer than the TTL that it sets. Its result would then show a
    // value that had expired before the read began. Only a probe that is sent after that write can tell.
    if (read.beganDuringTtlWrite && this.#isTtlWriteInFlight) return true;

    // A range delete acts as a fence. It is not a step, because it may cover any number of busy keys.
    return this.#host.control.followsRange(read.call);
  }

  /** Takes the probe's reads out of the key's order, so that the writes behind them are sent. */
  #forward({ reads }: Probe, [revision, row]: EntryResult): void {
    const probed = stateOfRow(revision, row);
    const bytes = this.#loggedGets.noteValue(probed.value);

    for (const [read, need] of reads) {
      // The read's earlier writes may have ended meanwhile. It has then been sent as usual.
      if (!read.call.isHeld) continue;

      // Submit a logged get if the read needs one. If that is not possible, the read keeps waiting to be sent.
      const canForward = this.#loggedGets.provide(read, { after: need.after, bytes: Math.max(need.bytes, bytes) });
      if (!canForward) continue;

      read.forwarded = { probed, loggedGet: this.#loggedGets.share() };
      this.#host.control.detach(read.call);
    }
  }
}
