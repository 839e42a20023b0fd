// @module-tag slow

import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import type { StateMachine } from "../../../service/index.js";
import { describeVariants } from "../../harness/runner/variants.js";
import { beginWithout, kvOf, withNodes } from "../../harness/sim/node-story.js";
import { Sum } from "../../harness/sim/sum.js";

const KB = 1024;

describeVariants(ENGINE_NAMES)("load (%s)", (engine) => {
  test("a node that was briefly down catches up from the log, not from a snapshot", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        for (let i = 0; i < 10; i++) await clerk.put(`k${i}`, "".padEnd(20 * KB));
        const away = 1 + ((await cluster.leader()).id % 3);
        await cluster.until(() => kvOf(cluster, away).store!.revision === 10);
        cluster.crash(away);
        for (let i = 0; i < 10; i++) await clerk.put(`k${i}`, `${i}`.padEnd(20 * KB));
        const { firstIndex } = kvOf(cluster, (await cluster.leader()).id);
        const back = await cluster.start(away);
        expect(kvOf(cluster, away).lastIndex).toBeLessThan(firstIndex);
        const installed: number[] = [];
        back.on("snapshot", ({ index, isInstalled }) => isInstalled && installed.push(index));
        await cluster.until(() => kvOf(cluster, away).store!.revision === 20);
        expect(installed).toEqual([]);
      },
      { settings: { engine, maxRaftState: 100 * KB } },
    ));

  test("clients beyond maxSessions wait for a session, and none of their writes fails", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const client = cluster.connect();
        const { clock } = cluster.runtime;
        const begun = clock.now();
        const write = async (key: string): Promise<void> => {
          const clerk = client.makeClerk();
          for (let i = 0; i < 10; i++) {
            await clerk.append(key, `${i}`);
            await clock.sleep(20);
          }
        };
        const keys = Array.from({ length: 12 }, (_, i) => `k${i}`);
        await Promise.all(keys.map(write));
        for (const key of keys) expect(await client.clerk.get(key)).toBe("0123456789");
        // No client waits for a session to become idle, which takes half a minute.
        expect(clock.now() - begun).toBeLessThan(20_000);
      },
      { settings: { engine, maxSessions: 4 } },
    ));

  test("a request that is repeated while it waits joins the first one", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const client = cluster.connect();
        const clerks = Array.from({ length: 20 }, () => client.makeClerk());
        await Promise.all(clerks.map((clerk, i) => clerk.put(`k${i}`, "")));
        const leader = await cluster.leader();
        const { lastIndex } = kvOf(cluster, leader.id);
        // Clerks retry after one second, and again after two more.
        for (const id of cluster.ids) {
          if (id !== leader.id) cluster.machine(id).timing.hungUntil = cluster.runtime.clock.now() + 4500;
        }
        await Promise.all(clerks.map((clerk, i) => clerk.append(`k${i}`, "v")));
        // A leader occasionally appends its own settings entries.
        expect(kvOf(cluster, leader.id).lastIndex - lastIndex).toBeLessThanOrEqual(clerks.length + 5);
        expect(await clerks[0]?.get("k19")).toBe("v");
      },
      { settings: { engine, electionTimeout: 5000 } },
    ));

  test("values of 4 MB over 100 Mbit/s cause no election, and each is sent once", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const leader = await cluster.leader();
        const { term } = kvOf(cluster, leader.id);
        const begun = cluster.runtime.clock.now();
        const count = 4;
        const values = Array.from({ length: count }, (_, i) => `${i}`.padEnd(4 * MB));
        await Promise.all(values.map((value, i) => leader.clerk.put(`k${i}`, value)));
        await cluster.until(() => cluster.ids.every((id) => kvOf(cluster, id).store!.revision === count));
        expect(cluster.ids.map((id) => kvOf(cluster, id).term)).toEqual([term, term, term]);
        // Each of the two followers has its own link.
        expect(cluster.runtime.clock.now() - begun).toBeLessThan((1.3 * count * 4 * MB) / (100 * MBIT));
      },
      { settings: { engine }, conditions: { bytesPerMs: 100 * MBIT } },
    ));

  test("many clients with large values cause no election on slow CPUs", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { term } = kvOf(cluster, (await cluster.leader()).id);
        const clerks = Array.from({ length: 16 }, () => cluster.connect().clerk);
        await Promise.all(clerks.map((clerk, i) => clerk.put(`k${i}`, "".padEnd(MB))));
        expect(cluster.ids.map((id) => kvOf(cluster, id).term)).toEqual([term, term, term]);
      },
      { settings: { engine }, conditions: { bytesPerMs: 100 * MBIT }, processor: { bytesPerMs: 20_000 } },
    ));

  test("a follower 50 ms away gets a large snapshot nearly as fast as its link can carry it", () => {
    const size = 100 * MB;
    const part = Buffer.alloc(MB);
    let restored = 0;
    const large = (): StateMachine<Uint8Array, null, null> => ({
      apply: () => null,
      query: () => null,
      snapshot: () => Array.from({ length: size / MB }, () => part),
      restore: (parts) => {
        for (const { length } of parts) restored += length;
      },
    });
    return withNodes(
      async (cluster) => {
        const start = (id: number): Promise<unknown> => cluster.start(id, { stateMachines: { large: large() } });
        await beginWithout(cluster, 3, start);
        const leader = await cluster.leader("large", [1, 2]);
        // For a node that has been away for ten minutes, the leader keeps 8 MB of its log. This one needs more, and so
        // the snapshot.
        await cluster.runtime.clock.sleep(600_000);
        for (let i = 0; i < 12; i++) await leader.rsm<Uint8Array, null>("large").submit(part);
        await leader.snapshot("large");
        const { clock } = cluster.runtime;
        await start(3);
        await cluster.until(() => cluster.node(3).leaderOf("large") !== null);
        const begun = clock.now();
        await cluster.until(() => restored === size);
        const carriedMs = size / (100 * MBIT);
        expect(carriedMs / (clock.now() - begun)).toBeGreaterThan(0.95);
      },
      {
        settings: { engine, groups: [], maxRaftState: -1 },
        limitMs: 1_200_000,
        // The round trip takes 50 ms.
        conditions: { delayMs: [25, 25], bytesPerMs: 100 * MBIT },
      },
    );
  });

  test("heartbeats overtake a value that takes longer than an election timeout", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const leader = await cluster.leader();
        const { term } = kvOf(cluster, leader.id);
        await leader.clerk.put("k", "".padEnd(4 * MB));
        await cluster.until(() => cluster.ids.every((id) => kvOf(cluster, id).store!.revision === 1));
        expect(cluster.ids.map((id) => kvOf(cluster, id).term)).toEqual([term, term, term]);
      },
      { settings: { engine }, conditions: { bytesPerMs: 10 * MBIT } },
    ));
});

describe("concurrent calls", () => {
  test("values that each fit into a small message can be read concurrently", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        const keys = Array.from({ length: 10 }, (_, i) => `k${i}`);
        for (const key of keys) await clerk.put(key, key.padEnd(5000));
        const values = await Promise.all(keys.map((key) => clerk.get(key)));
        expect(values.map((value) => value.trimEnd())).toEqual(keys);
      },
      { settings: { limits: { maxClientFrameBytes: 10_000, maxFrameBytes: 20_000 } } },
    ));

  test("128 values of 150 KB can be read at once, beside a write", () =>
    withNodes(async (cluster) => {
      await cluster.startAll();
      const { clerk } = cluster.connect();
      const keys = Array.from({ length: 128 }, (_, i) => `k${i}`);
      await Promise.all(keys.map((key) => clerk.put(key, key.padEnd(150_000))));
      const all = await Promise.all([clerk.append("log", "once"), ...keys.map((key) => clerk.get(key))]);
      expect(all.slice(1).map((value) => value?.trimEnd())).toEqual(keys);
      expect(await clerk.get("log")).toBe("once");
    }));

  test("a reply that exceeds the message size fails only its own call", () => {
    const large = "x".repeat(30_000);
    const machine = (): StateMachine<unknown, unknown, unknown> => {
      let total = 0;
      return {
        apply: (command) => (command === "large" ? large : (total += command as number)),
        query: (question) => (question === "large" ? large : total),
        snapshot: () => [],
        restore: () => {},
      };
    };
    return withNodes(
      async (cluster) => {
        await Promise.all(cluster.ids.map((id) => cluster.start(id, { stateMachines: { own: machine() } })));
        const leader = await cluster.leader("own");
        // Clients that share a session pass it back and forth in between.
        const mixed = async (id: number): Promise<void> => {
          const rsm = cluster.node(id).rsm("own");
          for (let i = 0; i < 5; i++) {
            const results = await Promise.allSettled([0, 0, 0, "large", 0].map((command) => rsm.submit(command)));
            expect(results.map((result) => result.status === "fulfilled" || (result.reason as Error))).toMatchObject([
              true,
              true,
              true,
              { code: "BAD_REPLY" },
              true,
            ]);
          }
        };
        const plain = async (): Promise<void> => {
          for (let i = 0; i < 20; i++) await leader.rsm("own").submit(0);
        };
        await Promise.all([plain(), ...cluster.ids.filter((id) => id !== leader.id).map(mixed)]);
        const rsm = cluster.node(1 + (leader.id % 3)).rsm("own");
        const reason = { code: "BAD_REPLY" };
        const commands = await Promise.allSettled([1, "large", 1, 1].map((command) => rsm.submit(command)));
        expect(commands).toMatchObject([
          { value: 1 },
          { reason: { ...reason, maybeApplied: true } },
          { value: 2 },
          { value: 3 },
        ]);
        const questions = await Promise.allSettled(["total", "large", "total"].map((question) => rsm.query(question)));
        expect(questions).toMatchObject([{ value: 3 }, { reason }, { value: 3 }]);
      },
      { settings: { groups: [], maxSessions: 1, limits: { maxClientFrameBytes: 10_000, maxFrameBytes: 20_000 } } },
    );
  });
});

const MB = 1024 * KB;
const MBIT = 125;

test("80,000 commands that are submitted in one tick are all applied, under one leader", () =>
  withNodes(
    async (cluster) => {
      const sums = cluster.ids.map(() => new Sum());
      await Promise.all(cluster.ids.map((id, i) => cluster.start(id, { stateMachines: { sum: sums[i]! } })));
      const leader = await cluster.leader("sum");
      const { term } = leader.status().groups["sum"]!;
      const rsm = leader.rsm<number, number>("sum");
      const answers = await Promise.all(Array.from({ length: 80_000 }, () => rsm.submit(1)));
      expect(answers.at(-1)).toBe(80_000);
      expect(leader.status().groups["sum"]).toMatchObject({ role: "leader", term });
    },
    { settings: { groups: [] } },
  ));
