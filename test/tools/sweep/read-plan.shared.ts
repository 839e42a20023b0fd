import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { checkPlan, type Plan } from "../../../tools/sweep/index.js";

export const folder = mkdtempSync(join(tmpdir(), "kvraft-plans-"));

/** As a file holds it. */
export const written = (plan: Plan): Plan => JSON.parse(JSON.stringify(plan)) as Plan;

export function problemOf(plan: unknown): string | null {
  try {
    checkPlan(plan);
    return null;
  } catch (error) {
    return (error as Error).message;
  }
}
