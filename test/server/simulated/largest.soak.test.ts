import { expect, test } from "vitest";

import { withNodes } from "../../harness/sim/node-story.js";

test("a client can write the largest value that any setting allows; one byte more is refused as too large", () => {
  const maxValueBytes = 15 << 20;
  return withNodes(
    async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      await clerk.put("k", "v".padEnd(maxValueBytes));
      const more = clerk.put("k", "x".repeat(maxValueBytes + 1));
      await expect(more).rejects.toMatchObject({ code: "VALUE_TOO_LARGE", maybeApplied: false });
      expect((await clerk.get("k")).trimEnd()).toBe("v");
    },
    { nodes: 1, settings: { maxValueBytes } },
  );
});
