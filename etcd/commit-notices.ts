// Keeps the watches on a follower prompt, by asking the leader to announce its commits.
//
// A follower normally hears of a commit with the next append or heartbeat, which is too late for its watchers. A
// ReadIndex query makes the leader announce each commit at once for the next five seconds. So a follower repeats that
// query while its clients watch, read or write. An idle connection does not count, because notices cost the leader a
// message for each commit.

import type { TimerHandle } from "../runtime/index.js";
import { reportTo, type Logger } from "../transport/index.js";
import { QueryKind } from "../kvraft/internal.js";
import { EtcdError } from "./errors.js";
import type { Replica } from "./replica.js";

const RENEW_MS = 1500;

export class CommitNotices {
  readonly #replica: Replica;
  readonly #hasWatches: () => boolean;
  readonly #report: (error: unknown) => void;
  readonly #unsubscribe: () => void;
  /** The timer of the next renewal. It is undefined while the store is not in use. */
  #timer: TimerHandle | undefined;
  /** Whether a client has used the store since the last query. */
  #wasUsed = false;
  #isClosed = false;

  constructor(replica: Replica, hasWatches: () => boolean, logger: Logger) {
    this.#replica = replica;
    this.#hasWatches = hasWatches;
    this.#report = reportTo({ logger }, "asking for commit notices has failed");
    replica.onUse = () => this.#onUse();
    const { raft } = replica.server;
    // The leader and term at the last change of state.
    let known = "";
    this.#unsubscribe = raft.onStateChange(() => {
      const now = `${replica.leader} ${raft.getState().term}`;
      if (now === known) return;
      known = now;
      // A new leader knows nothing of earlier queries. The timer keeps this call out of the engine, which is not
      // reentrant.
      if (this.#timer !== undefined) this.#renewIn(0);
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    this.#stop();
  }

  #onUse(): void {
    if (this.#timer === undefined && !this.#isClosed) this.#renew();
    this.#wasUsed = true;
  }

  #renew(): void {
    const replica = this.#replica;
    const { raft } = replica.server;
    this.#wasUsed = false;
    this.#renewIn(RENEW_MS);
    if (replica.leader === null || raft.getState().isLeader) return;
    // This sends the bare query, because the read barrier (`Replica.linearize`) would also write to an empty store. The
    // next renewal makes up for a failure.
    replica.query([QueryKind.readIndex]).catch((error: unknown) => {
      if (!(error instanceof EtcdError)) this.#report(error);
    });
  }

  #renewIn(ms: number): void {
    this.#stop();
    const renewIfInUse = (): void => (this.#wasUsed || this.#hasWatches() ? this.#renew() : this.#stop());
    this.#timer = this.#replica.runtime.clock.setTimeout(renewIfInUse, ms);
  }

  #stop(): void {
    if (this.#timer !== undefined) this.#replica.runtime.clock.clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}
