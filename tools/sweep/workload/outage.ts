// Stops the healed cluster while TTLs are running, and checks the first read after its restart. No key may have less
// time left than it should, whichever clock is wrong. If all clocks are right, the outage must have counted.

import type { Clerk } from "../../../kvraft/internal.js";
import type { SimulatedCluster } from "../cluster/simulated-cluster.js";
import { SPEEDS } from "../invariants/reference-model.js";
import type { DowntimePlan } from "../plan/scale.js";
import type { WorkloadContext } from "./context.js";
import { listWithTtls, TTL_WRITES } from "./ttl-calls.js";

const PREFIX = "outage/";
/** The downtime is counted short by the round trips of two polls of the wall clocks. */
const SLACK_MS = 700;
const LONG_TTL_MS = 600_000;

export async function checkOutage(
  all: WorkloadContext,
  sim: SimulatedCluster,
  clerk: Clerk,
  { outageErrorMs, outageMs, server }: DowntimePlan,
): Promise<void> {
  const { clock, cluster, core } = sim;
  const wrong = (outageErrorMs < 0 ? sim.leader() : null) ?? cluster.machine(server);
  wrong.wallClock.errorMs = Math.min(outageErrorMs, 0);
  const written: { key: string; ttlMs: number; calledAtMs: number; doneAtMs: number }[] = [];
  for (const ttlMs of [LONG_TTL_MS, outageMs - SLACK_MS]) {
    for (const write of TTL_WRITES) {
      const key = `${PREFIX}${written.length}`;
      const calledAtMs = clock.now();
      all.model.onTtlCall?.(key, ttlMs, calledAtMs);
      await write(clerk, key, ttlMs);
      all.onProgress();
      written.push({ key, ttlMs, calledAtMs, doneAtMs: clock.now() });
    }
  }
  const machines = core.servers.map((number) => cluster.machine(number));
  for (const machine of machines) machine.crash(false, "restart");
  all.mark("ttlOverOutage");
  await clock.sleep(outageMs);
  const restartedAtMs = clock.now();
  wrong.wallClock.errorMs = Math.max(outageErrorMs, 0);
  for (const machine of machines) machine.start();

  const entries = await listWithTtls(all, clerk, PREFIX);
  for (const { key, ttlMs, calledAtMs, doneAtMs } of written) {
    const leftMs = entries.find((entry) => entry.key === key)?.remainingMs;
    if (leftMs === undefined) continue;
    const atLeastMs = ttlMs - (clock.now() - calledAtMs) * (1 + SPEEDS);
    const atMostMs = outageErrorMs === 0 ? ttlMs - (restartedAtMs - doneAtMs) + SLACK_MS : ttlMs;
    if (leftMs >= atLeastMs && leftMs < atMostMs + 1 && atMostMs > 0) continue;
    const expected = atMostMs > 0 ? `${Math.floor(atLeastMs)} to ${Math.ceil(atMostMs)} ms` : "to be gone";
    all.fail("ttlDowntime", `after an outage of ${outageMs} ms, ${key} has ${leftMs} ms left; expected ${expected}`);
  }
  wrong.wallClock.errorMs = 0;
  await clerk.deleteRange(PREFIX);
}
