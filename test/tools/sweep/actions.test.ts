import { describe, expect, test } from "vitest";

import { checkPlan, type ClusterEvent } from "../../../tools/sweep/index.js";
import { at, quiet, run } from "./actions.shared.js";

const after =
  (ms: number): ((event: ClusterEvent) => boolean) =>
  (event) =>
    event.atMs >= ms;

describe("actions", () => {
  test("a server that crashed indefinitely stays down until it is restarted, or until the fault phase ends", async () => {
    const crash = at(1500, { type: "crash", server: 1, power: false });
    const alone = await run([crash]);
    expect(
      alone
        .of("started")
        .filter(after(1500))
        .map(({ atMs }) => Math.floor(atMs / 100)),
    ).toEqual([40]);
    const restart = {
      seq: alone.events.find(({ atMs }) => atMs >= 2500)!.seq,
      action: { type: "restart", server: 1 },
    } as const;
    const restarted = (await run([crash, restart])).of("started").filter(after(1500));
    expect(restarted).toHaveLength(1);
    expect(restarted[0]).toMatchObject({ server: 1 });
    expect(restarted[0]!.atMs).toBeLessThan(2520);
  });

  test("a plan is rejected if an action names no target, or writes nothing", () => {
    const problem = (action: unknown): string => {
      try {
        checkPlan({ ...quiet, interventions: [{ seq: 1, action }] });
        return "none";
      } catch (error) {
        return (error as Error).message;
      }
    };
    const put = { type: "operation", client: 0, kind: "put", key: "x" };
    expect(problem({ ...put, value: "1" })).toBe("none");
    expect(problem({ ...put, client: 9, value: "1" })).toMatch(/^interventions\[0\].action.client /);
    expect(problem({ ...put, value: "" })).toMatch(/must not be empty/);
    expect(problem(put)).toMatch(/^interventions\[0\].action.value /);
    expect(problem({ type: "restart", server: 3 })).toMatch(/interventions\[0\].action.server/);
  });
});
