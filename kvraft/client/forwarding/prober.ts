// Step 1 of read forwarding (read-forwarding.ts). When writes of a key are queued behind reads that wait for earlier
// writes, the Clerk sends one query, the *probe*, for all those reads. Once it has its result, the queued writes can be
// sent.
//
// Before it sends a probe, the prober *covers* the key's calls: it takes them from its queue, oldest first, and hands
// them to the `Answerer` (step 3), which is responsible for them from then on. It stops after the last write:
//
//   put   get   put   get   put   get
//   `------- covered ---------'   stays queued, because no write waits for it
//
// It also stops at a *fence*, which is any call other than a plain read or a write, such as `Clerk.entry`. The calls
// behind a fence are covered once the fence has ended.
//
// Each call is a `Step`, with its position in the Clerk's call order. A call `isHeld` while it is unsent
// because it waits for earlier calls.

import { PositionQueue, type Call } from "../../../service/internal.js";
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

/** Sends the probes of one key, one at a time. */
export class Prober {
  readonly #host: Host;
  readonly #key: string;
  readonly #loggedGets: LoggedGets;
  readonly #answerer: Answerer;
  /** The pending calls that no probe has covered, and the number of writes among them. */
  readonly #uncovered = new PositionQueue<Step>();
  #uncoveredWrites = 0;
  /** The position of the last call that a probe has covered. */
  #lastCovered = 0;
  /** The pending writes that set the key's TTL, covered or not. They delay reads: see `#mayReturnExpiredValue`. */
  readonly #ttlWrites = new PositionQueue<TtlWrite>();
  #probe: Probe | undefined;

  constructor(host: Host, key: string, loggedGets: LoggedGets, answerer: Answerer) {
    this.#host = host;
    this.#key = key;
    this.#loggedGets = loggedGets;
    this.#answerer = answerer;
  }

  add(step: Step): void {
    // A write can belong before calls that are already covered. For example, a transaction begins at position 5, a get
    // at position 6 is covered, and only then does the transaction submit its commit, still at position 5. The logged
    // get of that read (logged-gets.ts) misses the commit, so later reads must not reuse it. As a fence, the commit
    // makes them wait until it has ended.
    if (step.kind === "write" && step.position <= this.#lastCovered) step.kind = "fence";
    this.#uncovered.add(step);
    if (step.kind === "read") step.beganDuringTtlWrite = this.#isTtlWriteInFlight;
    if (step.kind !== "write") return;

    if (partsOn(this.#key, step.op).some(setsTtl)) this.#addTtlWrite(step);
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
        // Only a read that is still waiting needs the probe. Any other read has been sent, and gets its own reply.
        const need = this.#loggedGets.needOf(step);
        if (!this.#canForward(step, need)) return;
        reads.set(step, need);
      }

      this.#lastCovered = step.position;
      this.#dequeue(step);
      this.#answerer.add(step);
    }
  }

  /**
   * Whether this is a commit that waits for another running transaction, which has *claimed* one of its keys.
   *
   * That wait can be long, and some later calls, such as increments, do not share it: they are sent at once. But the
   * `Answerer` delivers results in order. If it held the commit, it would keep their results back for just as long.
   */
  #isBlockedCommit({ call }: Step): boolean {
    // A plain write names one `key`. Only a commit has a `span` of keys.
    const isCommit = call.span !== undefined;
    return isCommit && call.isHeld && this.#host.control.followsClaim(call);
  }

  /** Whether a probe that is sent now can serve a waiting read. */
  #canForward(read: Step, need: Need): boolean {
    if (this.#mayReturnExpiredValue(read)) return false;

    // A pending range delete acts as a fence. It is not in the queue, because it may affect any number of keys.
    if (this.#host.control.followsPrefixWrite(read.call)) return false;

    return !this.#loggedGets.cannotProvide(read, need);
  }

  /**
   * If the disk stalls, a write can be in flight for longer than the TTL that it sets. Its result would then show a
   * value that had expired before the read began. Only a probe that is sent after that write can tell.
   */
  #mayReturnExpiredValue(read: Step): boolean {
    return read.beganDuringTtlWrite && this.#isTtlWriteInFlight;
  }

  /** Whether a write that sets the key's TTL is in flight. Writes are sent in order, so the oldest one tells. */
  get #isTtlWriteInFlight(): boolean {
    const oldest = this.#ttlWrites.first;
    return oldest !== undefined && isInFlight(oldest.call);
  }

  #addTtlWrite(write: Step): void {
    // An element can be in only one `PositionQueue`, and the step is in another. So this queue gets its own element.
    const { call, position } = write;
    write.ttlWrite = { call, position, previous: undefined, next: undefined, heapIndex: -1 };
    this.#ttlWrites.add(write.ttlWrite);
  }

  /** Takes the probe's reads out of the key's order, so that the writes behind them are sent. */
  #forward({ reads }: Probe, [revision, row]: EntryResult): void {
    const probed = stateOfRow(revision, row);
    const probedBytes = this.#loggedGets.measureValue(probed.value);

    for (const [read, need] of reads) {
      // The read's earlier writes may have ended meanwhile. It has then been sent as usual.
      if (!read.call.isHeld) continue;

      // The size in `need` was estimated from this Clerk's writes, but the probe may have found a larger value.
      const bytes = Math.max(need.bytes, probedBytes);

      // Submit a logged get if the read needs one. If that is not possible, the read keeps waiting to be sent.
      const isProvided = this.#loggedGets.provide(read, { after: need.after, bytes });
      if (!isProvided) continue;

      read.forwarded = { probed, loggedGet: this.#loggedGets.share() };
      this.#host.control.detach(read.call);
    }
  }
}
