// Starts and stops the programs of a fleet. A program is "served" when one of its appends is acknowledged.

import type { Host } from "../../../../sim/internal.js";
import type { Fleet } from "../fleet.js";
import type { Store } from "../inventory.js";
import { ClerkProgram } from "./clerk-program.js";
import { EtcdProgram } from "./etcd-program.js";
import type { Program } from "./program.js";

/** The running programs of all stores. */
export class Programs {
  readonly #fleet: Fleet;
  readonly #running = new Map<Store, readonly Program[]>();
  readonly #all: Program[] = [];

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  /** The number of appends that have been sent. */
  get sent(): number {
    return this.#all.reduce((sum, { sent }) => sum + sent, 0);
  }

  hostsOf(store: Store): Host[] {
    return (this.#running.get(store) ?? []).map(({ host }) => host);
  }

  /**
   * Starts a store's programs with its present addresses, in place of those that run. Resolves once all have been
   * served.
   */
  async start(store: Store): Promise<void> {
    const fleet = this.#fleet;
    this.stop(store);
    const hasOutdated =
      store.home.former.length > 0 && store.plan.programs.some(({ addresses }) => addresses === "outdated");
    if (hasOutdated) await this.#untilReachable(store);
    const programs = store.plan.programs.map((plan) =>
      plan.api === "etcd"
        ? new EtcdProgram(fleet, store, fleet.makeRandom())
        : new ClerkProgram(fleet, store, plan, fleet.makeRandom()),
    );
    this.#running.set(store, programs);
    this.#all.push(...programs);
    await this.served(store);
  }

  /**
   * Waits until the faults are over and all members run. A new client chooses the cluster to which most of its
   * responding addresses belong, and an outdated address may belong to another cluster by now.
   */
  #untilReachable({ home }: Store): Promise<void> {
    const fleet = this.#fleet;
    const isUp = (): boolean => home.members.every((member) => fleet.pool.machineOf(member).node !== null);
    return fleet.until("convergence", () =>
      fleet.clock.now() >= fleet.calmAtMs && isUp() ? null : `a member of ${home.name} has not started`,
    );
  }

  stop(store: Store): void {
    for (const program of this.#running.get(store) ?? []) program.stop();
    this.#running.delete(store);
  }

  /**
   * Waits until each program of a store has made an append that begins after this call, and its watch has caught up.
   */
  served(store: Store): Promise<void> {
    const sinceMs = this.#fleet.clock.now();
    const problems = (): string[] =>
      (this.#running.get(store) ?? []).flatMap((each) => each.problemSince(sinceMs) ?? []);
    return this.#fleet.until("liveness", () => problems()[0] ?? null);
  }
}
