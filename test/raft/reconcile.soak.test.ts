import { describe, expect, test } from "vitest";

import { terms } from "../harness/core/core-messages.js";
import { electWithLogs, reconcile, runs } from "./reconcile.shared.js";

describe("100,000 entries that differ, in many shapes", () => {
  const COUNT = 100_000;

  test("the follower has a long tail of few terms", () => {
    const cluster = electWithLogs([...terms("1x10"), 60], [...terms("1x10"), ...runs(5, COUNT / 5, 2)]);
    expect(reconcile(cluster)).toBeLessThanOrEqual(4);
  });

  test("the leader has a long tail of many terms, the follower a short one", () => {
    const cluster = electWithLogs([...terms("1x10"), ...runs(100, COUNT / 100, 3)], terms("1x10 2x10"));
    expect(reconcile(cluster)).toBeLessThanOrEqual(5);
  });

  test("terms that alternate cost at most one round trip each", () => {
    const TERMS = 50;
    const leader = [1, ...runs(TERMS, COUNT / TERMS, 3, 2)];
    const follower = [1, ...runs(TERMS, COUNT / TERMS, 2, 2)];
    expect(reconcile(electWithLogs(leader, follower))).toBeLessThanOrEqual(TERMS + 5);
    // In small messages too the search itself is no longer.
    const cluster = electWithLogs(leader.slice(0, 3000), follower.slice(0, 3000), {
      maxAppendBytes: 100,
      maxInflightBytes: 100,
    });
    cluster.deliver();
    for (let roundTrips = 0; cluster.core(0).state.progressOf(1)!.matchIndex === 0; roundTrips++) {
      expect(roundTrips).toBeLessThan(10);
      if (cluster.mail.length === 0) cluster.tick(0);
      cluster.deliver({ from: 0 });
      cluster.deliver({ from: 1 });
      cluster.drop({ with: 2 });
    }
  });

  test("the follower has a long tail of many terms, all later than the leader's entries before them", () => {
    const cluster = electWithLogs([...terms("1x10"), 200], [...terms("1x10"), ...runs(100, COUNT / 100, 2)]);
    expect(reconcile(cluster)).toBeLessThanOrEqual(4);
  });

  test("a follower that has nothing at all", () => {
    expect(reconcile(electWithLogs(runs(100, COUNT / 100), []))).toBeLessThanOrEqual(4);
  });
});
