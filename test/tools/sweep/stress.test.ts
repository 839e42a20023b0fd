import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { generatePlan, runPlan } from "../../../tools/sweep/index.js";
import { KB, MBIT, operation, quiet, times } from "./stress.shared.js";

describe.each(ENGINE_NAMES)("%s", (engine) => {
  test("a value that needs longer than a heartbeat is sent once", async () => {
    const plan = quiet(engine, [{ operations: times(3, (i) => operation(0, i, { bytes: 64 * KB })) }]);
    const limits = { ...plan.limits, livenessMs: 10_000, elections: 0, sentPerByte: 3 };
    const { violation } = await runPlan({ ...plan, network: { ...plan.network, bytesPerMs: MBIT }, limits });
    expect(violation).toBeNull();
  });

  test("a follower does not stall when a large append overtakes a small one", async () => {
    const plan = generatePlan(126, engine, "heavy");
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
});
