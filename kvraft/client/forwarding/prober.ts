// Step 1 of read forwarding (read-forwarding.ts). When writes of a key are queued behind reads that wait for earlier
// writes, the Clerk sends one query, the *probe*, for all those reads. Once it has its result, the queued writes can be
// sent. A *fence* is a call on the key that is neither a plain read nor a write, such as an `entry`. No probe passes a
// pending fence.

import { SequenceQueue, type Call } from "../../../service/internal.js";
import { setsTtl } from "../../command-table.js";
import { QueryKind, type EntryResult } from "../../commands.js";
import type { Answerer } from "./answerer.js";
import { partsOn, stateOfRow } from "./key-state.js";
import type { LoggedGets, Need } from "./logged-gets.js";
import { abandon, isError, isInFlight, type Host, type Step, type TtlWrite } from "./step.js";

interface Probe {
  /** The pending reads that the probe serves. */
  readonly reads: Map<Step, Need>;
  /** The probe's query, once it is sent. */
  call?: Call;
}

/**
 * Sends the probes of one key, one at a time. Each probe *covers* the calls that
 * have come since the last one, and hands them to the `Answerer`.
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
    // A commit has the position at which its transaction began, which may lie before covered reads. Their logged gets
    // would miss it, so the later reads must not share those. As a fence, it keeps them waiting.
    if (step.kind === "write" && step.sequence <= this.#lastCovered) step.kind = "fence";
    this.#uncovered.add(step);
    if (step.kind === "read") step.mayBeOverdue = this.#isTtlRunning;
    if (step.kind !== "write") return;
    if (partsOn(this.#key, step.op).some(setsTtl)) {
      const { call, sequence } = step;
      this.#ttlWrites.add((step.ttlWrite = { call, sequence, previous: undefined, next: undefined, heapIndex: -1 }));
    }
    this.#uncoveredWrites++;
    this.#probeSoon();
  }

  /** Forgets a call that has ended. */
  remove(step: Step): void {
    if (step.ttlWrite !== undefined) this.#ttlWrites.remove(step.ttlWrite);
    if (!step.isCovered) this.#dequeue(step);
    const probe = this.#probe;
    if (probe?.reads.delete(step) === true && probe.reads.size === 0) abandon(probe.call);
    this.#probeSoon();
  }

  /** Whether a write that sets the key's TTL is in flight. Writes are sent in order, so the oldest one tells. */
  get #isTtlRunning(): boolean {
    const oldest = this.#ttlWrites.first;
    return oldest !== undefined && isInFlight(oldest.call);
  }

  #dequeue(step: Step): void {
    this.#uncovered.remove(step);
    if (step.kind === "write") this.#uncoveredWrites--;
  }

  #probeSoon(): void {
    if (this.#probe !== undefined || this.#uncoveredWrites === 0) return;
    const probe: Probe = (this.#probe = { reads: new Map() });
    this.#host.defer(() => this.#send(probe));
  }

  #send(probe: Probe): void {
    this.#cover(probe);
    if (probe.reads.size === 0) {
      this.#probe = undefined;
      return;
    }
    probe.call = this.#host.control.query([QueryKind.entry, this.#key, 0], (found) => {
      if (!isError(found)) this.#forward(probe, found as EntryResult);
      this.#probe = undefined;
      this.#probeSoon();
    });
  }

  /**
   * Covers the calls up to the last write, but stops at a call that must wait. Reads after the last write delay no
   * write, so they need no probe. A call `isHeld` while it is unsent and waits for earlier calls.
   */
  #cover({ reads }: Probe): void {
    if (this.#answerer.isEmpty) this.#loggedGets.forgetWrites();
    while (this.#uncoveredWrites > 0) {
      const step = this.#uncovered.first as Step;
      if (step.kind === "fence" || this.#waitsElsewhere(step)) return;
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
   * Whether a commit waits for a running transaction, maybe on another key. The calls that pass such a commit, such as
   * increments, would wait for its turn if it were covered.
   */
  #waitsElsewhere({ call }: Step): boolean {
    return call.span !== undefined && call.isHeld && this.#host.control.followsClaim(call);
  }

  #mustWait(read: Step): boolean {
    // On a stalled disk, the TTL of a write in flight may be long over. Only a probe after that write can tell.
    if (read.mayBeOverdue && this.#isTtlRunning) return true;
    // A range delete acts as a fence. It is not a step, because it may cover any number of busy keys.
    return this.#host.control.followsRange(read.call);
  }

  /** Takes the probe's reads out of the key's order, so that the writes behind them are sent. */
  #forward({ reads }: Probe, [revision, row]: EntryResult): void {
    const probed = stateOfRow(revision, row);
    const bytes = this.#loggedGets.noteValue(probed.value);
    for (const [read, need] of reads) {
      if (!read.call.isHeld) continue;
      if (!this.#loggedGets.provide(read, { after: need.after, bytes: Math.max(need.bytes, bytes) })) continue;
      read.forwarded = { probed, loggedGet: this.#loggedGets.share() };
      this.#host.control.detach(read.call);
    }
  }
}
