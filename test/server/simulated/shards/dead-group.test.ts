// @module-tag slow

import { expect, test } from "vitest";

import type { Clerk } from "../../../../kvraft/index.js";
import { folderAt, shardedStory } from "../../../harness/sim/sharded-nodes.js";

/** Every way to use a folder. Each call is finished once its promise resolves. */
const CALLS: Record<string, (clerk: Clerk, folder: string) => Promise<unknown>> = {
  watch: async (clerk, folder) => {
    const changes = clerk.watch(`${folder}/watched`)[Symbol.asyncIterator]();
    await Promise.all([changes.next(), clerk.put(`${folder}/watched`, "1")]);
    await changes.return?.();
  },
  get: (clerk, folder) => clerk.get(`${folder}/k`),
  put: (clerk, folder) => clerk.put(`${folder}/k`, "1"),
  "large put": (clerk, folder) => clerk.put(`${folder}/large`, "x".repeat(70_000)),
  "put with a TTL": (clerk, folder) => clerk.put(`${folder}/ttl`, "1", { ttlMs: 60_000 }),
  list: (clerk, folder) => clerk.list(`${folder}/`),
  transaction: (clerk, folder) =>
    clerk.transaction(async (tx) => tx.put(`${folder}/k`, String((await tx.list(`${folder}/k`)).entries.length))),
  deleteRange: (clerk, folder) => clerk.deleteRange(`${folder}/k`),
  compare: (clerk, folder) => clerk.compare([], [["deleteRange", `${folder}/k`]]),
  lease: async (clerk, folder) => (await clerk.lease({ folder })).release(),
  lock: async (clerk, folder) => (await clerk.lock(`${folder}/lock`)).release(),
};

test.each(["has used the group", "is new"])(
  "calls to a dead group block no call to a healthy one, if the client %s",
  (age) =>
    shardedStory(async (nodes) => {
      const operator = await nodes.startStore();
      const [healthy, dead] = await Promise.all([folderAt(operator, "east"), folderAt(operator, "west")]);
      if (age !== "is new") await operator.clerk.put(`${dead}/k`, "0");
      const held = await operator.clerk.lock(`${healthy}/held`, { ttlMs: 1000 });
      nodes.machines.crash(3, true);
      const { clerk } = age === "is new" ? nodes.connect([1]) : operator;
      for (const call of Object.values(CALLS)) void call(clerk, dead).catch(() => {});
      const waiting = new Set(Object.keys(CALLS));
      for (const [name, call] of Object.entries(CALLS)) void call(clerk, healthy).then(() => waiting.delete(name));
      await nodes.sleep(2000);
      expect([...waiting]).toEqual([]);
      expect(held.signal.aborted).toBe(false);
    })(),
);

test(
  "the removal of a user reaches a healthy group without waiting for a dead one",
  shardedStory(async (nodes) => {
    const operator = await nodes.startStore();
    await operator.users.set("ada");
    nodes.machines.crash(3, true);
    const removal = operator.users.remove("ada").catch((error: Error) => error.message);
    await nodes.sleep(700);
    expect((await nodes.machines.node(2).users()).map(({ name }) => name)).not.toContain("ada");
    expect(await removal).toMatch(/has not reached group west/);
  }),
);
