import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { generatePlan, runPlan } from "../../../tools/sweep/index.js";
import type { Operation } from "../../../tools/sweep/plan/load.js";
import { KB, MBIT, operation, quiet, times } from "./stress.shared.js";

describe.each(ENGINE_NAMES)("%s", (engine) => {
  test.each([1, 2, 3, 4])("more writes than links or disks can carry: seed %i", async (seed) => {
    expect((await runPlan(generatePlan(seed, engine, "busy"))).violation).toBeNull();
  });

  test("a few large values on fast links cause no election, and acknowledged writes reach half the bandwidth", async () => {
    const plan = generatePlan(34, engine, "busy");
    expect(plan.clients[0]?.operations[0]?.bytes).toBe(4 * KB * KB);
    expect(plan.limits).toMatchObject({ elections: 0, leastBytesPerMs: 50 * MBIT });
    expect((await runPlan(plan)).violation).toBeNull();
  });

  test.each([1, 2])("a distant server catches up while clients write: seed %i", async (seed) => {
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
