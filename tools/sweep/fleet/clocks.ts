// Wrong wall clocks and suspends in a fleet. Each shard has a key with a long TTL, which must survive the operator's
// procedures under wrong clocks.

import { checkClocks, CLOCK_FOLDER, MAX_CLOCK_ERROR_MS, ROUNDING_MS, scheduleClockFaults } from "../index.js";
import type { CheckedStore, ClockPlan } from "../index.js";
import type { Fleet } from "./fleet.js";
import type { Store } from "./inventory.js";
import { foldersOf } from "./verdict.js";

const LASTING_TTL_MS = 10 * MAX_CLOCK_ERROR_MS;

const lastingKeysOf = (store: Store): string[] => foldersOf(store, "lasting").map((folder) => `${folder}/key`);

export class FleetClocks {
  readonly #fleet: Fleet;
  readonly #plan: ClockPlan;
  #startedAtMs = 0;

  constructor(fleet: Fleet, plan: ClockPlan) {
    this.#fleet = fleet;
    this.#plan = plan;
  }

  /** Writes the lasting keys, and schedules the faults. */
  async start(): Promise<void> {
    const fleet = this.#fleet;
    const { clock } = fleet;
    this.#startedAtMs = clock.now();
    for (const store of fleet.stores) {
      await fleet.command(store.home, "put", ({ clerk }) =>
        Promise.all(lastingKeysOf(store).map((key) => clerk.put(key, "", { ttlMs: LASTING_TTL_MS }))),
      );
    }
    for (const { atMs, forMs } of this.#plan.faults) {
      fleet.calmAtMs = Math.max(fleet.calmAtMs, clock.now() + atMs + forMs);
    }
    scheduleClockFaults(this.#plan, clock, fleet.pool.machines, (text) => fleet.note(`fault: ${text}`));
  }

  /** Checks a store after all faults have ended. */
  async check(store: Store): Promise<void> {
    const checked = this.#viewOf(store);
    await this.#checkLastingKeys(store, checked);
    for (const check of this.#plan.checks) await checkClocks(checked, check);
  }

  async #checkLastingKeys(store: Store, checked: CheckedStore): Promise<void> {
    const keys = lastingKeysOf(store).filter((key) => !store.wasLost(key, 0));
    const entries = await checked.call("get", (clerk) => Promise.all(keys.map((key) => clerk.entry(key))));
    const atLeastMs = LASTING_TTL_MS - (checked.clock.now() - this.#startedAtMs) - this.#aheadMs - ROUNDING_MS;
    for (const [i, key] of keys.entries()) {
      const leftMs = entries[i]?.remainingMs ?? 0;
      if (leftMs < atLeastMs) checked.fail(`${key} has ${leftMs} ms left; expected at least ${Math.floor(atLeastMs)}`);
    }
  }

  /**
   * The time that a key may lose to clocks that are ahead or too fast. Even one machine may be a cluster's only voter.
   */
  get #aheadMs(): number {
    const gains = this.#plan.faults.map(({ errorMs = 0 }) => errorMs);
    for (const fault of this.#fleet.plan.steps.flatMap(({ faults }) => faults)) {
      if (fault.kind === "clockJump") gains.push(Math.abs(fault.byMs));
      if (fault.kind === "clockRate") gains.push(fault.forMs * fault.rate);
    }
    return gains.reduce((sum, gainMs) => sum + Math.max(0, gainMs), 0);
  }

  #viewOf(store: Store): CheckedStore {
    const fleet = this.#fleet;
    const { clock, pool } = fleet;
    // The voters that are not alone in their cluster.
    const outvoted = store.sites.flatMap(({ voters }) => (voters.length > 1 ? voters : []));
    const minority = outvoted[this.#plan.machine % outvoted.length];
    return {
      clock,
      machines: store.sites.flatMap(({ members }) => members.map((member) => pool.machineOf(member))),
      minority: minority && pool.machineOf(minority),
      folders: foldersOf(store, CLOCK_FOLDER),
      call: (name, act) => fleet.command(store.home, name, ({ clerk }) => act(clerk)),
      fail: (message) => fleet.fail("ttlDeadline", `in store ${store.name}, ${message}`),
    };
  }
}
