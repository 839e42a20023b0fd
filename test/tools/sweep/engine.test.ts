import { describe, expect, test } from "vitest";

import { encode } from "../../../runtime/index.js";
import { generatePlan, runPlan, runSeed, type ClusterObserver } from "../../../tools/sweep/index.js";

describe("sweep engine", () => {
  test("plans vary: all cluster sizes, fault classes and loads occur, and are off in about half of the seeds", () => {
    const plans = Array.from({ length: 400 }, (_, seed) => generatePlan(seed));
    expect(new Set(plans.map(({ servers }) => servers))).toEqual(new Set([3, 5, 7]));
    const kinds = new Map<string, number>();
    for (const { faults } of plans) {
      for (const kind of new Set(faults.map((fault) => fault.kind))) kinds.set(kind, (kinds.get(kind) ?? 0) + 1);
    }
    expect(kinds.size).toBe(26);
    // Only plans with etcd's clients read from followers.
    expect(kinds.get("appendsHeld")).toBeGreaterThan(5);
    kinds.delete("appendsHeld");
    // Only where the cluster can spare a server.
    expect(kinds.get("lost")).toBeGreaterThan(50);
    kinds.delete("lost");
    for (const [kind, count] of kinds) {
      expect(count, kind).toBeGreaterThan(140);
      expect(count, kind).toBeLessThan(260);
    }
    const operations = plans.map(({ clients }) => clients.reduce((sum, client) => sum + client.operations.length, 0));
    expect(Math.max(...operations)).toBeGreaterThan(150);
  });

  test("a run that cannot finish and a run with an event storm are reported", async () => {
    const plan = generatePlan(300);
    const late = await runPlan({ ...plan, limits: { ...plan.limits, livenessMs: 0.5 } });
    expect(late.violation?.rule).toMatch(/finish|catch up/);
    const storm = await runPlan({ ...plan, limits: { ...plan.limits, eventsPerSecond: 200 } });
    expect(storm.violation).toMatchObject({ rule: "no message storm" });
    expect(storm.violation!.seq).toBeGreaterThan(200);
    expect(storm.ok).toBe(false);
  });

  test("an unexpected error is in the outcome", async () => {
    const observer: ClusterObserver = {
      phase: ({ phase }) => {
        if (phase === "liveness") throw new Error("out of the blue");
      },
    };
    const { violation } = await runSeed(300, { observers: [observer] });
    expect(violation).toMatchObject({ rule: "no error escapes", message: "out of the blue" });
  });

  test("a wrong result returned to a client is found by the black-box checks", async () => {
    // Its clients do not ask for revisions.
    const plan = { ...generatePlan(307), faults: [] };
    const answering = (text: string): ClusterObserver => ({
      sent: ({ message }) => {
        if (message.method !== "KVServer.Ask" || message.leg !== "reply") return;
        const [status, server, answers] = message.body() as [number, number, unknown[]];
        const wrong = status === 0 ? answers.map(() => encode([text, 1])) : answers;
        Object.assign(message, { bytes: encode([status, server, wrong]) });
      },
    });
    const stale = await runPlan(plan, { observers: [answering("ghost;")] });
    expect(stale.violation?.rule).toBe("linearizability");
    const twice = await runPlan(plan, { observers: [answering("a;b;a;")] });
    expect(twice.violation?.rule).toBe("each write happens once");
  });
});
