// The lab tester's cluster for the lab `rsm`, in which students write a replicated state machine on top of Raft.

import type { Network } from "../../../labrpc/internal.js";
import { decode, encode } from "../../../runtime/index.js";
import type { Rsm, StateMachine, SubmitResult } from "../contract-2025.js";
import { within } from "../deadline.js";
import { journalApplied } from "./journal-applied.js";
import { type Lab, LabError, type Meter } from "../lab.js";
import { ServiceCluster, type Node } from "./service-cluster.js";

/** "null" only reads the counter. The tests submit "dec" only to a leader that cannot commit it. */
export type CounterOp = "inc" | "null" | "dec";

const SUBMIT_TIMEOUT_MS = 10_000;

/**
 * The state machine of the rsm tests. It fails the test itself, because the code that calls it might swallow an
 * exception.
 */
class Counter implements StateMachine<CounterOp, number> {
  value = 0;
  readonly #fail: (problem: string) => void;

  constructor(fail: (problem: string) => void) {
    this.#fail = fail;
  }

  doOp(op: CounterOp): number {
    if (op === "inc") {
      this.value++;
    } else if (op === "dec") {
      this.#fail(`executed a "dec", which no majority has stored`);
    } else if (op !== "null") {
      this.#fail(`called doOp with ${JSON.stringify(op)}; pass the operation that submit was given`);
    }
    return this.value;
  }

  snapshot(): Uint8Array {
    return encode(this.value);
  }

  restore(snapshot: Uint8Array): void {
    this.value = decode(snapshot) as number;
  }
}

interface CounterNode extends Node {
  readonly rsm: Rsm<CounterOp, number>;
  readonly counter: Counter;
}

/** A `submit` that runs beside the test. `result` is undefined until it has returned. */
export interface PendingSubmit {
  result?: SubmitResult<number>;
}

/** Three servers that replicate a counter with the subject's `makeRsm`, on a reliable network. */
export class RsmCluster implements Meter {
  readonly servers = 3;
  readonly group: ServiceCluster<CounterNode>;
  readonly #lab: Lab;
  #operations = 0;

  constructor(lab: Lab, maxRaftState = -1) {
    const { runtime, subject } = lab;
    const onFailure = (error: Error): void => lab.fail(error);
    this.#lab = lab;
    this.group = new ServiceCluster<CounterNode>(runtime, this.servers, (context) => {
      const counter = new Counter((problem) => lab.fail(new LabError(`S${context.me} ${problem}`, "executes")));
      const rsm = subject.solutions.makeRsm({ ...context, maxRaftState, runtime, onFailure }, counter);
      journalApplied(lab, context.me, rsm.raft, () => this.group.nodes[context.me]?.rsm === rsm);
      return { rsm, counter, raft: rsm.raft, kill: () => rsm.kill() };
    });
    lab.addMeter(this);
    lab.watch(this.group, this.servers);
  }

  /** Submits `op` to each of `servers` in turn until one executes it, and returns the counter that it reports. */
  async submit(op: CounterOp, servers: readonly number[] = this.running): Promise<number> {
    const lab = this.#lab;
    for (const end = lab.clock.now() + SUBMIT_TIMEOUT_MS; lab.clock.now() < end; await lab.sleep(50)) {
      for (const i of servers) {
        const complain = (): string => `submit("${op}") on S${i} has not returned in ${SUBMIT_TIMEOUT_MS / 1000} s`;
        const reply = await within(lab, SUBMIT_TIMEOUT_MS, this.#submitTo(i, op), complain, "submits");
        if (reply.err === "OK") return reply.result;
      }
    }
    const hasLeader = servers.some((i) => this.group.node(i).raft.getState().isLeader);
    const problem = `submit("${op}") has returned ErrWrongLeader on every server for ${SUBMIT_TIMEOUT_MS / 1000} s`;
    if (hasLeader) throw new LabError(`${problem}, although there is a leader`, "submits");
    throw new LabError(
      `${problem}, and there is no leader. If your Raft is unfinished, import makeRaft from "kvraft/labs"`,
      "elects",
    );
  }

  /** Submits an "inc", which must report the counter `expected`. */
  async increment(expected: number, servers?: readonly number[]): Promise<void> {
    const counter = await this.submit("inc", servers);
    if (counter !== expected) {
      throw new LabError(
        `submit("inc") returned ${JSON.stringify(counter)}, expected the counter ${expected}`,
        "executes",
      );
    }
  }

  /** Starts `count` submits on one server without waiting for them. */
  submitMany(server: number, op: CounterOp, count: number): PendingSubmit[] {
    return Array.from({ length: count }, () => {
      const pending: PendingSubmit = {};
      void this.#lab.spawn(async () => (pending.result = await this.#submitTo(server, op)));
      return pending;
    });
  }

  async #submitTo(server: number, op: CounterOp): Promise<SubmitResult<number>> {
    this.#operations++;
    const reply = await this.group.node(server).rsm.submit(op);
    const err: unknown = (reply as SubmitResult<number> | undefined)?.err;
    if (err === "OK" || err === "ErrWrongLeader") return reply;
    throw new LabError(
      `submit returned ${JSON.stringify(reply)}, expected { err: "OK", result } or { err: "ErrWrongLeader" }`,
    );
  }

  /** Waits until the counter of each of `servers` is `value`. */
  async checkCounter(value: number, servers: readonly number[] = this.running): Promise<void> {
    const counterOf = (i: number): number => this.group.node(i).counter.value;
    const end = this.#lab.clock.now() + SUBMIT_TIMEOUT_MS;
    while (servers.some((i) => counterOf(i) !== value)) {
      if (this.#lab.clock.now() >= end || servers.some((i) => counterOf(i) > value)) {
        const counters = servers.map((i) => `${counterOf(i)} on S${i}`).join(", ");
        throw new LabError(`the counter is ${counters}, expected ${value} on each`, "executes");
      }
      await this.#lab.sleep(20);
    }
  }

  get running(): number[] {
    return this.group.all.filter((i) => this.group.nodes[i] !== undefined);
  }

  get net(): Network {
    return this.group.network;
  }

  operations(): number {
    return this.#operations;
  }

  shutdown(): Promise<void> {
    for (const node of this.group.nodes) node?.kill();
    this.net.cleanup();
    return Promise.resolve();
  }
}
