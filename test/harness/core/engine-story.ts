import { expect } from "vitest";

import type { Message, ReplicaCore, RequestMessage } from "../../../consensus/core/index.js";
import { text } from "./core-messages.js";
import type { Match, Packet } from "./core-packets.js";
import { EngineCluster } from "./engine-cluster.js";
import type { SteppedState } from "./stepped-engine.js";

/**
 * The steps and assertions for stories of any engine. The test advances a cluster of cores one message, crash or disk
 * write at a time, and the cluster's oracle checks every step.
 */
export class EngineStory<
  Q extends RequestMessage,
  A extends Message,
  C extends ReplicaCore<Q, A, SteppedState>,
> extends EngineCluster<Q, A, C> {
  /** Makes server 0 the leader of its first term, known to all servers, with nothing in flight. */
  begin(): this {
    this.elect(0);
    this.deliverAll();
    this.sent.length = 0;
    return this;
  }

  // ---- what happens

  /** Messages in flight are held until `arriveLate`. */
  delay(match: Match<Q | A>): Packet<Q | A>[] {
    return this.take(match);
  }

  /** Delayed messages arrive, in this order. */
  arriveLate(packets: readonly Packet<Q | A>[]): void {
    for (const packet of packets) this.arrive(packet);
  }

  /** Delivers all messages between `one` and `others`, in both directions. Other messages stay in flight. */
  carry(one: number, ...others: number[]): void {
    this.deliverAll({ with: one, where: ({ from, to }) => others.includes(from === one ? to : from) });
  }

  /** Proposes commands at leader `n`, replicates them, and announces their commit with the next heartbeat. */
  commit(n: number, ...commands: string[]): void {
    this.propose(n, ...commands);
    this.deliverAll();
    this.tick(n);
    this.deliverAll();
  }

  /** Advances time without heartbeats until no server rejects candidates in favour of a recent leader. */
  silence(): void {
    this.now += this.config.electionTimeoutMaxMs;
  }

  crashAll(): void {
    for (const n of this.all) if (this.isUp(n)) this.crash(n);
    this.mail = [];
  }

  restartAll(): void {
    for (const n of this.all) this.restart(n);
  }

  /** Repeats `step` until `condition` holds. */
  until(condition: () => boolean, step: () => void): void {
    for (let i = 0; i < 1000 && !condition(); i++) step();
    if (!condition()) throw new Error("waited in vain");
  }

  isolate(n: number): void {
    for (const other of this.all) {
      this.cut(n, other);
      this.cut(other, n);
    }
  }

  /** Returns the commands that server `n` has committed after its snapshot. A no-op is "". */
  committed(n: number): string[] {
    const { log, commitIndex } = this.core(n).state;
    return Array.from({ length: Math.max(0, commitIndex - log.lastIncludedIndex) }, (_, i) =>
      text(log.entryAt(log.lastIncludedIndex + 1 + i).data),
    );
  }

  // ---- what must hold

  /** Asserts that exactly these commands are committed on `n` after its snapshot. */
  expectCommitted(n: number, ...commands: string[]): void {
    mustBe(this.committed(n), commands, `committed on server ${n}`);
  }

  expectAllCommitted(...commands: string[]): void {
    for (const n of this.all) this.expectCommitted(n, ...commands);
  }
}

export function mustBe(actual: unknown, expected: unknown, what: string): void {
  expect(actual, what).toEqual(expected);
}
