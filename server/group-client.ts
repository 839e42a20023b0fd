import { refusal, withDeadline, type CallOptions, type Clock } from "../runtime/index.js";
import { NotLeaderError } from "../raft/index.js";
import { Client, StoppedError, type ClientOptions, type ReplicatedService } from "../service/index.js";
import type { Group } from "./group.js";

/** A client of a group with a state machine of the user's, on a node that is a member of it. */
export class GroupClient<C, R, Q = never, A = unknown> extends Client<C, R, Q, A> {
  readonly #group: Group;
  readonly #clock: Clock;

  constructor(group: Group, options: ClientOptions) {
    super({ ...options, isBatching: group.own?.isBatching ?? true });
    this.#group = group;
    this.#clock = options.runtime.clock;
  }

  get #service(): ReplicatedService<unknown, unknown, unknown, unknown> {
    return this.#group.own as ReplicatedService<unknown, unknown, unknown, unknown>;
  }

  /** Index of the last log entry that is in the state on this node. */
  get lastApplied(): number {
    return this.#service.lastApplied;
  }

  /**
   * Looks into the state on this node: waits until there is a leader and the read is linearizable, then returns what `query`
   * returns. `ask` works on any node.
   * @throws NotLeaderError (`leader` is the id of the node to ask) where another node leads.
   */
  read<T>(query: () => T, options: CallOptions = {}): Promise<T> {
    const refused = refusal("read", options);
    if (refused !== undefined) return Promise.reject(refused);
    const over = new AbortController();
    return withDeadline(this.#clock, "read", options, this.#readOnceLed(query, over.signal), (limit) => {
      over.abort();
      return limit(false, [
        { server: "this node", said: this.#group.leader === null ? "knows no leader" : "no answer" },
      ]);
    });
  }

  /** @deprecated Use `node.snapshot(group)`. */
  snapshot(): Promise<void> {
    return this.#group.snapshot();
  }

  /**
   * Stops this node's replica of the group and closes this client. Pending commands fail with a StoppedError.
   * @deprecated Use `node.close()`.
   */
  kill(): void {
    this.#service.kill();
    this.pool.abort(() => new StoppedError("this node's replica of the group was stopped"));
    this.close().catch(() => {});
  }

  async #readOnceLed<T>(query: () => T, signal: AbortSignal): Promise<T> {
    for (;;) {
      try {
        return await this.#service.read(query, { signal });
      } catch (error) {
        const isElection =
          error instanceof NotLeaderError && error.leader === null && !this.#group.raft.status().killed;
        if (!isElection || signal.aborted) throw error;
      }
      await this.#group.untilLeader(signal);
    }
  }
}
