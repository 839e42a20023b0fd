import { describe, expect, test } from "vitest";

import { story } from "../harness/sim/store-story.js";
import { WRITES } from "./write-order.shared.js";

describe("the order of one clerk's calls", () => {
  test(
    "holds for every pair of writes, with or without a read in flight",
    story(async ({ clerk: make }) => {
      const clerk = make();
      const wrong: string[] = [];
      for (const [firstName, first] of WRITES) {
        for (const [secondName, second, isPut] of WRITES) {
          for (const reads of [0, 1]) {
            const key = `${firstName}, ${secondName}, ${reads}/k`;
            const before = reads === 0 ? "" : clerk.get(key);
            const [early] = await Promise.all([before, first(clerk, key, "1"), second(clerk, key, "2")]);
            if (early !== "" || (await clerk.get(key)) !== (isPut ? "2" : "")) wrong.push(key);
          }
        }
      }
      expect(wrong).toEqual([]);
    }),
  );
});
