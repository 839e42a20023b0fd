// The read barrier, which a leader passes before it answers a read (queries.ts). A deposed leader may not know it yet,
// and would return stale data. So a majority must confirm the leader, and the state must catch up with the commit
// index. `Rsm.read` (rsm.ts) waits for both, and this file turns its failure into a reply.

import { Internal } from "../../runtime/index.js";
import { EntryKind } from "../entries.js";
import type { Reply } from "../messages.js";
import type { ReadMode } from "./options.js";
import type { Proposer } from "./proposer.js";
import { replyToError } from "./refusals.js";
import type { Rsm } from "./rsm.js";

type Reader = Pick<Rsm<unknown, unknown>, "read" | "log">;
type Writer = Pick<Proposer<never, unknown>, "propose">;

export class ReadBarrier {
  readonly #rsm: Reader;
  readonly #proposer: Writer;
  readonly #mode: ReadMode;

  constructor(rsm: Reader, proposer: Writer, mode: ReadMode) {
    this.#rsm = rsm;
    this.#proposer = proposer;
    this.#mode = mode;
  }

  /**
   * Resolves to null once the state reflects every command completed before the call, or else to the refusal. In the
   * read mode "log" the barrier is a no-op entry, and otherwise it is ReadIndex.
   */
  pass(): Promise<Reply | null> {
    return this.#mode === "log" ? this.#proposer.propose([EntryKind.pass], () => null) : this.passReadIndex();
  }

  /** Like `pass`, but without a log entry in either read mode. */
  passReadIndex(): Promise<Reply | null> {
    return this.#rsm.read(() => null).catch((error: unknown) => replyToError(this.#rsm.log, error));
  }

  /**
   * Half of a barrier: resolves once a majority has confirmed the leader, although the state may lag behind the log.
   * Returns undefined if the log offers only the whole barrier.
   */
  confirmLeadership(): Promise<void> | undefined {
    return this.#rsm.log[Internal.confirmLeadership]?.();
  }
}
