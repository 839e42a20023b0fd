import { describe, expect, test } from "vitest";

import { makeHistory, spoil } from "../harness/histories.js";
import { SeededRandom } from "../../runtime/index.js";
import { checkLinearizable } from "../../sim/index.js";
import type { CheckResult, HistoryEvent } from "../../sim/index.js";
import { bruteForce, randomHistory } from "./checker-data.js";

describe("checker", () => {
  test("agrees with brute force on small histories of every kind, and so do its counterexamples", () => {
    const count = { good: 0, bad: 0 };
    for (let seed = 0; seed < 6000; seed++) {
      const history = randomHistory(new SeededRandom(seed));
      const result = checkLinearizable(history);
      const isGood = bruteForce(history);
      const details = `seed ${seed}\n${history.map((event) => JSON.stringify(event)).join("\n")}\n${result.explanation}`;
      expect(result.verdict, details).toBe(isGood ? "linearizable" : "not-linearizable");
      count[isGood ? "good" : "bad"]++;
      if (!isGood) expect(bruteForce(eventsOf(history, result)), details).toBe(false);
    }
    expect(count.good).toBeGreaterThan(3000);
    expect(count.bad).toBeGreaterThan(800);
  });
});

/** The events of the operations in a counterexample. */
function eventsOf(history: readonly HistoryEvent[], result: CheckResult): HistoryEvent[] {
  expect(result.counterexample?.length).toBeLessThanOrEqual(10);
  return history.filter(({ process, key, time }) =>
    result.counterexample?.some(
      (one) => one.process === process && one.key === key && (one.call === time || one.return === time),
    ),
  );
}

describe("checker: hard histories", () => {
  const labs = { put: 5, append: 45, get: 50 };
  const cases = {
    "18,000 operations of 15 clients on one key": [18_000, 15, 1, labs, 0],
    "the same with unknown outcomes": [18_000, 15, 1, labs, 0.01],
    "50,000 operations on ten keys": [50_000, 15, 10, labs, 0],
    "appends and gets, unknown outcomes": [4_000, 15, 1, { append: 1, get: 1 }, 0.02],
    "versioned writes": [8_000, 15, 1, { read: 5, putif: 4, put: 1 }, 0.01],
  } as const;

  test.each(Object.entries(cases))("%s", (_, [operations, clients, keys, mix, unknown]) => {
    const random = new SeededRandom(7);
    const history = makeHistory(random, { operations, clients, keys, mix, unknown, think: 0 });
    const good = checkLinearizable(history, { maxNodes: 200_000 });
    expect(good).toMatchObject({ verdict: "linearizable", operations, keys });
    const bad = checkLinearizable(spoil(random, history), { maxNodes: 400_000 });
    expect(bad.verdict).toBe("not-linearizable");
    expect(bad.counterexample?.length).toBeLessThanOrEqual(10);
  });

  test("Jepsen-style registers with few values are always decided", () => {
    for (let seed = 0; seed < 60; seed++) {
      const random = new SeededRandom(seed);
      const mix = seed % 2 === 0 ? { put: 1, get: 1, cas: 1 } : { put: 1, get: 1 };
      const workload = {
        operations: 170,
        clients: 5,
        keys: 1,
        mix,
        values: "01234".split(""),
        think: 20,
        unknown: 0.15,
      };
      const history = makeHistory(random, workload);
      expect(checkLinearizable(history).verdict).toBe("linearizable");
      expect(checkLinearizable(spoil(random, history)).verdict).not.toBe("unknown");
    }
  });
});
