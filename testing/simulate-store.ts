// `simulateStore`, the entry point of `kvraft/testing`. It runs a test once for each seed (run.ts). If a seed fails, it
// confirms that the failure repeats, shrinks its faults (shrink.ts), and reports it (failure.ts).

import { emitWarning, mustBe } from "../runtime/index.js";
import type { SimulatedCluster } from "./contract.js";
import { divergenceError, failureError, type SeedFailedError } from "./failure.js";
import { settingsOf, type Settings, type SimulateStoreOptions } from "./options.js";
import { chaosFaultsOf, codeOf, runOnce, type Run, type TestBody } from "./run.js";
import { shrink } from "./shrink.js";

/** The page of a long run has the messages of about this many of its last events, so that a browser can open it. */
const MAX_PAGE_EVENTS = 100_000;
/** A correct test can give the same signs, such as one that expects no write to succeed in a minority. */
const MAY_PROVE_NOTHING = "the body of simulateStore may prove nothing, because";

/**
 * Runs `body` once for each seed, against a simulated cluster that has elected a leader. Node's timers, clocks and
 * randomness follow the simulation, so waiting takes no real time. `cluster.run` starts a service from its entry file.
 *
 * The first seed and a failing seed run again, so `body` must create all the state that it changes.
 *
 * @throws SeedFailedError at the first seed that fails. Its message has the fewest faults that cause the failure, the
 * environment variables that replay it, and the path of a page that shows it.
 * @throws InvalidArgumentError if an option is unknown or invalid.
 * @example
 * await simulateStore({ seeds: 100 }, async (cluster) => {
 *   for (let i = 0; i < 3; i++) cluster.spawn((clerk) => worker(clerk));
 *   await cluster.chaos(20_000);
 *   assert.equal(await cluster.clerk().get("duplicates"), "");
 * });
 */
export async function simulateStore(
  options: SimulateStoreOptions,
  body: (cluster: SimulatedCluster) => unknown,
): Promise<void> {
  const settings = settingsOf(options, process.env);
  if (typeof body !== "function") throw mustBe("the body of simulateStore", "a function: async (cluster) => ...", body);
  let calls = 0;
  let successfulCalls = 0;
  let undecidedSeeds = 0;
  let faultlessSeeds = 0;
  const warned = new Set<string>();
  for (let i = 0; i < settings.seeds; i++) {
    const plan = { seed: settings.firstSeed + i, onlyFaults: settings.onlyFaults, isCompared: i === 0 };
    const run = await runOnce(settings, body, plan);
    for (const warning of run.warnings) {
      if (!warned.has(warning)) emitWarning(`seed ${plan.seed}: ${warning}`);
      warned.add(warning);
    }
    if (run.failure !== undefined) throw await investigate(settings, body, run);
    if (plan.isCompared) {
      const again = await runOnce(settings, body, plan);
      if (differ(run, again)) throw divergenceError(run, again);
      if (run.messageHash !== again.messageHash) {
        const remedy = "look for state that outlives a run, such as a counter or a pool of random bytes in a module";
        emitWarning(`seed ${plan.seed} ran twice and sent different values, so its failures may not replay; ${remedy}`);
      }
    }
    calls += run.counts.calls;
    successfulCalls += run.counts.successfulCalls;
    if (run.check?.verdict === "unknown") undecidedSeeds++;
    if (run.hasSkippedChaos) faultlessSeeds++;
  }
  // Chaos may run in the background on purpose, and then a few seeds end early by chance.
  // A replay may leave out every fault on purpose.
  if (faultlessSeeds > settings.seeds / 2 && settings.onlyFaults === undefined) {
    emitWarning(
      `${MAY_PROVE_NOTHING} ${faultlessSeeds} of its ${settings.seeds} seeds ended before the first fault; await chaos`,
    );
  }
  if (calls > 0 && successfulCalls === 0) {
    emitWarning(
      `${MAY_PROVE_NOTHING} none of its ${calls} calls succeeded; assert that the work gets done once the faults end`,
    );
  }
  if (undecidedSeeds > 0) {
    const remedy = "fewer concurrent writes to one key make that easier";
    emitWarning(`simulateStore could not decide whether ${undecidedSeeds} of its seeds are linearizable; ${remedy}`);
  }
}

/** Confirms that a failure repeats, shrinks it, and records it. */
async function investigate(settings: Settings, body: TestBody, failed: Run): Promise<SeedFailedError> {
  const record = ({ plan, report }: Run): Promise<Run> => {
    const messagesFromMs = report.virtualMs * (1 - MAX_PAGE_EVENTS / Math.max(1, report.events));
    return runOnce(settings, body, plan, { messagesFromMs });
  };
  // In this case the simulator has named the cause, which says more than a difference between two runs.
  const usesRealWorld = codeOf(failed) === "NOT_DETERMINISTIC";
  const shouldShrink =
    settings.shrink && settings.onlyFaults === undefined && !usesRealWorld && chaosFaultsOf(failed).length > 0;
  const again = await (shouldShrink ? runOnce(settings, body, failed.plan) : record(failed));
  if (!usesRealWorld && differ(failed, again)) return divergenceError(failed, again);
  if (!shouldShrink) return failureError(failed, { run: failed, isMinimal: false }, again, settings.pageDir);
  const shrunk = await shrink(failed, (onlyFaults) => runOnce(settings, body, { ...failed.plan, onlyFaults }));
  const recorded = await record(shrunk.run);
  if (differ(shrunk.run, recorded)) return divergenceError(shrunk.run, recorded);
  return failureError(failed, shrunk, recorded, settings.pageDir);
}

function differ(a: Run, b: Run): boolean {
  return a.report.traceHash !== b.report.traceHash || (a.failure === undefined) !== (b.failure === undefined);
}
