import { describe, expect, test } from "vitest";

import { simulate } from "../../sim/index.js";
import { FairQueue, type QueuedRequest, type Flow } from "../../transport/fair-queue.js";

describe("turns", () => {
  const turn = (begun: string[], name: string): QueuedRequest => ({
    ...{ bytes: 1000, cost: 0, age: 0 },
    begin: () => void begun.push(name),
  });

  test("all connections of one user share one, and each has its own among them", () =>
    simulate({ seed: 1 }, async ({ clock }) => {
      const turns = new FairQueue(clock, () => 0);
      const heavy = Array.from({ length: 50 }, () => turns.visit("heavy"));
      const light = turns.visit("light");
      const begun: string[] = [];
      const open: [Flow, QueuedRequest][] = [];
      const ask = (visitor: Flow, name: string): void => {
        const one = turn(begun, name);
        if (!turns.tryAdmit(visitor, one)) return;
        one.begin?.();
        open.push([visitor, one]);
        turns.stays(visitor);
      };
      ask(light, "light");
      for (let i = 0; i < 20; i++) for (const visitor of heavy) ask(visitor, "heavy");
      // Some thirty are in service, and the others wait.
      expect(begun.length).toBeLessThan(60);
      begun.length = 0;
      for (let i = 0; i < 40; i++) ask(light, "light");
      const atOnce = begun.length;
      expect(atOnce).toBeGreaterThan(5);
      for (const [visitor, one] of open) turns.end(visitor, one, 0, 0);
      // The two users take turns, though one of them has fifty connections.
      const next = begun.slice(atOnce, atOnce + 20);
      expect(next.filter((name) => name === "light").length).toBeGreaterThanOrEqual(9);
      turns.close();
    }));

  test("nobody waits where all want the same", () =>
    simulate({ seed: 1 }, async ({ clock }) => {
      const turns = new FairQueue(clock, () => 0);
      const visitors = Array.from({ length: 500 }, () => turns.visit("client"));
      for (const visitor of visitors) {
        expect(turns.tryAdmit(visitor, turn([], ""))).toBe(true);
        turns.stays(visitor);
      }
      await clock.sleep(1000);
      for (const visitor of visitors) expect(turns.tryAdmit(visitor, turn([], ""))).toBe(true);
      turns.close();
    }));

  test("what waits for something else keeps nobody waiting for long", () =>
    simulate({ seed: 1 }, async ({ clock }) => {
      const turns = new FairQueue(clock, () => 0);
      const [light, locks] = [turns.visit("light"), turns.visit("locks")];
      const begun: string[] = [];
      for (const visitor of [light, ...Array.from({ length: 100 }, () => locks)]) {
        if (turns.tryAdmit(visitor, turn(begun, "lock"))) turns.stays(visitor);
      }
      expect(turns.tryAdmit(locks, turn(begun, "release"))).toBe(false);
      while (!begun.includes("release")) await clock.sleep(100);
      expect(clock.now()).toBeLessThan(10_000);
      turns.close();
    }));
});
