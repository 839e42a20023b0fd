import { describe, expect, test } from "vitest";

import { checkPlan } from "../../../tools/sweep/index.js";
import { quiet } from "./actions.shared.js";

describe("actions", () => {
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
