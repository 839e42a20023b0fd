// The lab tester's cluster for directed scenarios: tests that script the order of events instead of leaving it to
// chance.

import { Interceptor } from "../clusters/interceptor.js";
import { ELECTION_MS, type Lab } from "../lab.js";
import { RaftCluster } from "../raft-cluster.js";

const POLL_MS = 5;

/**
 * Three servers whose messages and timers a scenario controls. A correct Raft may evade the situation that a scenario
 * aims at, for example by pre-vote. So a step that does not happen is no failure: the scenario goes on, and checks only
 * safety. While timers are paused it must not require progress, because a server may need a timer even to reply or to
 * apply.
 */
export class DirectedCluster {
  readonly cluster: RaftCluster;
  readonly interceptor: Interceptor;
  readonly #lab: Lab;

  constructor(lab: Lab) {
    this.#lab = lab;
    this.interceptor = new Interceptor(lab.runtime);
    this.cluster = new RaftCluster(lab, { servers: 3, interceptor: this.interceptor });
  }

  /** Returns 0 for a server that is down or still starting. */
  term(server: number): number {
    return this.cluster.isRunning(server) ? this.cluster.raft(server).getState().term : 0;
  }

  leads(server: number): boolean {
    return this.cluster.raft(server).getState().isLeader;
  }

  /** Waits until the condition holds, or returns false after `limitMs`. */
  async until(condition: () => boolean, limitMs = 3 * ELECTION_MS): Promise<boolean> {
    for (let waited = 0; waited < limitMs && !condition(); waited += POLL_MS) await this.#lab.sleep(POLL_MS);
    return condition();
  }

  /** Runs the timers of a paused server until the condition holds, or for `limitMs`. */
  async run(server: number, condition: () => boolean, limitMs?: number): Promise<boolean> {
    this.interceptor.resume(server);
    const holds = await this.until(condition, limitMs);
    this.interceptor.pause(server);
    return holds;
  }
}
