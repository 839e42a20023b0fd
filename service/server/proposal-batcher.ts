// Group commit on the leader: write requests of different client sessions share one log entry. Each request keeps its
// own sequence numbers and gets its own reply, so sharing an entry changes no result. The entry goes to proposer.ts.
//
// A *batch* holds the commands of one request, and is this file's input. Its output is a *bundle*: an entry with
// several batches.

import type { Runtime } from "../../runtime/index.js";
import { sizeOf } from "../../storage/contract.js";
import { EntryKind, type Batch } from "../entries.js";
import { Status, type Reply } from "../messages.js";
import type { Proposer } from "./proposer.js";
import type { Results } from "./sessions/sessions.js";

/** Approximate maximum bytes of a bundle. Larger bundles would save little more. */
const MAX_BUNDLE_BYTES = 16 << 10;

interface Waiter<C> {
  readonly batch: Batch<C>;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Combines the small requests that arrive in one turn of the event loop, on any connection, into one log entry. Each
 * entry has a fixed cost on every server, about that of a small command. Batching adds no latency, because the log also
 * waits for the end of the turn.
 */
export class ProposalBatcher<C, R> {
  readonly #atTickEnd: Runtime["atTickEnd"];
  readonly #proposer: Proposer<C, R>;
  #waiters: Waiter<C>[] = [];
  #bytes = 0;

  constructor(proposer: Proposer<C, R>, atTickEnd: Runtime["atTickEnd"]) {
    this.#atTickEnd = atTickEnd;
    this.#proposer = proposer;
  }

  add(batch: Batch<C>): Promise<Reply> {
    // Without a way to wait for the end of the turn, batching is off.
    if (this.#atTickEnd === undefined) return this.#proposeAlone(batch);

    const bytes = sizeOf(batch);
    if (this.#bytes + bytes > MAX_BUNDLE_BYTES) this.#flush();
    if (bytes > MAX_BUNDLE_BYTES) return this.#proposeAlone(batch);

    if (this.#waiters.length === 0) this.#atTickEnd(this.#flush);
    this.#bytes += bytes;
    return new Promise((resolve, reject) => this.#waiters.push({ batch, resolve, reject }));
  }

  readonly #flush = (): void => {
    const waiters = this.#waiters;
    this.#waiters = [];
    this.#bytes = 0;
    if (waiters.length < 2) {
      this.#proposeEach(waiters);
    } else {
      this.#proposeTogether(waiters).catch((error: unknown) => waiters.forEach(({ reject }) => reject(error)));
    }
  };

  #proposeAlone(batch: Batch<C>): Promise<Reply> {
    return this.#proposer.proposeCommands(batch, this.#proposer.replyTo);
  }

  #proposeEach(waiters: readonly Waiter<C>[]): void {
    for (const { batch, resolve, reject } of waiters) this.#proposeAlone(batch).then(resolve, reject);
  }

  async #proposeTogether(waiters: readonly Waiter<C>[]): Promise<void> {
    const batches = waiters.map(({ batch }) => batch);
    // There are two outcomes. If the bundle is applied, the callback replies to each request, and `errorReply` is null.
    // If not, the callback does not run, and `errorReply` says what went wrong.
    const errorReply = await this.#proposer.proposeCommands([EntryKind.bundle, batches], (results) => {
      waiters.forEach((waiter, i) => {
        const own = results?.[i] as Results;
        // The replicas stop applying an entry once its results reach a size limit. An empty list means that they
        // stopped before this request, so it is proposed again in an entry of its own.
        if (own?.length === 0) {
          this.#proposeEach([waiter]);
        } else {
          waiter.resolve(this.#proposer.replyTo(own));
        }
      });
      return null;
    });

    // The status "refused" means that the log cannot encode the combined entry. It may still accept most of the
    // requests one by one.
    if (errorReply?.[0] === Status.refused) {
      this.#proposeEach(waiters);
    } else if (errorReply !== null) {
      for (const { resolve } of waiters) resolve(errorReply);
    }
  }
}
