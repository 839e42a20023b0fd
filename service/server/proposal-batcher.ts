import type { Runtime } from "../../runtime/index.js";
import { sizeOf } from "../../storage/index.js";
import { EntryKind, type Batch, type Entry } from "../entries.js";
import { Status, type Reply } from "../messages.js";
import type { Results } from "./sessions.js";

/** A bundle takes about this many bytes at most. Larger ones would save little more. */
const BUNDLE_BYTES = 16 << 10;

/** Puts an entry through the log. Resolves to what `onAnswers` makes of its result, or to the reason why there is none. */
export type Propose<C> = <T>(entry: Entry<C>, onAnswers: (answers: Results) => T) => Promise<T | Reply>;

interface Waiter<C> {
  readonly batch: Batch<C>;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Makes one entry of the small requests that arrive in one turn, on any connections. Every server handles each entry by itself,
 * and that costs as much as a small command. No request is delayed: the log also waits for the end of the turn.
 */
export class ProposalBatcher<C> {
  readonly #atTurnEnd: Runtime["atTurnEnd"];
  readonly #propose: Propose<C>;
  readonly #replyTo: (answers: Results) => Reply;
  #waiters: Waiter<C>[] = [];
  #bytes = 0;

  constructor({ atTurnEnd }: Pick<Runtime, "atTurnEnd">, propose: Propose<C>, replyTo: (answers: Results) => Reply) {
    this.#atTurnEnd = atTurnEnd;
    this.#propose = propose;
    this.#replyTo = replyTo;
  }

  add(batch: Batch<C>): Promise<Reply> {
    if (this.#atTurnEnd === undefined) return this.#propose(batch, this.#replyTo);
    const bytes = sizeOf(batch);
    if (this.#bytes + bytes > BUNDLE_BYTES) this.#flush();
    if (bytes > BUNDLE_BYTES) return this.#propose(batch, this.#replyTo);
    if (this.#waiters.length === 0) this.#atTurnEnd(this.#flush);
    this.#bytes += bytes;
    return new Promise((resolve, reject) => void this.#waiters.push({ batch, resolve, reject }));
  }

  readonly #flush = (): void => {
    const waiters = this.#waiters;
    this.#waiters = [];
    this.#bytes = 0;
    if (waiters.length < 2) this.#proposeEach(waiters);
    else this.#proposeTogether(waiters).catch((error: unknown) => waiters.forEach(({ reject }) => reject(error)));
  };

  #proposeEach(waiters: readonly Waiter<C>[]): void {
    for (const { batch, resolve, reject } of waiters) this.#propose(batch, this.#replyTo).then(resolve, reject);
  }

  async #proposeTogether(waiters: readonly Waiter<C>[]): Promise<void> {
    const refusal = await this.#propose([EntryKind.bundle, waiters.map(({ batch }) => batch)], (results) => {
      waiters.forEach(({ resolve }, i) => resolve(this.#replyTo(results?.[i] as Results)));
      return null;
    });
    // The log does not take the bundle, but it may take most of its parts.
    if (refusal?.[0] === Status.refused) this.#proposeEach(waiters);
    else if (refusal !== null) for (const { resolve } of waiters) resolve(refusal);
  }
}
