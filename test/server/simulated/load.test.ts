import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { kvOf, withNodes } from "../../harness/sim/node-story.js";

const KB = 1024;

describe.each(ENGINE_NAMES)("load (%s)", (engine) => {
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
      { settings: { engine, timeout: 5000 } },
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
});
