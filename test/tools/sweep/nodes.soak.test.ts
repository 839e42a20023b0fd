import { expect, test } from "vitest";

import { ENGINE_NAMES, runPlan } from "../../../tools/sweep/index.js";
import { nodeProgram } from "../../../tools/sweep/nodes/index.js";
import { planOf } from "../../../tools/sweep/runner/index.js";
import { FULL } from "../../harness/runner/size.js";
import { sizedTests } from "./nodes.shared.js";

test.each(ENGINE_NAMES)("two of five nodes of %s lose files at the same time, and both recover", async (engine) => {
  const { faults: _, ...plan } = planOf(1, { engine, nodes: true });
  for (const [one, other] of [
    ["identity", "everything"],
    ["directory", "segment"],
  ] as const) {
    const refused = new Set<number>();
    const lost = { kind: "lost", forMs: 100 } as const;
    const faults = [
      { ...lost, atMs: 2000, server: 0, what: one },
      { ...lost, atMs: 2050, server: 1, what: other },
    ];
    const core = { servers: [0, 1, 2, 3, 4], others: [] };
    const { violation } = await runPlan(
      { ...plan, servers: 5, core, faults },
      { program: nodeProgram, observers: [{ failed: ({ server }) => void refused.add(server) }] },
    );
    expect(violation).toBeNull();
    expect([...refused].toSorted()).toEqual([0, 1]);
  }
});

sizedTests(FULL);
