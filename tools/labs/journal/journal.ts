// The lab tester's event log of one cluster in one run. The safety checks (safety.ts) follow it during the run, and the
// hints and the page of a failed test are derived from it.

import { ApplyChannel, type ApplyMsg } from "../../../consensus/index.js";
import type { CallObserver, ObservedCall, RemoteError } from "../../../labrpc/internal.js";
import type { Clock } from "../../../runtime/index.js";
import { Channel } from "../channel.js";
import type { Raft } from "../contract.js";
import type { Fact, Seen } from "./facts.js";

export { nameOf, pathOf, type Fact } from "./facts.js";

/** What a journal sees of a cluster. */
export interface Watched {
  readonly nodes: readonly ({ readonly raft: Raft } | undefined)[];
  /** Returns the server's side of the partition. Servers on the same side reach each other. */
  side(server: number): number;
}

/** A server as it was seen last. */
export interface Sight {
  /** The running instance, which is a new one after each restart; null while the server is down. */
  raft: Raft | null;
  side: number;
  term: number;
  isLeader: boolean;
  /** The highest index applied since the server last started. */
  applied: number;
}

/**
 * The events of a run, as far as they can be seen from outside: calls, states, commands applied. It stores raw events
 * and formats nothing, so it costs a passing run little.
 */
export class Journal implements CallObserver {
  readonly facts: Fact[] = [];
  readonly servers: Sight[];
  /** Whether a leader has been given a command. */
  hasCommands = false;
  /** Whether the test has paused a server's timers, after which silence says nothing about the student's code. */
  hasPauses = false;
  /** Whether the test itself consumes each `applyCh`, and so reports every message. Otherwise a service does. */
  consumesApplyCh = false;
  /** Called with each fact as soon as it is recorded. */
  onFact: (fact: Fact) => void = () => {};
  readonly #clock: Clock;
  readonly #cluster: Watched;
  #isClosed = false;

  constructor(clock: Clock, cluster: Watched, size: number) {
    this.#clock = clock;
    this.#cluster = cluster;
    this.servers = Array.from({ length: size }, () => ({
      raft: null,
      side: 0,
      term: 0,
      isLeader: false,
      applied: 0,
    }));
  }

  get now(): number {
    return this.#clock.now();
  }

  /** How long this cluster has run. A test may start several, one after another. */
  get ageMs(): number {
    return this.now - (this.facts[0]?.at ?? this.now);
  }

  /**
   * Whether a server's `applied` is known. It is unknown if a service consumes `applyCh`, and the student has made that
   * channel from a class of their own.
   */
  knowsApplied({ raft }: Sight): boolean {
    return this.consumesApplyCh || raft?.applyCh instanceof Channel || raft?.applyCh instanceof ApplyChannel;
  }

  #note(seen: Seen): Fact {
    const fact = { ...seen, at: this.#clock.now() };
    if (this.#isClosed) return fact;
    this.facts.push(fact);
    this.onFact(fact);
    return fact;
  }

  /** Polls the servers and the partition, and records what has changed since the last call. */
  look(): void {
    if (this.#isClosed) return;
    for (const [server, sight] of this.servers.entries()) this.#lookAt(server, sight);
    const sides = this.servers.map((_, server) => this.#cluster.side(server));
    if (sides.every((side, server) => side === this.servers[server]!.side)) return;
    for (const [server, side] of sides.entries()) this.servers[server]!.side = side;
    this.#note({ type: "sides", sides });
  }

  /** Takes a last look and stops recording, so that a report does not show the test's own shutdown of the servers. */
  close(): void {
    this.look();
    this.#isClosed = true;
  }

  #lookAt(server: number, sight: Sight): void {
    const raft = this.#cluster.nodes[server]?.raft ?? null;
    if (raft !== sight.raft) {
      if (sight.raft !== null) this.#note({ type: "crashed", server });
      if (raft !== null) this.#note({ type: "started", server });
      Object.assign(sight, { raft, term: 0, isLeader: false, applied: 0 });
    }
    if (!this.consumesApplyCh && raft?.applyCh instanceof ApplyChannel && raft.applyCh.appliedIndex > sight.applied) {
      sight.applied = raft.applyCh.appliedIndex;
      this.#note({ type: "advanced", server, index: sight.applied });
    }
    const state = raft === null ? sight : stateOf(raft, sight);
    if (state.term === sight.term && state.isLeader === sight.isLeader) return;
    sight.term = state.term;
    sight.isLeader = state.isLeader;
    this.#note({ type: "state", server, term: state.term, isLeader: state.isLeader });
  }

  sent(call: ObservedCall): void {
    this.look();
    this.#note({ type: "sent", call });
  }

  arrived(call: ObservedCall): void {
    this.look();
    this.#note({ type: "arrived", call });
  }

  replied(call: ObservedCall, reply: Uint8Array | RemoteError): void {
    this.look();
    this.#note({ type: "replied", call, reply });
  }

  answered(call: ObservedCall): void {
    this.#note({ type: "answered", call });
  }

  lost(call: ObservedCall, why: string): void {
    this.#note({ type: "lost", call, why });
  }

  applied(server: number, msg: ApplyMsg): void {
    if (this.#isClosed) return;
    this.look();
    this.servers[server]!.applied = msg.index;
    this.#note({ type: "applied", server, msg });
  }

  /** Records that `start()` of a server has accepted a command at `index`. */
  accepted(server: number, index: number): void {
    this.look();
    this.hasCommands = true;
    this.#note({ type: "accepted", server, index });
  }

  invoked(client: number, f: string, key: string, value: string): Fact {
    return this.#note({ type: "invoked", client, f, key, value });
  }

  returned(invoked: Fact, value: string): void {
    this.#note({ type: "returned", invoked, value });
  }
}

/** Returns `before` if an unfinished solution's getState() throws. The test's own calls will report that error. */
function stateOf(raft: Raft, before: Sight): { term: number; isLeader: boolean } {
  try {
    return raft.getState();
  } catch {
    return before;
  }
}
