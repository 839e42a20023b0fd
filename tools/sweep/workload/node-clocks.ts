// Adds suspends and wrong wall clocks to a plan for `kvraft sweep --nodes`, and runs the checks of clock-check.ts once
// all other faults have ended.

import type { SimulatedCluster } from "../cluster/simulated-cluster.js";
import { CLOCK_FOLDER, generateClocks, type ClockPlan } from "../plan/clocks.js";
import { dnsDelayMs } from "../plan/dns.js";
import type { Plan } from "../plan/plan.js";
import { hasFurtherClients } from "../plan/scale.js";
import { ClientProcess } from "./client-process.js";
import { checkClocks, type CheckedStore } from "./clock-check.js";

/** No other client has this host number. */
const CLIENT = 999;
const LOOK_MS = 20;
/** The time allowed for a check, which takes up to two elections and a gap. */
export const CLOCK_CHECK_MS = 60_000;

/** Adds the seed's clock plan, unless the plan measures latency or load. */
export function withClocks(plan: Plan): Plan {
  // Every plan may have these three limits. Any other one means that the plan measures latency or load.
  const { livenessMs: _liveness, eventsPerSecond: _events, firstAnswerMs: _first, ...measured } = plan.limits;
  const clocks = generateClocks(plan.seed, plan.chaosMs);
  if (clocks === undefined || Object.keys(measured).length > 0) return plan;
  // The reference model lets no key expire early, which is promised only while the wrong clocks are a minority.
  const toleratesOne = plan.servers > 2 && plan.members === undefined && plan.expiryLoad?.downtime === undefined;
  const faults = clocks.faults.filter(
    ({ errorMs, hitsAll }) => errorMs === undefined || !hasFurtherClients(plan) || (toleratesOne && !hitsAll),
  );
  // A store with limits may have no room for the keys of a check.
  return { ...plan, clocks: { ...clocks, faults, checks: plan.kv.limits === undefined ? clocks.checks : [] } };
}

/** Runs the plan's checks on the healed cluster. */
export async function checkNodeClocks(sim: SimulatedCluster, { checks, machine }: ClockPlan): Promise<void> {
  const { clock, cluster, core } = sim;
  const healed = core.servers.map((server) => cluster.machine(server));
  const { clerk } = new ClientProcess(sim, CLIENT, 1);
  const voters = healed[0]?.kv?.raft.members().committed.members.filter(({ isVoter }) => isVoter) ?? [];
  const store: CheckedStore = {
    clock,
    machines: cluster.machines,
    minority: voters.length > 1 ? healed[machine % healed.length] : undefined,
    folders: [CLOCK_FOLDER],
    call: (_, act) => act(clerk),
    fail: (message) => sim.fail("ttlDeadline", message),
  };
  // DNS names are looked up when the client starts, and after each of two restarts.
  const { dns, limits, servers, slow } = sim.plan;
  const slowMs = slow === undefined ? 0 : 2 * limits.livenessMs;
  const limitMs = CLOCK_CHECK_MS + slowMs + (dns === undefined ? 0 : 3 * dnsDelayMs(dns, servers));
  for (const check of checks) {
    const tooLate = (): void => sim.fail("liveness", `a check of the clocks has taken ${limitMs} ms`);
    const bound = clock.setTimeout(tooLate, limitMs);
    await checkClocks(store, check).catch((error: unknown) => sim.failBy("a check of the clocks", error));
    while (!sim.hasConverged) await clock.sleep(LOOK_MS);
    clock.clearTimeout(bound);
  }
}
