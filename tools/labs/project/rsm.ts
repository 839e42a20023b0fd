import type { ApplyMsg, KVServerOptions, Persister, Raft, Rsm, Runtime, StateMachine, SubmitResult } from "../index.js";
// To use the shipped Raft instead of yours, change "./raft.js" to "kvraft/labs".
import { makeRaft } from "./raft.js";

// A replicated state machine: the layer between Raft and any service (Figure 1 of the Raft paper).
// Run `npx kvraft lab rsm` after each change.

class RsmServer<Op, Result> implements Rsm<Op, Result> {
  readonly raft: Raft;
  readonly machine: StateMachine<Op, Result>;
  readonly persister: Persister;
  /** Take a snapshot when `persister.raftStateSize()` reaches this many bytes. -1 disables snapshots. */
  readonly maxRaftState: number;
  readonly runtime: Runtime;
  // TODO: the submits that wait, by log index

  constructor({ servers, me, persister, maxRaftState, runtime }: KVServerOptions, machine: StateMachine<Op, Result>) {
    this.raft = makeRaft({ peers: servers, me, persister, runtime });
    this.machine = machine;
    this.persister = persister;
    this.maxRaftState = maxRaftState;
    this.runtime = runtime;
    // TODO snapshots: if `persister.readSnapshot()` returns one, restore the machine from it.
    void this.reader();
  }

  async reader(): Promise<void> {
    for await (const msg of this.raft.applyCh) this.apply(msg);
  }

  apply(_msg: ApplyMsg): void {
    // TODO: execute a command with `machine.doOp`, on every server, and give the result to the submit that waits for
    // it. The entry at a submit's index may be another leader's. TODO snapshots: restore the machine from a message of
    // type "snapshot". If the log is too large after a command, call `raft.snapshot(index, machine.snapshot())`.
  }

  async submit(_op: Op): Promise<SubmitResult<Result>> {
    // TODO: call `raft.start`, and wait until `apply` has executed the entry. Return { err: "ErrWrongLeader" } if this
    // server is not the leader. The entry may never be applied, so also give up when the term changes: compare
    // `raft.getState()` from time to time (`runtime.clock.sleep`).
    throw new Error("Rsm.submit is not written yet");
  }

  kill(): void {
    this.raft.kill();
    // TODO: end every submit that still waits.
  }
}

export function makeRsm<Op, Result>(options: KVServerOptions, machine: StateMachine<Op, Result>): Rsm<Op, Result> {
  return new RsmServer(options, machine);
}
