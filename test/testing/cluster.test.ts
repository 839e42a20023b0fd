import assert from "node:assert/strict";

import { expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import { simulateStore as simulateFromSeedOne } from "../../testing/index.js";
import { SEED } from "../harness/runner/depth.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { sleep } from "./helpers.js";

const INVALID = { code: "INVALID_ARGUMENT" };

async function reaches(clerk: Clerk): Promise<boolean> {
  return (await clerk.get("key", { timeoutMs: 3000 }).catch(() => null)) !== null;
}

test("runs each seed once, and the first one twice", async () => {
  const seeds: number[] = [];
  await simulateFromSeedOne({ seeds: 3 }, ({ seed }) => seeds.push(seed));
  expect(seeds).toEqual([1, 1, 2, 3]);
});

test.each(["raft", "paxos"] as const)("%s replaces a leader that is cut off, and keeps its data in a crash", (engine) =>
  simulateStore({ engine }, async (cluster) => {
    const leader = await cluster.leader();
    cluster.partition([leader]);
    expect(await cluster.leader()).not.toBe(leader);
    await cluster.clerk().put("key", "kept");
    for (const server of cluster.servers) cluster.machine(server).crash();
    for (const server of cluster.servers) cluster.machine(server).start();
    expect(await cluster.clerk().get("key")).toBe("kept");
  }),
);

test("an unnamed Clerk reaches every side, and an unnamed program only the rest, even if it starts later", () =>
  simulateStore({}, async (cluster) => {
    cluster.partition([0, 1]);
    expect(await reaches(cluster.clerk())).toBe(true);
    expect(await cluster.spawn(reaches).result).toBe(false);
  }));

test("a partition heals only its own cuts, and only once", () =>
  simulateStore({}, async (cluster) => {
    const clerk = cluster.clerk();
    const heal = cluster.partition([clerk]);
    cluster.partition([clerk]);
    heal();
    heal();
    expect(await reaches(clerk)).toBe(false);
    cluster.heal();
    expect(await reaches(clerk)).toBe(true);
  }));

test("a program's timers pause and die with it", () =>
  simulateStore({ servers: 1 }, async (cluster) => {
    let ticks = 0;
    const program = cluster.spawn(() => void setInterval(() => ticks++, 100));
    const ticking: boolean[] = [];
    for (const action of ["pause", "resume", "crash", "start"] as const) {
      ticks = 0;
      program[action]();
      await sleep(500);
      ticking.push(ticks > 0);
    }
    expect(ticking).toEqual([false, true, false, true]);
  }));

test("chaos undoes its own faults, and not those of the test", () =>
  simulateStore({ seeds: 5 }, async (cluster) => {
    const survivor = cluster.spawn(() => {});
    const killed = cluster.spawn(() => {});
    setTimeout(() => killed.crash(), 2000);
    await cluster.chaos(4000);
    const machines = [survivor, ...cluster.servers.map((server) => cluster.machine(server))];
    expect(machines.filter(({ isOn, isPaused }) => !isOn || isPaused)).toEqual([]);
    expect(killed.isOn).toBe(false);
    expect(await reaches(cluster.clerk())).toBe(true);
  }));

test.each([
  { seeds: 0 },
  { seed: 1.5 },
  { seed: SEED, seeds: 2 },
  { servers: 0 },
  { nodes: 5 },
  { engine: "zab" },
  { limitMs: -1 },
  { signal: {} },
  { conditions: { loss: "10%" } },
  { conditions: { loss: 10 } },
  { conditions: { delayMs: 5 } },
  { conditions: { slow: 0.5 } },
])("refuses the options %j", async (options) => {
  await expect(simulateFromSeedOne(options as never, () => {})).rejects.toMatchObject(INVALID);
});

test.each([{ loss: 0.1 }, { unreliable: true }, { reliable: false }, { delayMs: [1, 20] }])(
  "the refusal of %j points to conditions",
  async (options) => {
    const message = expect.stringContaining("conditions: { loss: 0.1 }");
    await expect(simulateFromSeedOne(options as never, () => {})).rejects.toMatchObject({ ...INVALID, message });
  },
);

test("refuses every fault that would not happen as it is written", () =>
  simulateStore({}, async (cluster) => {
    const calls: [method: "partition" | "machine" | "heal" | "spawn" | "clerk" | "chaos", ...args: unknown[]][] = [
      ["partition"],
      ["partition", []],
      ["partition", 0],
      ["partition", [3]],
      ["partition", [-1]],
      ["partition", [cluster.leader()]],
      ["partition", [[0], [1, 2]]],
      ["partition", [0], [0, 1]],
      ["partition", [0, 1, 2]],
      ["machine", 3],
      ["heal", [0]],
      ["clerk", { timeoutMs: 5 }],
      ["spawn", Promise.resolve()],
      ["spawn", () => {}, { namee: "a" }],
      ["spawn", () => {}, 5000],
      ["chaos"],
      ["chaos", Infinity],
      ["chaos", 100, 5000],
      ["chaos", 100, { fault: ["crash"] }],
      ["chaos", 100, { faults: [] }],
      ["chaos", 100, { faults: ["fire"] }],
      ["chaos", 100, { faults: ["crashApp"] }],
    ];
    for (const [method, ...args] of calls) {
      await assert.rejects(async () => Reflect.apply(cluster[method], cluster, args), INVALID, JSON.stringify(args));
    }
  }));
