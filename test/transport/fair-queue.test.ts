import { describe, expect, test } from "vitest";

import { simulate } from "../../sim/index.js";
import { FairQueue, type QueuedRequest, type Flow } from "../../transport/limits/fair-queue.js";
import { SEED } from "../harness/runner/depth.js";

describe("the fair queue", () => {
  const makeRequest = (begun: string[], name: string): QueuedRequest => ({
    bytes: 1000,
    cost: 0,
    generation: 0,
    begin: () => void begun.push(name),
  });

  test("is fair across users, then across each user's connections", () =>
    simulate({ seed: SEED }, async ({ clock }) => {
      const queue = new FairQueue(clock, () => 0);
      const heavy = Array.from({ length: 50 }, () => queue.addFlow("heavy"));
      const light = queue.addFlow("light");
      const begun: string[] = [];
      const open: [Flow, QueuedRequest][] = [];
      const ask = (flow: Flow, name: string): void => {
        const one = makeRequest(begun, name);
        if (!queue.tryAdmit(flow, one)) return;
        one.begin?.();
        open.push([flow, one]);
        queue.markAsync(flow);
      };
      ask(light, "light");
      for (let i = 0; i < 20; i++) for (const flow of heavy) ask(flow, "heavy");
      // About thirty requests are in progress, and the others are queued.
      expect(begun.length).toBeLessThan(60);
      begun.length = 0;
      for (let i = 0; i < 40; i++) ask(light, "light");
      const atOnce = begun.length;
      expect(atOnce).toBeGreaterThan(5);
      for (const [flow, one] of open) queue.end(flow, one, 0, 0);
      // The two users alternate, although one of them has fifty connections.
      const next = begun.slice(atOnce, atOnce + 20);
      expect(next.filter((name) => name === "light").length).toBeGreaterThanOrEqual(9);
      queue.close();
    }));

  test("queues nothing when all flows have the same demand", () =>
    simulate({ seed: SEED }, async ({ clock }) => {
      const queue = new FairQueue(clock, () => 0);
      const flows = Array.from({ length: 500 }, () => queue.addFlow("client"));
      for (const flow of flows) {
        expect(queue.tryAdmit(flow, makeRequest([], ""))).toBe(true);
        queue.markAsync(flow);
      }
      await clock.sleep(1000);
      for (const flow of flows) expect(queue.tryAdmit(flow, makeRequest([], ""))).toBe(true);
      queue.close();
    }));

  test("long-running requests stop counting as load", () =>
    simulate({ seed: SEED }, async ({ clock }) => {
      const queue = new FairQueue(clock, () => 0);
      const light = queue.addFlow("light");
      const locks = queue.addFlow("locks");
      const begun: string[] = [];
      for (const flow of [light, ...Array.from({ length: 100 }, () => locks)]) {
        if (queue.tryAdmit(flow, makeRequest(begun, "lock"))) queue.markAsync(flow);
      }
      expect(queue.tryAdmit(locks, makeRequest(begun, "release"))).toBe(false);
      while (!begun.includes("release")) await clock.sleep(100);
      expect(clock.now()).toBeLessThan(10_000);
      queue.close();
    }));
});
