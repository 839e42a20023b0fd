// @module-tag slow

import { expect, test } from "vitest";

import { describeVariants } from "../../../harness/runner/variants.js";
import { withNodes } from "../../../harness/sim/node-story.js";

test("the size limit of a node's own client does not depend on which node leads", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      await cluster.leader();
      for (const { clerk } of cluster.running) {
        await clerk.put("k", "漢".repeat(3333));
        const more = clerk.put("k", "漢".repeat(3334));
        await expect(more).rejects.toMatchObject({ code: "ENCODE", maybeApplied: false });
      }
    },
    { settings: { limits: { maxClientFrameBytes: 10_000, maxFrameBytes: 20_000 } } },
  ));

describeVariants(["raft", "paxos"] as const)(
  "a request fits into a message, but its log entry does not (%s)",
  (engine) => {
    test("only that request fails, and the group continues", () =>
      withNodes(
        async (cluster) => {
          await cluster.startAll();
          await cluster.leader();
          for (const { clerk } of [...cluster.running, cluster.connect()]) {
            await expect(clerk.put("k", "x".repeat(19_900))).rejects.toMatchObject({
              code: "ENCODE",
              message: expect.stringContaining("the limit for a log entry is 18976") as string,
              maybeApplied: false,
            });
            await clerk.put("k", "small", { timeoutMs: 1000 });
          }
          expect(cluster.failures).toEqual([]);
        },
        { settings: { engine, limits: { maxClientFrameBytes: 20_000, maxFrameBytes: 20_000 } } },
      ));
  },
);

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
