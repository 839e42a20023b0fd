import { expect } from "vitest";

import type { Message, ReplicaCore, RequestMessage } from "../../consensus/core/index.js";
import { text } from "./core-messages.js";
import type { Match, Packet } from "./core-packets.js";
import { EngineCluster } from "./engine-cluster.js";
import type { SteppedState } from "./stepped-engine.js";

/**
 * The words in which stories of any engine are told: a cluster of cores that the test moves one message, one crash and one
 * disk write at a time, and what must hold then. The oracle of the cluster watches every step.
 */
export class EngineStory<
  Q extends RequestMessage,
  A extends Message,
  C extends ReplicaCore<Q, A, SteppedState>,
> extends EngineCluster<Q, A, C> {
  /** Server 0 leads its first term, everybody knows it, and nothing is in flight. */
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

  /** Everything between `one` and each of `others` arrives, there and back; what goes elsewhere stays in flight. */
  carry(one: number, ...others: number[]): void {
    this.deliverAll({ with: one, where: ({ from, to }) => others.includes(from === one ? to : from) });
  }

  /** Leader `n` takes commands; they and all answers arrive, and with the next heartbeat the news that they are committed. */
  commit(n: number, ...commands: string[]): void {
    this.propose(n, ...commands);
    this.deliverAll();
    this.tick(n);
    this.deliverAll();
  }

  /** Nobody has heard of a leader for so long that nobody protects one. */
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

  /** The commands that server `n` has committed, behind its snapshot; a no-op is "". */
  committed(n: number): string[] {
    const { log, commitIndex } = this.core(n).state;
    return Array.from({ length: Math.max(0, commitIndex - log.lastIncludedIndex) }, (_, i) =>
      text(log.entryAt(log.lastIncludedIndex + 1 + i).data),
    );
  }

  // ---- what must hold

  /** Exactly these commands are committed on `n` behind its snapshot. */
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
