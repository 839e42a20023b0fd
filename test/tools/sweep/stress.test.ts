// @module-tag slow

import { expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { type EngineName, generatePlan, type Plan, runPlan } from "../../../tools/sweep/index.js";
import type { Operation } from "../../../tools/sweep/plan/load.js";
import { byDepth, SEED, seedsOf, storedSeed } from "../../harness/runner/depth.js";
import { describeVariants, pinned } from "../../harness/runner/variants.js";

// What bytes, distance and missing files do to a cluster.

const KB = 1024;
const MBIT = 125;

const operation = (client: number, i: number, more: Partial<Operation>): Operation => ({
  kind: "put",
  key: `k${client}`,
  value: `${client}.${i};`,
  thinkMs: 0,
  timeoutMs: 0,
  byAbort: false,
  pipelined: false,
  ...more,
});

const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

/** A simulation without faults, whose servers have the usual settings. */
function quiet(engine: EngineName, clients: Plan["clients"]): Plan {
  const { limits, network, ...plan } = generatePlan(SEED, engine, "busy");
  const { bytesPerMs: _, ...links } = network;
  const { livenessMs, eventsPerSecond } = limits;
  return { ...plan, network: links, clients, limits: { livenessMs, eventsPerSecond } };
}

/** Returns a plan of the scenario "busy". Its clients write for a third of the time in a shallow run. */
function busy(seed: number, engine: EngineName): Plan {
  const plan = generatePlan(seed, engine, "busy");
  const chaosMs = byDepth(Math.ceil(plan.chaosMs / 3), plan.chaosMs);
  return { ...plan, chaosMs, clients: plan.clients.map((client) => ({ ...client, untilMs: chaosMs })) };
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test("a value that needs longer than a heartbeat is sent once", async () => {
    const plan = quiet(engine, [{ operations: times(3, (i) => operation(0, i, { bytes: 64 * KB })) }]);
    const limits = { ...plan.limits, livenessMs: 10_000, elections: 0, sentPerByte: 3 };
    const { violation } = await runPlan({ ...plan, network: { ...plan.network, bytesPerMs: MBIT }, limits });
    expect(violation).toBeNull();
  });

  test("a follower does not stall when a large append overtakes a small one", pinned(...ENGINE_NAMES), async () => {
    const plan = generatePlan(storedSeed(126), engine, "heavy");
    expect((await runPlan({ ...plan, raft: { ...plan.raft, lossyNetwork: false } })).violation).toBeNull();
  });

  test.each(["segment", "snapshot", "directory"] as const)("a server that has lost its %s stays down", async (what) => {
    const plan = quiet(engine, [{ operations: times(60, (i) => operation(0, i, { thinkMs: 50 })) }]);
    const { violation, coverage } = await runPlan({
      ...plan,
      kv: { ...plan.kv, maxRaftState: what === "segment" ? -1 : 400 },
      storage: { ...plan.storage, segmentBytes: KB },
      faults: [{ kind: "lost", atMs: 2500, forMs: 200, server: 2, what }],
      core: { servers: [0, 1], others: [{ server: 2, fate: "cut" }] },
    });
    expect(violation).toBeNull();
    expect(coverage["fault.lost"]).toBe(1);
  });

  test.each(seedsOf(4))("more writes than links or disks can carry: seed %i", async (seed) => {
    expect((await runPlan(busy(seed, engine))).violation).toBeNull();
  });

  test("a few large values on fast links cause no election, and acknowledged writes reach half the bandwidth", async () => {
    const plan = busy(34, engine);
    expect(plan.clients[0]?.operations[0]?.bytes).toBe(4 * KB * KB);
    expect(plan.limits).toMatchObject({ elections: 0, leastBytesPerMs: 50 * MBIT });
    expect((await runPlan(plan)).violation).toBeNull();
  });

  test.each(seedsOf(2))("a distant server catches up while clients write: seed %i", pinned("raft"), async (seed) => {
    expect((await runPlan(generatePlan(seed, engine, "lagging"))).violation).toBeNull();
  });

  test("slightly more clients than sessions do not starve the others", async () => {
    const writes = (client: number): Operation[] =>
      times(8, (i) => operation(client, i, { thinkMs: i % 2 === 0 ? 500 + client : 0 }));
    const plan = quiet(
      engine,
      times(44, (client) => ({ operations: writes(client) })),
    );
    const { operations, unanswered, violation } = await runPlan({ ...plan, kv: { ...plan.kv, maxSessions: 40 } });
    expect(violation).toBeNull();
    expect(unanswered).toBeLessThan(operations / 10);
  });
});
