// Lets tests and tools watch a Raft or Multi-Paxos server. If a server has an observer, the driver wraps its core in an
// `ObservedCore`, which reports each input with the effects that it caused. `Q` is the type of an engine's requests,
// `A` of its replies, and `S` of its state.

import { Internal, type SnapshotBlob } from "../runtime/index.js";
import type {
  LeaderCommit,
  MemberList,
  Message,
  ReplicaCore,
  ReplicaEffect,
  ReplicaEvent,
  ReplicaState,
  RequestMessage,
  ServerStatus,
  TransferOptions,
} from "./core/index.js";

/** An input to a core: an event, or a call from the service. */
export type ReplicaInput<Q extends RequestMessage, A extends Message> =
  | ReplicaEvent<Q, A>
  /** A change of members is a proposal with `members` and without commands. */
  | { readonly type: "propose"; readonly commands: readonly Uint8Array[]; readonly members?: MemberList }
  /** A read barrier (ReadIndex). The field `read` is its id. */
  | { readonly type: "read"; readonly read: number }
  | { readonly type: "flush" }
  | { readonly type: "compact"; readonly index: number }
  | { readonly type: "transfer"; readonly target: number | undefined }
  | { readonly type: "stepDown" };

/**
 * Observes the inputs and effects of a server's core, for tests and tools. It must not modify its arguments or throw.
 */
export interface ReplicaObserver<Q extends RequestMessage, A extends Message, S extends ReplicaState> {
  /** Called once after the core is constructed, before its first input. */
  begins?(state: S): void;
  /** Called after the core has processed `input` and before the resulting `effects` run, even if the core threw. */
  stepped(input: ReplicaInput<Q, A>, effects: readonly ReplicaEffect<Q, A>[], state: S): void;
  /** Called when a send, reply or restore effect runs, which is after storage has reported its write as durable. */
  released(effect: ReplicaEffect<Q, A>, state: S): void;
}

/**
 * The key under which a runtime supplies observers. It is a symbol because programs may copy a runtime's properties
 * into an options object, where a string key would be rejected as an unknown option.
 */
export const OBSERVER_SOURCE = Symbol("observer source");

/**
 * A runtime that supplies an observer to each server that was started without one. A simulated process may do so.
 */
export interface ObserverSource {
  readonly [OBSERVER_SOURCE]?: () => ReplicaObserver<RequestMessage, Message, ReplicaState> | undefined;
}

/** Wraps a core and reports every step to an observer. */
export class ObservedCore<Q extends RequestMessage, A extends Message, S extends ReplicaState> implements ReplicaCore<
  Q,
  A,
  S
> {
  readonly state: S;
  readonly #core: ReplicaCore<Q, A, S>;
  readonly #observer: ReplicaObserver<Q, A, S>;
  /** The number of the core's queued effects that the observer has already seen, but the driver has not taken yet. */
  #seen = 0;

  constructor(core: ReplicaCore<Q, A, S>, observer: ReplicaObserver<Q, A, S>) {
    this.#core = core;
    this.#observer = observer;
    this.state = core.state;
    observer.begins?.(core.state);
  }

  #observe<T>(input: ReplicaInput<Q, A>, act: () => T): T {
    try {
      return act();
    } finally {
      const { effects } = this.#core;
      this.#observer.stepped(input, this.#seen === 0 ? effects : effects.slice(this.#seen), this.state);
      this.#seen = effects.length;
    }
  }

  get effects(): readonly ReplicaEffect<Q, A>[] {
    return this.#core.effects;
  }

  takeEffects(): readonly ReplicaEffect<Q, A>[] {
    this.#seen = 0;
    return this.#core.takeEffects();
  }

  describe(): ServerStatus {
    return this.#core.describe();
  }

  leaderCommit(): LeaderCommit | null {
    return this.#core.leaderCommit?.() ?? null;
  }

  deadline(): number {
    return this.#core.deadline();
  }

  step(now: number, event: ReplicaEvent<Q, A>): void {
    this.#observe(event, () => this.#core.step(now, event));
  }

  propose(now: number, commands: readonly Uint8Array[]): number {
    return this.#observe({ type: "propose", commands }, () => this.#core.propose(now, commands));
  }

  changeMembers(now: number, next: MemberList): boolean {
    return this.#observe({ type: "propose", commands: [], members: next }, () => this.#core.changeMembers(now, next));
  }

  setFirstMembers(now: number, list: MemberList): void {
    this.#observe({ type: "propose", commands: [], members: list }, () => this.#core.setFirstMembers?.(now, list));
  }

  read(now: number, readId: number): boolean {
    return this.#observe({ type: "read", read: readId }, () => this.#core.read(now, readId));
  }

  flush(now: number): void {
    this.#observe({ type: "flush" }, () => this.#core.flush(now));
  }

  /**
   * `ReplicaInput` has no type for this call. It is reported as "flush", which likewise makes a leader send messages.
   */
  announceCommits(now: number, durationMs: number): void {
    this.#observe({ type: "flush" }, () => this.#core.announceCommits?.(now, durationMs));
  }

  compact(now: number, index: number, data: SnapshotBlob): boolean {
    return this.#observe({ type: "compact", index }, () => this.#core.compact(now, index, data));
  }

  /** Drops the log entries that the snapshot covers. `ReplicaInput` has no type for this, so it is not reported. */
  dropRetained(): void {
    this.#core.dropRetained?.();
  }

  /**
   * `ReplicaInput` has no type for this call. Suspending steps down, so it is reported as "stepDown", as is resuming.
   */
  [Internal.suspend](now: number, isSuspended: boolean): void {
    this.#observe({ type: "stepDown" }, () => this.#core[Internal.suspend]?.(now, isSuspended));
  }

  /**
   * Tells the core that its leader's process seems to have died. That only brings the election timer forward, so it is
   * not reported. The observer sees the `tick` that follows.
   */
  [Internal.suspectLeader](now: number, leader: number, since: number): void {
    this.#core[Internal.suspectLeader]?.(now, leader, since);
  }

  withholdSnapshots(index: number): void {
    this.#core.withholdSnapshots?.(index);
  }

  transfer(now: number, target?: number, options?: TransferOptions): boolean {
    return this.#observe({ type: "transfer", target }, () => this.#core.transfer(now, target, options));
  }

  stepDown(now: number): void {
    this.#observe({ type: "stepDown" }, () => this.#core.stepDown(now));
  }
}
