import { describe, expect, test } from "vitest";

import { makeClerk } from "../../kvraft/index.js";
import { clerkStory } from "../harness/sim/clerk-story.js";

describe("clerk: many calls at once", () => {
  test("take effect in the order in which they were made, in few requests", () =>
    clerkStory(5, {}, async ({ clerk, tap }) => {
      const calls: Promise<unknown>[] = [];
      for (let i = 0; i < 500; i++) calls.push(i % 5 === 4 ? clerk.get("x") : clerk.append("x", `${i},`));
      const results = await Promise.all(calls);
      const wanted = Array.from({ length: 500 }, (_, i) => i);
      for (let i = 4; i < 500; i += 5) {
        const before = wanted.slice(0, i).filter((n) => n % 5 !== 4);
        expect(results[i]).toBe(before.map((n) => `${n},`).join(""));
      }
      // A write after a read of the same key waits for it.
      expect(tap.requests.length).toBeLessThan(110);
    }));

  test("keep their order over a lossy network", () =>
    clerkStory(10, { maxRaftState: 1000 }, async ({ clerk, cluster, runtime }) => {
      cluster.network.reliable(false);
      const writer = makeClerk(cluster.clientEnds(), { runtime });
      const reads: Promise<string>[] = [];
      let expected = "";
      const values: string[] = [];
      for (let i = 0; i < 100; i++) {
        void writer.append("x", `${i},`);
        void clerk.append("y", "noise");
        expected += `${i},`;
        if (i % 7 === 0) {
          reads.push(writer.get("x"));
          values.push(expected);
        }
      }
      expect(await Promise.all(reads)).toEqual(values);
      expect(await writer.get("x")).toBe(expected);
    }));
});
