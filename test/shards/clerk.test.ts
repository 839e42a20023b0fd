import { describe, expect, test } from "vitest";

import { countKeys, makeClerk } from "../../kvraft/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import { joinGroups, leaveGroups, shardOf } from "../../shards/index.js";
import { adviceOf, failedScan, keysOf } from "../harness/compacted-scan.js";
import { SHARDS, shardStory } from "../harness/sim/shard-story.js";

const codeOf = (promise: Promise<unknown>) =>
  promise.then(
    () => "ok",
    (error) => error.code,
  );
const first = async (items: AsyncIterable<unknown>) => {
  for await (const item of items) return item;
};
/** Returns a folder that shares a shard with "acme", or one that does not. */
const folder = (isShared: boolean) =>
  Array.from({ length: 20 }, (_, i) => `f${i}`).find(
    (name) => (shardOf(name, SHARDS) === shardOf("acme", SHARDS)) === isShared,
  )!;

describe("the clerk of a sharded store", () => {
  test(
    "refuses calls that span folders, even if the folders share a shard",
    shardStory(async (scene) => {
      const clerk = scene.clerk();
      const near = `${folder(true)}/x`;
      const lease = await clerk.lease({ folder: "acme" });
      const calls = {
        list: clerk.list("acme"),
        locks: clerk.list("locks/"),
        deleteRange: clerk.deleteRange(""),
        watch: first(clerk.watch("ac")),
        resumedWatch: first(clerk.watch("ac", { from: 1 })),
        compare: clerk.compare([["acme/x", "version", "=", 0]], [["put", near, "1"]]),
        write: clerk.transaction(async (tx) => tx.put(near, await tx.get("acme/x"))),
        read: clerk.transaction(async (tx) => [await tx.get("acme/x"), await tx.get(near)]),
        lease: clerk.put(near, "1", { lease }),
        scanAt: first(clerk.scan("", { at: 1 })),
      };
      const codes = await Promise.all(Object.entries(calls).map(async ([name, call]) => [name, await codeOf(call)]));
      expect(codes).toEqual(Object.keys(calls).map((name) => [name, "CROSS_FOLDER"]));
      await expect(clerk.lease()).rejects.toThrow("lease({ folder");
      await expect(clerk.lease({ folder: "acme/" })).rejects.toThrow("folder must be");
      expect((await scene.leaderOf("a")).status().keys).toBe(0);
    }),
  );

  test(
    "counts one folder or all shards, also as its first call",
    shardStory(async (scene) => {
      const clerk = scene.clerk();
      for (let i = 0; i < 30; i++) await clerk.put(`f${i % 10}/${i}`, "");
      await scene.move("f1", "b");
      expect(await countKeys(scene.clerk(), "")).toBe(30);
      expect(await countKeys(clerk, "f1/")).toBe(3);
      expect(await countKeys(clerk, "f", { from: "f2", before: "f6" })).toBe(12);
    }),
  );

  test(
    "scans all shards in key order, across pages",
    { tags: "slow" },
    shardStory(
      async (scene) => {
        const clerk = scene.clerk();
        await scene.move("k1", "b");
        const keys = [...Array.from({ length: 60 }, (_, i) => `k${i}`).sort(), "k\uffff", "k\u{10000}"];
        for (const key of [...keys, "other"]) await clerk.put(key, "x".repeat(200));
        const scan = async (options) => {
          const found = [];
          for await (const { key } of clerk.scan("k", options)) found.push(key);
          return found;
        };
        expect(await scan({})).toEqual(keys);
        expect(await scan({ after: keys[9], limit: 25 })).toEqual(keys.slice(10, 35));
      },
      () => ({ config: { maxEntryBytes: 2000 } }),
    ),
  );

  test(
    "ends a scan with a limit as compacted only if it would skip a deleted key",
    { tags: "slow" },
    shardStory(
      async (scene) => {
        const clerk = scene.clerk();
        const keys = ["acme", folder(false)].flatMap((name) =>
          Array.from({ length: 30 }, (_, i) => `${name}/${10 + i}`),
        );
        for (const key of keys) await clerk.put(key, "x".repeat(200));
        const scan = async (deleted: string): Promise<string[]> => {
          const found: string[] = [];
          for await (const { key } of clerk.scan("", { limit: 40 })) {
            expect(key).toBe(keys[found.length]);
            if (found.push(key) > 1) continue;
            await clerk.delete(deleted);
            for (let i = 0; i < 60; i++) await clerk.put(keys[i % 2 === 0 ? 0 : 30]!, "x".repeat(200));
          }
          return found;
        };
        expect(await scan("acme/absent")).toEqual(keys.slice(0, 40));
        expect(await codeOf(scan(keys[37]!))).toBe("COMPACTED");
      },
      () => ({ config: { maxEntryBytes: 2000 }, limits: { ...NO_LIMITS, historyBytes: 2000 } }),
    ),
  );

  test.for([false, true])(
    "a compacted scan of several shards goes on as advised (reverse: %s)",
    { tags: "slow" },
    (reverse) =>
      shardStory(
        async (scene) => {
          const clerk = scene.clerk();
          for (const name of ["acme", folder(false)]) {
            for (let i = 10; i < 40; i++) await clerk.put(`${name}/${i}`, "x".repeat(200));
          }
          const options = { reverse, limit: 55 };
          const wanted = await keysOf(clerk.scan("", options));
          const { seen, error } = await failedScan(clerk, "", options, wanted.at(-2)!);
          expect([...seen, ...(await keysOf(clerk.scan("", adviceOf(error, options))))]).toEqual(wanted);
        },
        () => ({ config: { maxEntryBytes: 2000 }, limits: { ...NO_LIMITS, historyBytes: 2000 } }),
      )(),
  );

  test(
    "expires a lease at the new owner, whose terms are lower, and not early",
    { tags: "slow" },
    shardStory(async (scene) => {
      const { clock } = scene.runtime;
      const clerk = scene.clerk();
      const old = scene.groups.a!;
      for (let i = 0; i < 4; i++) {
        old.shutdownAll();
        old.startAll();
        await old.leader();
      }
      await clerk.put("acme/x", "1", { ttlMs: 5000 });
      const putAt = clock.now();
      await clock.sleep(2000);
      await scene.move("acme", "b");
      await clock.sleep(putAt + 4900 - clock.now());
      expect(await clerk.get("acme/x")).toBe("1");
      await clock.sleep(2500);
      expect(await clerk.get("acme/x")).toBe("");
    }),
  );

  test(
    "is held up by a dead group only in that group's shards",
    shardStory(async (scene) => {
      await scene.move("acme", "b");
      scene.groups.b!.shutdownAll();
      const clerk = scene.clerk();
      void first(clerk.watch("acme/"));
      const stuck = clerk.put("acme/x", "1", { timeoutMs: 5000 }).catch((error) => error);
      await clerk.put(`${folder(false)}/x`, "1", { timeoutMs: 1000 });
      expect(await stuck).toMatchObject({ code: "TIMEOUT", maybeApplied: false });
    }),
  );

  test(
    "asks the old owner about a write in doubt, and fails it only after that group has left",
    { tags: "slow" },
    shardStory(async (scene) => {
      const { clock } = scene.runtime;
      let isCut = false;
      const tap = (group, _method, _args, send) => send().then((reply) => (isCut && group === "a" ? null : reply));
      const patient = scene.clerk(tap);
      const hasty = scene.clerk(tap, { inDoubtMs: 1000 });
      const idle = scene.clerk(tap);
      for (const clerk of [patient, hasty]) await clerk.put("acme/x", "");
      await idle.get("acme/x");
      isCut = true;
      const calls = [patient.append("acme/x", "p"), hasty.append("acme/y", "h").catch((error) => error)];
      const unsent = idle.append("acme/z", "i");
      await clock.sleep(100);
      const controller = scene.controller();
      await controller.changeTo(joinGroups(await controller.query(), [{ name: "b", servers: ["b"] }]));
      await controller.changeTo(leaveGroups(await controller.query(), ["a"]));
      await unsent;
      expect(await calls[1]).toMatchObject({ code: "GROUP_LEFT", maybeApplied: true });
      await clock.sleep(5000);
      isCut = false;
      await calls[0];
      const { entries } = await patient.list("acme/");
      expect(entries.map(({ value }) => value)).toEqual(["p", "h", "i"]);
    }),
  );

  test(
    "holds a write back until the old owner has refused the earlier ones",
    shardStory(async (scene) => {
      const { clock } = scene.runtime;
      let isCut = false;
      const clerk = scene.clerk(async (group, _method, _args, send) => (isCut && group === "a" ? null : send()));
      await clerk.put("k", "");
      isCut = true;
      const calls = [clerk.append("k", "1")];
      await scene.move("k", "b");
      await clock.sleep(2000);
      calls.push(clerk.append("k", "2"));
      await clock.sleep(500);
      isCut = false;
      await Promise.all(calls);
      expect(await clerk.get("k")).toBe("12");
    }),
  );

  test(
    "goes on without the map, and a plain clerk is told that the group holds shards",
    shardStory(async (scene) => {
      const clerk = scene.clerk();
      await clerk.put("k", "1");
      scene.map.shutdownAll();
      await clerk.append("k", "2");
      expect(await clerk.get("k")).toBe("12");
      const plain = makeClerk(scene.groups.a!.clientEnds(), { runtime: scene.runtime });
      for (const call of [() => plain.get("k"), () => plain.put("k", "")]) {
        await expect(call()).rejects.toMatchObject({ code: "SHARDED", maybeApplied: false });
      }
      await clerk.close();
    }),
  );

  test(
    "is refused if its shardOf differs from the servers'",
    shardStory(async (scene) => {
      const clerk = scene.clerk(undefined, { shardOf: (name, count) => (shardOf(name, count) + 1) % count });
      for (const call of [() => clerk.get("k"), () => clerk.put("k", "")]) {
        await expect(call()).rejects.toThrow("same shardOf");
      }
    }),
  );

  test(
    "opens a new session at another group that has taken the name of one that has left",
    { tags: "slow" },
    shardStory(async (scene) => {
      const clerk = scene.clerk();
      const controller = scene.controller();
      await scene.move("acme", "b");
      await clerk.append("acme/x", "1");
      await controller.changeTo(leaveGroups(await controller.query(), ["b"]));
      await controller.changeTo(joinGroups(await controller.query(), [{ name: "b", servers: ["c"] }]));
      await scene.move("acme", "b");
      await clerk.append("acme/x", "2");
      expect(await clerk.get("acme/x")).toBe("12");
    }),
  );

  test(
    "suggests no folder that would match none of the prefix's keys",
    shardStory(async (scene) => {
      const clerk = scene.clerk();
      await expect(clerk.list("globex")).rejects.toThrow('as in "globex/", or use scan');
      await expect(clerk.list("user:")).rejects.toThrow('as in "acme/", or use scan');
      await expect(clerk.list("locks/")).rejects.toThrow('as in "locks/acme/", or use scan');
    }),
  );

  test(
    "keeps pipelined appends exact and in order through joins and leaves on a lossy network",
    { tags: "slow" },
    shardStory(async (scene) => {
      for (const group of Object.values(scene.groups)) group.network.reliable(false);
      const clerk = scene.clerk();
      const controller = scene.controller();
      const keys = ["k0", "k1", "k2", "k3"];
      const calls: Promise<void>[] = [];
      let isMoving = true;
      const moving = (async () => {
        for (const name of ["b", "c"]) {
          await controller.changeTo(joinGroups(await controller.query(), [{ name, servers: [name] }]));
        }
        for (const name of ["a", "b"]) await controller.changeTo(leaveGroups(await controller.query(), [name]));
        isMoving = false;
      })();
      let expected = "";
      for (let i = 0; i === 0 || (await scene.runtime.clock.sleep(20).then(() => isMoving)); i++) {
        expected += `${i},`;
        for (const key of keys) calls.push(clerk.append(key, `${i},`));
      }
      await Promise.all([moving, ...calls]);
      for (const key of keys) expect(await clerk.get(key)).toBe(expected);
      expect((await scene.leaderOf("c")).status().keys).toBe(keys.length);
    }),
  );

  test(
    "runs transactions, lists and locks within a folder, and its tokens and revisions keep rising through a move",
    { tags: "slow" },
    shardStory(async (scene) => {
      const clerk = scene.clerk();
      const other = scene.clerk();
      await clerk.put("acme/a", "1");
      const lock = await clerk.lock("acme/billing");
      const waiting = other.lock("acme/billing");
      const before = await clerk.list("acme/");
      await scene.move("acme", "b");
      await clerk.transaction(async (tx) => tx.put("acme/b", await tx.get("acme/a")));
      const after = await clerk.list("acme/");
      expect(after.entries.map(({ value }) => value)).toEqual(["1", "1"]);
      expect(after.revision).toBeGreaterThan(before.revision);
      await scene.runtime.clock.sleep(25_000);
      expect(lock.signal.aborted).toBe(false);
      await lock.release();
      expect((await waiting).token).toBeGreaterThan(lock.token);
    }),
  );

  test(
    "reports each change once to a watch that was behind during the move",
    { tags: "slow" },
    shardStory(async (scene) => {
      let isCut = false;
      const watcher = scene.clerk((_group, _method, _args, send) => send().then((reply) => (isCut ? null : reply)));
      const writer = scene.clerk();
      const seen = [];
      void (async () => {
        for await (const { changes } of watcher.watch("acme/", { from: 1 })) seen.push(changes[0].entry.value.trim());
      })();
      for (let i = 0; i < 90; i++) {
        // The history of this time exceeds what the group's own snapshots keep.
        isCut = i >= 5 && i < 80;
        await writer.put("acme/x", `${i}`.padEnd(500));
        if (i === 70 || i === 85) await scene.move("acme", i === 70 ? "b" : "c");
        await scene.runtime.clock.sleep(5);
      }
      await scene.runtime.clock.sleep(2000);
      expect(seen).toEqual(Array.from({ length: 90 }, (_, i) => `${i}`));
    }),
  );
});
