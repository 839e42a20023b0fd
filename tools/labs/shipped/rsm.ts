// The lab tester's reference solutions of the Raft labs and the lab `rsm` (replicated state machine). A student can
// import them from "kvraft/labs", to do a later lab without finishing these.

import { type ApplyMsg, type LogOptions, NotLeaderError, type ReplicatedLog } from "../../../consensus/index.js";
import { makeRaft as makeProductRaft } from "../../../raft/internal.js";
import { checkOptions, interruptible } from "../../../runtime/index.js";
import { LeadershipLostError, Rsm as ProductRsm, StoppedError, type ServerOptions } from "../../../service/internal.js";
import type { Persister } from "../../../storage/index.js";
import { Channel } from "../channel.js";
import type { Rsm, StateMachine, SubmitResult } from "../contract-2025.js";
import type { KVServerOptions, Raft, RaftOptions } from "../contract.js";

/** The tests also pass `onFailure`, and a student's code may hand its options on unchanged. */
export const SERVER_OPTIONS = ["me", "persister", "runtime", "onFailure"];

/** Starts the shipped solution of the labs 2A to 2D: kvraft's own Raft. It needs the persister that the tests pass. */
export function makeRaft(options: RaftOptions): Raft {
  checkOptions("makeRaft", options, ["peers", ...SERVER_OPTIONS]);
  const { peers, me, persister, runtime } = options;
  return makeVisibleRaft({ peers, me, persister: persister as Persister, runtime });
}

/** Starts the shipped solution of the lab `rsm`, on the shipped Raft. It needs the persister that the tests pass. */
export function makeRsm<Op, Result>(options: KVServerOptions, machine: StateMachine<Op, Result>): Rsm<Op, Result> {
  checkOptions("makeRsm", options, ["servers", "maxRaftState", ...SERVER_OPTIONS]);
  const { servers, me, persister, maxRaftState, runtime } = options;
  return adaptRsm(
    { servers, me, persister: persister as Persister, maxRaftState, runtime, engine: makeVisibleRaft },
    machine,
  );
}

/** A channel that passes on the messages of another one, and reports each to `onSend`. */
class Relay extends Channel<ApplyMsg> {
  readonly #source: AsyncIterable<ApplyMsg>;

  constructor(source: AsyncIterable<ApplyMsg>) {
    super();
    this.#source = source;
  }

  override [Symbol.asyncIterator](): AsyncGenerator<ApplyMsg, undefined> {
    const source = this.#source[Symbol.asyncIterator]();
    const messages = this.#relay({ [Symbol.asyncIterator]: () => source });
    return interruptible(messages, () => void source.return?.()) as AsyncGenerator<ApplyMsg, undefined>;
  }

  async *#relay(source: AsyncIterable<ApplyMsg>): AsyncGenerator<ApplyMsg, undefined> {
    for await (const message of source) {
      this.onSend(message);
      yield message;
    }
  }
}

/**
 * Starts kvraft's Raft with a `Channel` as its applyCh. The report of a failed test can see only what such a channel
 * carries.
 */
export function makeVisibleRaft(options: LogOptions): ReplicatedLog {
  const raft = makeProductRaft(options);
  const applyCh = new Relay(raft.applyCh);
  return new Proxy(raft, {
    get(target, name) {
      const member: unknown = name === "applyCh" ? applyCh : Reflect.get(target, name);
      return typeof member === "function" ? member.bind(target) : member;
    },
  });
}

/** Starts kvraft's own replicated state machine behind the lab's interface. */
export function adaptRsm<Op, Result>(options: ServerOptions, machine: StateMachine<Op, Result>): Rsm<Op, Result> {
  const rsm = new ProductRsm<Op, Result>(
    {
      apply: (op) => machine.doOp(op),
      snapshot: () => [machine.snapshot()],
      restore: ([snapshot]) => machine.restore(snapshot as Uint8Array),
    },
    options,
  );
  const submit = async (op: Op): Promise<SubmitResult<Result>> => {
    try {
      return { err: "OK", result: await rsm.submit(op) };
    } catch (error) {
      const isRetriable = [NotLeaderError, LeadershipLostError, StoppedError].some((kind) => error instanceof kind);
      if (isRetriable) return { err: "ErrWrongLeader" };
      throw error;
    }
  };
  return { raft: rsm.log, submit, kill: () => rsm.kill() };
}
