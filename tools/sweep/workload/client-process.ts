import { forkRandom, type Clock, type Random, type Runtime } from "../../../runtime/index.js";
import { makeClerk, type Clerk } from "../../../kvraft/internal.js";
import { MachineClock, type Host } from "../../../sim/internal.js";
import type { SimulatedCluster } from "../cluster/simulated-cluster.js";

/** A simulated client process. It can crash and restart, pause, and be partitioned, and its clock has its own rate. */
export class ClientProcess {
  readonly #sim: SimulatedCluster;
  readonly #number: number;
  readonly #host: Host;
  readonly #random: Random;
  readonly #machineClock: MachineClock;
  readonly #wallClock: Pick<Runtime, "timeOfDay"> | undefined;
  clock: Clock;
  clerk: Clerk;
  /** The runtime of the current boot. */
  runtime!: Runtime;
  /** Resolves when this boot is over. */
  ended: Promise<void> = Promise.resolve();
  #end: () => void = () => {};
  /** The number of the current boot, that is, of the run of the process since its last crash. */
  boot = 0;
  isAsleep = false;
  /** The time at which the process last resumed from a pause. */
  wokeAtMs = -Infinity;
  /** The callbacks that are deferred during a pause: due timers and messages. */
  #waiting: (() => void)[] = [];

  /** `rate` is the speed of its clock relative to the simulation's. `timeOfDay` is its wall clock, if it has one. */
  constructor(sim: SimulatedCluster, number: number, rate: number, timeOfDay?: () => number) {
    this.#wallClock = timeOfDay && { timeOfDay };
    this.#sim = sim;
    this.#number = number;
    this.#host = sim.cluster.client(number);
    this.#random = forkRandom(sim.runtime.random, `client ${number}`);
    this.#machineClock = new MachineClock(sim.clock, (act) => (this.isAsleep ? this.#hold(act) : act()));
    this.#machineClock.change(rate, 0);
    [this.clock, this.clerk] = this.#begin();
  }

  readonly #hold = (act: () => void): void => void this.#waiting.push(act);

  #begin(): [Clock, Clerk] {
    this.ended = new Promise((resolve) => {
      this.#end = resolve;
    });
    this.boot++;
    const clock = this.#machineClock.boot();
    const runtime = { clock, random: forkRandom(this.#random, `life ${this.boot}`), ...this.#wallClock };
    this.runtime = runtime;
    const { cluster, program, sharding } = this.#sim;
    const ends = (): Clerk => makeClerk(cluster.clientEnds(this.#number), { runtime });
    const maker = sharding?.makeClerks(this.#number, runtime) ?? program?.makeClerks(this.#host, runtime);
    return [clock, maker?.make() ?? ends()];
  }

  /** Kills the process and starts a new one. All work that the old one had in flight stops. */
  die(): void {
    this.#host.crash();
    this.#wake();
    this.#end();
    [this.clock, this.clerk] = this.#begin();
  }

  /** Pauses the process for `ms`, deferring its timers and messages. */
  sleep(ms: number): void {
    if (this.isAsleep) return;
    this.isAsleep = true;
    this.#host.gate = this.#hold;
    const { boot } = this;
    this.#sim.clock.setTimeout(() => {
      if (this.boot !== boot) return;
      const waiting = this.#wake();
      for (const act of waiting) {
        this.#sim.clock.setTimeout(() => {
          if (this.boot === boot) act();
        }, 0);
      }
    }, ms);
  }

  #wake(): readonly (() => void)[] {
    if (this.isAsleep) this.wokeAtMs = this.#sim.clock.now();
    this.isAsleep = false;
    this.#host.gate = null;
    return this.#waiting.splice(0);
  }

  /** Partitions the process from all servers for `ms`. */
  cutOff(ms: number): void {
    const { clock, cluster, sharding } = this.#sim;
    const links =
      sharding?.clientLinks(this.#number) ??
      cluster.machines.flatMap(({ number }) => cluster.clientLinks(this.#number, number));
    for (const link of links) link.cut();
    clock.setTimeout(() => {
      for (const link of links) link.heal();
    }, ms);
  }
}
