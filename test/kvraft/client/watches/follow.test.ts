import { describe, expect, test, vi } from "vitest";

import { Watches } from "../../../../kvraft/client/watches/watch.js";
import { nodeStory, withNodes } from "../../../harness/sim/node-story.js";
import { shardedStory } from "../../../harness/sim/sharded-nodes.js";

async function nextOf(items) {
  const { value } = await items.next();
  return { values: Object.fromEntries(value.values), changes: value.changes.map(({ type, key }) => `${type} ${key}`) };
}

describe("follow", () => {
  test(
    "yields the keys at once, and each revision as a whole, through a failover",
    { tags: "slow" },
    nodeStory(async (cluster, leader, clerk) => {
      await clerk.put("config/a", "1");
      const items = clerk.follow("config/")[Symbol.asyncIterator]();
      expect(await nextOf(items)).toEqual({ values: { "config/a": "1" }, changes: ["put config/a"] });
      cluster.crash(leader);
      await clerk.transaction((tx) => {
        tx.delete("config/a");
        tx.put("config/b", "2");
      });
      expect(await nextOf(items)).toEqual({
        values: { "config/b": "2" },
        changes: ["delete config/a", "put config/b"],
      });
      const last = items.next();
      await clerk.close();
      expect(await last).toMatchObject({ done: true });
      await expect(nextOf(clerk.follow("config/")[Symbol.asyncIterator]())).rejects.toMatchObject({ code: "CLOSED" });
    }),
  );

  test(
    "with coalesce, a slow loop gets one item with the net effect, and its values stand still until it asks",
    nodeStory(async ({ runtime }, _, clerk) => {
      await clerk.put("c/gone", "1");
      const stop = new AbortController();
      const items = clerk.follow("c/", { coalesce: true, signal: stop.signal })[Symbol.asyncIterator]();
      const { values } = (await items.next()).value;
      for (const value of ["1", "2"]) for (const key of ["c/kept", "c/brief"]) await clerk.put(key, value);
      for (const key of ["c/brief", "c/gone"]) await clerk.delete(key);
      await runtime.clock.sleep(100);
      expect([...values.keys()]).toEqual(["c/gone"]);
      expect(await nextOf(items)).toEqual({ values: { "c/kept": "2" }, changes: ["put c/kept", "delete c/gone"] });
      const next = nextOf(items);
      await clerk.put("c/new", "3");
      expect(await next).toMatchObject({ changes: ["put c/new"] });
      stop.abort("enough");
      await expect(items.next()).rejects.toMatchObject({ code: "ABORTED", cause: "enough" });
      expect(() => clerk.follow("c/", { coalesce: "yes" })).toThrow("coalesce must be true or false");
    }),
  );

  test(
    "with coalesce, the revisions of one reply are one item, also for a loop that never awaits",
    nodeStory(async (_cluster, _, clerk) => {
      const seen: unknown[] = [];
      for await (const { values } of clerk.follow("c/", { coalesce: true })) {
        if (values.size === 0) for (let i = 1; i <= 200; i++) void clerk.put("c/count", `${i}`);
        seen.push(values.get("c/count"));
        if (seen.at(-1) === "200") break;
      }
      expect(seen.length).toBeLessThan(5);
    }),
  );

  test("yields the net effect of the revisions that were compacted before it could read them", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const { clerk } = cluster.connect();
        for (const name of ["changed", "deleted", "same"]) await clerk.put(`c/${name}`, "old");
        // The watch reaches the leader only when it is read, as if its client had been cut off.
        const delay = vi.spyOn(Watches.prototype, "watch").mockImplementation(async function* (this: Watches, ...args) {
          delay.mockRestore();
          yield* this.watch(...args);
        });
        const items = clerk.follow("c/")[Symbol.asyncIterator]();
        await items.next();
        await clerk.delete("c/deleted");
        for (let i = 0; i < 100; i++) await clerk.put("c/changed", String(i).repeat(1000));
        await clerk.put("c/changed", "new");
        expect(await nextOf(items)).toEqual({
          values: { "c/changed": "new", "c/same": "old" },
          changes: ["delete c/deleted", "put c/changed"],
        });
      },
      { nodes: 1, settings: { maxHistoryBytes: 65_536 } },
    ));

  test(
    "ends with its signal, and needs a folder in a sharded store",
    { tags: "slow" },
    shardedStory(async (nodes) => {
      const { clerk } = await nodes.startStore();
      const stop = new AbortController();
      const items = clerk.follow("config/", { signal: stop.signal })[Symbol.asyncIterator]();
      expect(await nextOf(items)).toEqual({ values: {}, changes: [] });
      stop.abort();
      await expect(items.next()).rejects.toMatchObject({ code: "ABORTED" });
      await expect(nextOf(clerk.follow("conf")[Symbol.asyncIterator]())).rejects.toMatchObject({
        code: "CROSS_FOLDER",
      });
      expect(() => clerk.follow("config/", (() => {}) as never)).toThrow("follow takes no listener");
    }),
  );
});
