import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../tools/sweep/index.js";
import type { MemberChange } from "../../../tools/sweep/index.js";
import { finalMembers, planOf } from "./members.shared.js";

describe("plans that change the members", () => {
  const changes: MemberChange[] = [
    { type: "wipe", atMs: 1000, server: 1, forMs: 50 },
    { type: "replace", atMs: 1100, server: 0, by: 3, isDead: true },
    { type: "add", atMs: 1200, server: 4, isVoter: false },
  ];

  test.each(ENGINE_NAMES)("%s reaches the last target, on bare servers and on nodes", async (engine) => {
    expect(await finalMembers(planOf(engine, changes))).toBe("S1 S2 S3 (S4)");
    expect(await finalMembers({ ...planOf(engine, changes), nodes: true, chaosMs: 9000 })).toBe("S1 S2 S3 (S4)");
  });
});
