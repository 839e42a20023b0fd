import { NotLeaderError } from "../../../raft/internal.js";
import { CALL_OPTIONS, errorBeforeStart, withDeadline, type CallOptions, type Clock } from "../../../runtime/index.js";
import { Client, invalidOptions, type ClientOptions, type ReplicatedService } from "../../../service/internal.js";
import type { Group } from "./group.js";

/** A client of a group with a custom state machine. It runs on a node that is a member of the group. */
export class GroupClient<C, R, Q = never, A = unknown> extends Client<C, R, Q, A> {
  readonly #group: Group;
  readonly #clock: Clock;

  /** @internal */
  constructor(group: Group, options: ClientOptions) {
    super(options);
    this.#group = group;
    this.#clock = options.runtime.clock;
  }

  get #service(): ReplicatedService<unknown, unknown, unknown, unknown> {
    return this.#group.own as ReplicatedService<unknown, unknown, unknown, unknown>;
  }

  /** The index of the last log entry that this node has applied. */
  get lastApplied(): number {
    return this.#service.lastApplied;
  }

  /**
   * Reads the state on this node: waits until there is a leader and the read is linearizable, then returns the result
   * of `query`. It works only on the leader; the method `query` works on any node.
   * @throws NotLeaderError if another node is the leader. Its `leader` is that node's id.
   */
  read<T>(query: () => T, options: CallOptions = {}): Promise<T> {
    const refused = invalidOptions("read", options, CALL_OPTIONS) ?? errorBeforeStart("read", options);
    if (refused !== undefined) return Promise.reject(refused);
    const over = new AbortController();
    return withDeadline(this.#clock, "read", options, this.#readAfterElection(query, over.signal), (limit) => {
      over.abort();
      return limit(false, [
        { server: "this node", reply: this.#group.leader === null ? "knows no leader" : "no answer" },
      ]);
    });
  }

  async #readAfterElection<T>(query: () => T, signal: AbortSignal): Promise<T> {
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
