// The time of day on a simulated server, with the errors that the plan gives it.

import type { Clock, Runtime } from "../../../runtime/index.js";
import type { Plan } from "../plan/plan.js";

const EPOCH_MS = 1_900_000_000_000;

/** The wall clock of one server. It keeps running while the server is down. */
export class WallClock {
  /** How far it is ahead, beyond the errors in the plan. */
  errorMs = 0;
  readonly #server: number;

  constructor(server: number) {
    this.#server = server;
  }

  /** Returns its part of a `Runtime`, which is empty unless the plan counts downtime. `clock` is the simulation's. */
  runtimeFor({ clocks, expiryLoad }: Plan, clock: Clock): Pick<Runtime, "timeOfDay"> {
    if (expiryLoad?.downtime === undefined && clocks === undefined) return {};
    const { server, clockErrors = [] } = expiryLoad?.downtime ?? {};
    const errors = server === this.#server ? clockErrors : [];
    const timeOfDay = (): number => {
      const nowMs = clock.now();
      const error = errors.find(({ atMs, forMs }) => nowMs >= atMs && nowMs < atMs + forMs);
      return EPOCH_MS + nowMs + (error?.byMs ?? 0) + this.errorMs;
    };
    return { timeOfDay };
  }
}
