// @module-tag slow

import { describe, expect, test } from "vitest";

import { makeClerk } from "../../kvraft/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import { firstConfig, joinGroups, leaveGroups, ShardController, shardOf } from "../../shards/index.js";
import { ShardKind } from "../../shards/internal.js";
import { SHARDS, shardStory, type Tap } from "../harness/sim/shard-story.js";
import { fill, inParts, latch } from "./moves.js";

const kindOf = (method: string, args): number | undefined =>
  method.endsWith("Request") ? args[3][0]?.[0] : method.endsWith("Ask") ? args[0][0][0] : undefined;
const isInstall = (method: string, args): boolean => kindOf(method, args) === ShardKind.install;
/** Two keys in the order in which the mover takes their shards. */
const [FIRST, LAST] = [0, SHARDS - 1].map((shard) =>
  ["k0", "k1", "k2", "k3"].find((key) => shardOf(key, SHARDS) === shard),
);

/** Returns a tap that hangs from the given install on until it is released, and a promise of that moment. */
function holdInstall(count: number) {
  const held = latch();
  const released = latch();
  let installs = 0;
  const tap: Tap = async (_group, method, args, send) => {
    if (isInstall(method, args) && args[3][0][6] > 0 && ++installs >= count) {
      held.resolve();
      await released.promise;
    }
    return send();
  };
  return { tap, held: held.promise, release: released.resolve };
}

describe("the mover", () => {
  test(
    "starts over if the source gets a leader with another history",
    shardStory(
      async (scene) => {
        const source = scene.groups.a;
        const { clerk } = await fill(scene);
        for (let i = 0; i < 40; i++) await clerk.put("acme/0", `${i}`.padEnd(100));
        const { entries } = await clerk.list("acme/");
        // After a restart, the followers have only the short history of their snapshots.
        const leader = await source.leader();
        for (const i of source.all.filter((each) => each !== leader)) {
          await source.node(i).snapshot();
          source.shutdown(i);
          source.start(i);
          await scene.runtime.clock.sleep(200);
        }
        const { tap, held, release } = holdInstall(5);
        const moving = scene.move("acme", "b", tap);
        await held;
        source.shutdown(await source.leader());
        release();
        await moving;
        expect((await clerk.list("acme/")).entries).toEqual(entries);
      },
      () => ({ ...inParts(), maxRaftState: 500 }),
    ),
  );

  test(
    "continues a copy after the target has restarted from a snapshot",
    shardStory(async (scene) => {
      const { clerk, entries } = await fill(scene);
      const { tap, held, release } = holdInstall(2);
      const moving = scene.move("acme", "b", tap);
      await held;
      await scene.runtime.clock.sleep(300);
      const target = scene.groups.b;
      const before = await scene.shardIn("b", "acme");
      for (const i of target.all) await target.node(i).snapshot();
      target.shutdownAll();
      target.startAll();
      expect(before).toMatchObject({ state: "arriving", attempt: 1 });
      expect(await scene.shardIn("b", "acme")).toEqual(before);
      release();
      await moving;
      expect((await clerk.list("acme/")).entries).toEqual(entries);
    }, inParts),
  );

  test(
    "freezes nothing for a target that does not reply, names it, and moves other shards meanwhile",
    shardStory(async (scene) => {
      const { clerk } = await fill(scene, 1);
      const controller = scene.controller();
      const stop = new AbortController();
      const running = controller.run({ signal: stop.signal });
      await controller.admit({ name: "b", servers: ["b"] });
      scene.groups.b.shutdownAll();
      await scene.propose(FIRST, "b");
      await scene.propose(LAST, "c");
      await scene.runtime.clock.sleep(5000);
      await clerk.put(FIRST, "1", { timeoutMs: 100 });
      const { placements, current } = await controller.state();
      expect(placements[shardOf(FIRST, SHARDS)]).toMatchObject({
        to: null,
        problem: expect.stringContaining("group b"),
      });
      expect([placements[shardOf(LAST, SHARDS)].owner.name, current]).toEqual(["c", 1]);
      scene.groups.b.startAll();
      await scene.runtime.clock.sleep(2000);
      expect((await controller.current()).number).toBe(3);
      expect((await controller.state()).placements.map(({ problem }) => problem)).toEqual([null, null, null, null]);
      stop.abort();
      await running;
    }),
  );

  test.each([
    ["target", "b"],
    ["source", "a"],
  ])("moves a shard and drops the old copy if each write of the %s takes 40 s", (_, slowGroup) =>
    shardStory(
      async (scene) => {
        const { clerk, entries } = await fill(scene, 1);
        const controller = scene.controller(async (group, method, _args, send) => {
          if (group === slowGroup && method.endsWith("Request")) await scene.runtime.clock.sleep(40_000);
          return send();
        });
        await scene.propose("acme", "b");
        await controller.resume({ timeoutMs: 600_000 });
        expect(await scene.shardIn("b", "acme")).toMatchObject({ state: "serving" });
        expect((await controller.state()).leftovers).toEqual([]);
        expect((await clerk.list("acme/")).entries).toEqual(entries);
      },
      undefined,
      1,
    )(),
  );

  test(
    "checks the target's capacity before it freezes",
    shardStory(
      async (scene) => {
        const { clerk } = await fill(scene);
        await expect(scene.move("acme", "b")).rejects.toMatchObject({
          code: "MOVE_BLOCKED",
          message: expect.stringContaining("maxStateBytes"),
        });
        await expect(scene.move("acme", "c")).rejects.toThrow("maxKeys");
        await clerk.deleteRange("acme/", { from: "acme/1", timeoutMs: 100 });
        await scene.controller().resume();
        expect(await scene.shardIn("c", "acme")).toMatchObject({ state: "serving", keys: 1 });
      },
      (name) => ({ limits: { ...NO_LIMITS, ...{ b: { stateBytes: 1000 }, c: { keys: 5 } }[name] } }),
    ),
  );

  test(
    "does not send a shard to a group that has left while the mover was slow",
    shardStory(async (scene) => {
      await scene.propose("acme", "b");
      const held = latch();
      const released = latch();
      const slow = scene.controller(async (group, method, args, send) => {
        if (group === "map" && method.endsWith("Request")) held.resolve();
        if (group === "map" && method.endsWith("Request")) await released.promise;
        return send();
      });
      const moving = slow.resume();
      await held.promise;
      const controller = scene.controller();
      await controller.changeTo(leaveGroups(await controller.query(), ["b"]));
      released.resolve();
      await moving;
      expect((await controller.state()).placements.map(({ to, epoch }) => [to, epoch])).toEqual(
        Array.from({ length: SHARDS }, () => [null, 1]),
      );
    }),
  );

  test(
    "begins no move during a pause, which waits for the moves that have begun",
    shardStory(async (scene) => {
      const { clock } = scene.runtime;
      await fill(scene);
      const { tap, held, release } = holdInstall(1);
      const moving = scene.move("acme", "b", tap);
      await held;
      clock.setTimeout(release, 500);
      let next = Promise.resolve();
      await scene.controller().whilePaused(async ({ placements }) => {
        expect(placements[shardOf("acme", SHARDS)].owner.name).toBe("b");
        await moving;
        next = scene.move("acme", "c");
        await clock.sleep(3000);
        expect(await scene.shardIn("b", "acme")).toMatchObject({ state: "serving" });
      });
      await next;
      expect(await scene.shardIn("c", "acme")).toMatchObject({ state: "serving" });
    }, inParts),
  );

  test(
    "takes a new lease if its own ends while it waits for another pause",
    shardStory(async (scene) => {
      const { clock } = scene.runtime;
      let isCutOff = false;
      const waiter = scene.controller(async (_group, _method, _args, send) => (isCutOff ? null : send()));
      let second = Promise.resolve("not begun");
      await scene.controller().whilePaused(async () => {
        second = waiter.whilePaused(async () => "ran");
        await clock.sleep(500);
        isCutOff = true;
        await clock.sleep(30_000);
        isCutOff = false;
      });
      expect(await second).toBe("ran");
    }),
  );

  test(
    "lets one of two concurrent changes win, and keeps every configuration",
    shardStory(async (scene) => {
      const controller = scene.controller();
      const first = await controller.query();
      const changes = ["b", "c"].map((name) => joinGroups(first, [{ name, servers: [name] }]));
      const won = await Promise.all(changes.map((config) => scene.controller().changeTo(config)));
      expect(won.toSorted()).toEqual([false, true]);
      expect([await controller.query(1), await controller.current()]).toEqual([first, changes[won.indexOf(true)]]);
      await expect(controller.propose({ ...first, number: 4 })).rejects.toThrow("number 3, not 4");
      await expect(controller.propose({ ...firstConfig(5), number: 3 })).rejects.toThrow("4 shards, not 5");
      await expect(controller.init(first)).rejects.toMatchObject({ code: "ALREADY_SHARDED" });
    }),
  );

  test(
    "refuses a group that has keys, has another name, or belongs to another store",
    shardStory(async (scene) => {
      const plain = (name) => makeClerk(scene.groups[name].clientEnds(), { runtime: scene.runtime });
      await plain("b").put("k", "1");
      const controller = scene.controller();
      await expect(controller.admit({ name: "b", servers: ["b"] })).rejects.toThrow("keys or leases of its own");
      await expect(controller.admit({ name: "alias", servers: ["a"] })).rejects.toThrow('joined as "a"');
      const other = new ShardController({ ...scene.options(), map: plain("c") });
      await expect(other.state()).rejects.toMatchObject({ code: "NOT_SHARDED" });
      await other.init(joinGroups(firstConfig(SHARDS), [{ name: "a", servers: ["a"] }]));
      await expect(other.resume()).rejects.toMatchObject({
        code: "GROUP_IN_USE",
        message: expect.stringContaining("another sharded store"),
      });
      expect(await plain("b").get("k")).toBe("1");
    }),
  );

  test(
    "may die at any request, which may arrive much later, and another finishes the move",
    shardStory(
      async (scene) => {
        const { clock } = scene.runtime;
        const { clerk } = await fill(scene, 6);
        let expected = "";
        let isComplete = false;
        const late = [];
        for (let requests = 0; ; requests++) {
          if (isComplete) break;
          const to = ["b", "c", "a"][requests % 3];
          await scene.propose("acme", to);
          const died = latch();
          let left = requests;
          const stop = new AbortController();
          const dying = scene.controller(async (_group, method, _args, send) => {
            if (left < 0) return never;
            if (left === 0 && !method.endsWith("Register")) late.push(send);
            const reply = left > 0 ? await send() : [0];
            if (reply?.[0] !== 0 || --left >= 0) return reply;
            died.resolve();
            return never;
          });
          void dying.resume({ signal: stop.signal }).then(
            () => (isComplete = true),
            () => {},
          );
          await Promise.race([died.promise, clock.sleep(300)]);
          stop.abort();
          const append = clerk.append("acme/log", `${requests},`);
          expected += `${requests},`;
          await scene.controller().resume();
          await append;
          for (const send of late.slice(-4)) await send();
          expect(await clerk.get("acme/log")).toBe(expected);
          const states = await Promise.all(
            ["a", "b", "c"].map(async (name) => (await scene.shardIn(name, "acme"))?.state),
          );
          expect(states.filter((state) => state !== undefined && state !== "gone")).toEqual(["serving"]);
        }
        expect(late.length).toBeGreaterThan(12);
      },
      () => ({ ...inParts(), maxRaftState: -1 }),
      1,
    ),
  );
});

const never = new Promise<never>(() => {});
