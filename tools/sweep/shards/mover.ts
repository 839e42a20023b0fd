// A mover is the process that moves shards between groups until they match the configuration. This file runs one in a
// simulated sharded store, and injects its faults.

import { MoveBlockedError, ShardController, type MoveEvent } from "../../../shards/internal.js";
import { ClientProcess } from "../workload/client-process.js";
import type { MoverFault, MoverPlan } from "../plan/shards.js";
import type { ShardedStore, Tap } from "./store.js";

/** The pause of a foreground mover between two calls of `resume`. */
const RESUME_MS = 300;

/** A process that runs the product's mover, and that dies, pauses or is cut off at the planned requests and steps. */
export class MoverProcess {
  readonly #store: ShardedStore;
  readonly #name: string;
  readonly #client: number;
  readonly #plan: MoverPlan;
  readonly #process: ClientProcess;
  readonly #stop = new AbortController();
  /** The faults that are still to come, and how often the point of the first one has been reached. */
  readonly #faults: MoverFault[];
  #count = 0;
  /** How long the process stays down after it has died. */
  #downMs = 0;

  constructor(store: ShardedStore, number: number, client: number, plan: MoverPlan) {
    this.#store = store;
    this.#name = `mover ${number}`;
    this.#client = client;
    this.#plan = plan;
    this.#process = new ClientProcess(store.home, client, 1);
    this.#faults = [...plan.faults];
  }

  /** Resolves after `stop`. */
  async run(): Promise<void> {
    const { home } = this.#store;
    while (!this.#stop.signal.aborted) {
      await Promise.race([this.#process.ended, this.#live().catch((error: unknown) => home.failBy(this.#name, error))]);
      await home.clock.sleep(this.#downMs);
    }
  }

  stop(): void {
    this.#stop.abort();
  }

  async #live(): Promise<void> {
    const { boot, runtime } = this.#process;
    const { signal } = this.#stop;
    const isAlive = (): boolean => this.#process.boot === boot;
    const tap: Tap = (send) => {
      this.#reach("request");
      if (!isAlive()) return new Promise(() => {});
      const reply = send();
      this.#reach("inFlight");
      return reply;
    };
    const onEvent = ({ step, shard, epoch, from, to, problem }: MoveEvent): void => {
      if (!isAlive()) return;
      this.#store.note(`${this.#name}: shard ${shard} of epoch ${epoch} is ${step}${problem ? `: ${problem}` : ""}`);
      if (step === "recorded" && from !== null) {
        this.#store.strike(step, this.#store.numberOf(from), this.#store.numberOf(to));
      }
      if (step !== "blocked") {
        this.#reach(step);
      } else if (problem?.includes("has capacity for")) {
        this.#store.mark("moveBlocked");
      }
    };
    const options = this.#store.optionsOf(this.#client, runtime, tap);
    const controller = new ShardController(options);
    if (this.#plan.isBackground) await controller.run({ signal, onEvent });
    while (!signal.aborted) {
      await controller.resume({ signal, onEvent }).catch((error: unknown) => {
        const isFull = error instanceof MoveBlockedError && error.message.includes("has capacity for");
        if (!signal.aborted && !(isFull && this.#store.hasLimits)) throw error;
      });
      if (!signal.aborted) await runtime.clock.sleep(RESUME_MS);
    }
    await options.map.close();
  }

  #reach(point: MoverFault["at"]): void {
    const [fault] = this.#faults;
    // `isCalm` means that the run's faults have ended.
    if (this.#store.isCalm || fault?.at !== point || ++this.#count < fault.nth) return;
    this.#faults.shift();
    this.#count = 0;
    const { kind, forMs } = fault;
    this.#store.note(`${this.#name} ${kind === "cutOff" ? "is cut off" : kind} for ${forMs} ms`);
    if (kind === "dies") {
      this.#store.mark(
        point === "request" ? "diedBeforeRequest" : point === "inFlight" ? "diedDuringRequest" : `diedAfter.${point}`,
      );
      this.#downMs = forMs;
      return this.#process.die();
    }
    this.#store.mark("moverStalled");
    if (kind === "sleeps") {
      this.#process.sleep(forMs);
    } else {
      this.#process.cutOff(forMs);
    }
  }
}
