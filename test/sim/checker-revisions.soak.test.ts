import { describe, expect, test } from "vitest";

import { SeededRandom } from "../../runtime/index.js";
import { checkLinearizable, toJsonLines } from "../../sim/index.js";
import { explainsRevisions, revisedHistory, spoilRevisions } from "./revision-data.js";

describe("checker: histories with revisions", () => {
  test("agrees with the real store on small histories, of which some are wrong", () => {
    const count = { good: 0, bad: 0 };
    for (let seed = 0; seed < 1500; seed++) {
      const random = new SeededRandom(seed);
      const size = { operations: random.int(3, 7), clients: random.int(1, 4), keys: 2 };
      const shape = { ...size, unknown: seed % 2 === 0 ? 0.3 : 0, expiry: 0.1, values: ["a", "b"] };
      const real = revisedHistory(random, shape);
      const history = seed % 3 === 0 ? real : spoilRevisions(random, real);
      const result = checkLinearizable(history);
      const details = `seed ${seed}\n${toJsonLines(history)}\n${result.explanation}`;
      const isGood = explainsRevisions(history);
      expect(result.verdict, details).toBe(isGood ? "linearizable" : "not-linearizable");
      count[isGood ? "good" : "bad"]++;
    }
    expect(count.good).toBeGreaterThan(500);
    expect(count.bad).toBeGreaterThan(500);
  });
});
