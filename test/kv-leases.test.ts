import { expect, test } from "vitest";

import { LeaseKeeper } from "../kvraft/lease-keeper.js";
import { Leases } from "../kvraft/leases.js";
import { Line, type LineStore } from "../kvraft/lock.js";
import type { Clock } from "../runtime/index.js";
import { simulate } from "../sim/index.js";
import { clerkStory } from "./harness/clerk-story.js";

const seed = 1;

function leaderOf(clock: Clock, leases: () => Leases): { ended: number[]; keeper: LeaseKeeper } {
  const ended: number[] = [];
  const keeper = new LeaseKeeper({ clock, leases, isLeader: () => true, end: (lease) => ended.push(lease) });
  leases().listener = keeper;
  keeper.look();
  return { ended, keeper };
}

test("a lease whose end stands in the log is not kept up any more, however late that is committed", () =>
  simulate({ seed }, async ({ clock }) => {
    const leases = new Leases();
    const { ended } = leaderOf(clock, () => leases);
    leases.grant(7, 1000);
    await clock.sleep(900);
    expect(leases.keep(7)).toBe(1000);
    await clock.sleep(900);
    expect(ended).toEqual([]);
    await clock.sleep(200);
    expect(ended).toEqual([7]);
    expect(leases.keep(7)).toBe(0);
  }));

test("a leader that restores its state after its election ends the leases in it", () =>
  simulate({ seed }, async ({ clock }) => {
    let leases = new Leases();
    const { ended, keeper } = leaderOf(clock, () => leases);
    const restored = new Leases();
    restored.grant(8, 1000);
    restored.listener = keeper;
    leases = restored;
    keeper.onReplaced();
    await clock.sleep(1100);
    expect(ended).toEqual([8]);
  }));

test("who hears late that its turn has come asks first whether that is still so", () =>
  simulate({ seed }, async ({ clock }) => {
    const ttlMs = 1000;
    const keys: string[] = [];
    const store: LineStore = {
      clock,
      leases: new Set(),
      newLease: () => keys.length + 1,
      join: async (_, key) => {
        const created = keys.push(key);
        return { created, ahead: created === 1 ? 1 : 0 };
      },
      // The first lease has ended, and its owner hears that late too.
      keep: async (lease) => {
        await clock.sleep(lease === 1 ? 2 * ttlMs : 1);
        return lease === 1 ? 0 : ttlMs;
      },
      delete: async () => true,
      entries: async () => {
        // An answer that took longer than the lease lasts.
        if (keys.length === 1) await clock.sleep(ttlMs);
        const key = keys.at(-1) as string;
        const created = keys.length;
        return { entries: [{ key, value: "", version: 1, created, modified: created }], revision: created };
      },
      watch: () => {
        throw new Error("nobody is in front");
      },
      unique: () => `${keys.length}`,
    };
    const lock = await new Line(store, "locks/job/").enter("", { ttlMs }, true);
    expect(lock?.token).toBe(2);
    await lock?.release();
  }));

test("a lease gets its whole time again after all servers have restarted", () =>
  clerkStory(3, {}, async ({ clerk, cluster, runtime: { clock } }) => {
    await clerk.put("k", "v", { ttlMs: 10_000 });
    await clock.sleep(9000);
    cluster.shutdownAll();
    await clock.sleep(60_000);
    cluster.startAll();
    cluster.heal();
    await cluster.leader();
    await clock.sleep(9000);
    expect(await clerk.get("k")).toBe("v");
    await clock.sleep(2000);
    expect(await clerk.entry("k")).toBeNull();
  }));
