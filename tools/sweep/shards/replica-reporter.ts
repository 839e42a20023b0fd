// Instruments one boot of a shard server, so that the shard oracle sees each command that it executes, each entry that
// it applies, each snapshot that it restores, and each term in which it leads. After a crash it reports nothing more.

import { Internal, type Steps } from "../../../runtime/index.js";
import type { WriteContext, WriteOp } from "../../../kvraft/internal.js";
import { stepsOfEntry, type ApplyContext, type LogPosition, type Replicated } from "../../../service/internal.js";
import type { Results, Sessions } from "../../../service/internal.js";
import { isShardCall, type GroupStore, type ShardCommand, type NodeShardServer } from "../../../shards/internal.js";
import type { KvEntry } from "../../../sim/internal.js";
import type { WatchedState } from "../cluster/instrumentation.js";
import type { KvMachine } from "../cluster/machine.js";
import type { ShardOracle } from "./oracle.js";

/** Pass `wrap` to the server as it starts, and then call `attach` with the started server. */
export class ReplicaReporter {
  readonly #oracle: ShardOracle;
  readonly #group: number;
  readonly #machine: KvMachine;
  readonly #boot: number;
  /** The server's shards. Undefined until `attach`. */
  #store: GroupStore | undefined;
  /** The index of a snapshot that was restored before `attach`. */
  #restoredAt: number | undefined;
  /** How many commands of the present entry the server has executed. */
  #commands = 0;

  constructor(oracle: ShardOracle, group: number, machine: KvMachine) {
    this.#oracle = oracle;
    this.#group = group;
    this.#machine = machine;
    this.#boot = machine.boot;
  }

  get #hasCrashed(): boolean {
    return this.#machine.boot !== this.#boot;
  }

  /** Wraps the server's replicated state, to report its entries and restores. */
  wrap(state: Replicated<KvEntry, Results>): WatchedState {
    return {
      hasStableSnapshots: state.hasStableSnapshots ?? false,
      snapshot: () => state.snapshot(),
      // The shards share one limit on their histories, so replicas may keep different parts of those.
      agreedState: () => (state as Sessions<unknown, unknown>).canonicalSnapshot(),
      apply: (entry, place) => state.apply(entry, place),
      [Internal.applyInSteps]: (entry, place) => this.#applyEntry(state, entry, place),
      restore: (chunks, index) => {
        const restoring = state.restore(chunks, index);
        return restoring instanceof Promise ? restoring.then(() => this.#onRestored(index)) : this.#onRestored(index);
      },
    };
  }

  attach(server: NodeShardServer): void {
    this.#store = server.group;
    if (this.#restoredAt !== undefined) this.#onRestored(this.#restoredAt);
    this.#reportCommands(server.group);
    this.#reportLeadership(server);
  }

  *#applyEntry(state: Replicated<KvEntry, Results>, entry: KvEntry, place: LogPosition): Steps<Results> {
    this.#commands = 0;
    const results = yield* stepsOfEntry(state, entry, place);
    if (this.#hasCrashed) return results;
    this.#oracle.onEntry(this.#group, this.#machine.number, this.#store as GroupStore, place.index, entry, results);
    return results;
  }

  #onRestored(index: number): void {
    if (this.#store === undefined) {
      this.#restoredAt = index;
    } else if (!this.#hasCrashed) {
      this.#oracle.onRestored(this.#group, this.#machine.number, this.#store, index);
    }
  }

  /**
   * The server asks `stepsOf` for each command, and calls `apply` only if it gets no generator. This replacement always
   * returns one, so it sees every command.
   */
  #reportCommands(store: GroupStore): void {
    const onExecuted = this.#onExecuted.bind(this);
    store[Internal.stepsOf] = function* (op: WriteOp | ShardCommand, context: WriteContext) {
      const result = yield* store[Internal.applyInSteps](op, context);
      onExecuted(store, op, context as ApplyContext, result);
      return result;
    };
  }

  #onExecuted(store: GroupStore, op: WriteOp | ShardCommand, context: ApplyContext, result: unknown): void {
    if (this.#hasCrashed) return;
    this.#commands++;
    const isFirst = this.#oracle.claimCommand(this.#group, context.index, this.#commands);
    if (!isFirst) return;
    if (this.#group === 0) this.#oracle.onMapWrite(store, op);
    if (isShardCall(op)) this.#oracle.onCommand(this.#group, store, op, context, result);
  }

  #reportLeadership({ raft }: NodeShardServer): void {
    let ledTerm = 0;
    raft.onStateChange(() => {
      const { isLeader, term } = raft.getState();
      if (!isLeader || term === ledTerm || this.#hasCrashed) return;
      ledTerm = term;
      this.#oracle.onLeader(this.#group);
    });
  }
}
