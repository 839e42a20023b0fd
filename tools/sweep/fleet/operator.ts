// The main loop of a fleet's operator. The plan lists the steps. They may overlap unless they claim (lock) the same
// things.

import { forkRandom } from "../../../runtime/index.js";
import { pick } from "../index.js";
import { FleetClocks } from "./clocks.js";
import { StepFaults } from "./faults.js";
import type { StepKind } from "./features.js";
import type { Fleet } from "./fleet.js";
import type { Site } from "./inventory.js";
import type { StepPlan } from "./plan.js";
import { Programs } from "./programs/programs.js";
import { abandonGroup } from "./steps/abandon.js";
import { backup, restore, trial } from "./steps/backups.js";
import { corrupt } from "./steps/damage.js";
import { diverge } from "./steps/divergence.js";
import { bootstrapStore } from "./steps/bootstrap.js";
import * as members from "./steps/members.js";
import { moveFiles } from "./steps/moved-files.js";
import * as nodes from "./steps/nodes.js";
import { rotateSecret } from "./steps/secrets.js";
import * as shards from "./steps/shards.js";
import { onSizedDisks } from "./steps/sized-disks.js";
import { fillDisks } from "./steps/space.js";
import { killSpares } from "./steps/spares.js";
import type { Step } from "./steps/step.js";
import * as users from "./steps/users.js";
import { returnVolume } from "./steps/volumes.js";
import { checkStore } from "./verdict.js";

const STEPS: Readonly<Record<StepKind, Step>> = {
  ...members,
  ...nodes,
  ...shards,
  ...users,
  corrupt,
  diverge,
  backup,
  restore,
  trial,
  abandonGroup,
  fillDisks,
  sizedDisks: onSizedDisks([corrupt, diverge, shards.moveShard, abandonGroup]),
  killSpares,
  rotateSecret,
  returnVolume,
  moveFiles,
};
const STORE_NAMES = "abcdefghijklmnopqrstuvwxyz";

/** Sets up the stores of a plan, takes its steps, and checks the result. */
export class Operator {
  readonly programs: Programs;
  readonly faults: StepFaults;
  readonly #fleet: Fleet;
  /** The steps in progress, each with the things that it has claimed. */
  readonly #running = new Map<Promise<void>, readonly object[]>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
    this.programs = new Programs(fleet);
    this.faults = new StepFaults(fleet, ({ store }) => this.programs.hostsOf(store));
  }

  async run(): Promise<void> {
    const fleet = this.#fleet;
    const { clock, plan } = fleet;
    const stores = await Promise.all(
      plan.stores.map((store, i) => bootstrapStore(fleet, STORE_NAMES.charAt(i), store)),
    );
    await Promise.all(stores.map((store) => this.programs.start(store)));
    const clocks = plan.clocks && new FleetClocks(fleet, plan.clocks);
    if (clocks !== undefined) await clocks.start();
    for (const step of plan.steps) {
      await clock.sleep(step.pauseMs);
      if (plan.slowSyncMs !== undefined && step === plan.steps.at(-1)) fleet.slowDown(plan.slowSyncMs);
      await this.#begin(step);
      if (!step.overlaps) await Promise.all(this.#running.keys());
    }
    await Promise.all(this.#running.keys());
    await clock.sleep(Math.max(0, fleet.calmAtMs - clock.now()));
    fleet.note("all steps are done, and all faults have ended");
    await Promise.all(stores.map((store) => this.programs.served(store).then(() => checkStore(fleet, store))));
    if (clocks === undefined) return;
    for (const store of stores) this.programs.stop(store);
    await Promise.all(stores.map((store) => clocks.check(store)));
  }

  /**
   * Begins a step on a cluster that it fits. It waits for the steps in progress if they are in its way, and may be
   * skipped.
   */
  async #begin({ kind, choices, faults }: StepPlan): Promise<void> {
    const fleet = this.#fleet;
    const step = STEPS[kind];
    if (this.#sitesFor(step).length === 0) await Promise.all(this.#running.keys());
    const sites = this.#sitesFor(step);
    if (sites.length === 0) return fleet.note(`step ${kind} fits no cluster`);
    const random = forkRandom(fleet.runtime.random, `step ${choices}`);
    const site = pick(random, sites);
    // The clusters that the step's faults may hit. The step can change this list while it runs.
    const involved = [site];
    const aims = forkRandom(random, "faults");
    fleet.note(`step ${kind} on ${site.name}`);
    site.store.features.add(kind);
    this.faults.schedule(faults, aims, () => pick(aims, involved));
    const claims = step.claims(site, fleet);
    const done: Promise<void> = step
      .run(site, { fleet, programs: this.programs, faults: this.faults, random, involved })
      .catch((error: Error) => fleet.abandon("error", `step ${kind} on ${site.name}: ${error.stack}`))
      .finally(() => this.#running.delete(done));
    this.#running.set(done, claims);
  }

  #sitesFor(step: Step): Site[] {
    const fleet = this.#fleet;
    const claimed = new Set([...this.#running.values()].flat());
    return fleet.sites.filter(
      (site) => step.fits(site, fleet) && ![site.store, ...step.claims(site, fleet)].some((each) => claimed.has(each)),
    );
  }
}
