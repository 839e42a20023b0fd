// Checks that a TTL keeps running while the whole cluster is down. expiry-load.ts calls this near the end of a
// simulated run, when the random faults have ended.
//
// It writes keys with TTLs, crashes the servers for `outageMs`, restarts them, and lists the keys. No listed key may
// have less time left than it should, even if one server's wall clock is wrong. If all clocks are right, the outage
// must have been deducted.
//
// Example: after an outage of 2 s under right clocks, a key with a TTL of 600 s has about 598 s left, and one with a
// TTL of 1.3 s is gone.

import type { Clerk } from "../../../kvraft/internal.js";
import type { SimulatedCluster } from "../cluster/simulated-cluster.js";
import { SPEEDS } from "../invariants/reference-model.js";
import type { DowntimePlan } from "../plan/scale.js";
import type { WorkloadContext } from "./context.js";
import { listWithTtls, TTL_WRITES } from "./ttl-calls.js";

const PREFIX = "outage/";
/** The cluster measures an outage by polling its servers' wall clocks, and misses the round trips of two polls. */
const SLACK_MS = 700;
const LONG_TTL_MS = 600_000;

/**
 * Runs the outage, and reports a wrong TTL to `all.fail`. `outageErrorMs` is the error of one wall clock. If it is
 * negative, the leader's clock is behind before the outage. If it is positive, the clock of `server` is ahead after it.
 * Either error makes the outage look longer than it was.
 */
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
      // The reference model checks that no key expires early, so it must know when the TTL may have begun.
      all.model.onTtlCall?.(key, ttlMs, calledAtMs);
      await write(clerk, key, ttlMs);
      all.onProgress();
      written.push({ key, ttlMs, calledAtMs, doneAtMs: clock.now() });
    }
  }
  const machines = core.servers.map((number) => cluster.machine(number));
  for (const machine of machines) machine.crash(false, "restart");
  // Counts this rare state for the coverage report.
  all.mark("ttlOverOutage");
  await clock.sleep(outageMs);
  const restartedAtMs = clock.now();
  wrong.wallClock.errorMs = Math.max(outageErrorMs, 0);
  for (const machine of machines) machine.start();

  const entries = await listWithTtls(all, clerk, PREFIX);
  for (const { key, ttlMs, calledAtMs, doneAtMs } of written) {
    const leftMs = entries.find((entry) => entry.key === key)?.remainingMs;
    if (leftMs === undefined) continue;
    // `SPEEDS` is the fraction by which a healthy clock may run fast.
    const atLeastMs = ttlMs - (clock.now() - calledAtMs) * (1 + SPEEDS);
    const atMostMs = outageErrorMs === 0 ? ttlMs - (restartedAtMs - doneAtMs) + SLACK_MS : ttlMs;
    if (leftMs >= atLeastMs && leftMs < atMostMs + 1 && atMostMs > 0) continue;
    const expected = atMostMs > 0 ? `${Math.floor(atLeastMs)} to ${Math.ceil(atMostMs)} ms` : "to be gone";
    all.fail("ttlDowntime", `after an outage of ${outageMs} ms, ${key} has ${leftMs} ms left; expected ${expected}`);
  }
  wrong.wallClock.errorMs = 0;
  await clerk.deleteRange(PREFIX);
}
