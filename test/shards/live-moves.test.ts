// @module-tag slow

import { afterEach, describe, expect, test, vi } from "vitest";

import { NO_LIMITS } from "../../service/internal.js";
import { joinGroups, leaveGroups, shardOf, type MoveEvent } from "../../shards/index.js";
import { InstallAt, ShardKind } from "../../shards/internal.js";
import { Export } from "../../shards/server/transfer.js";
import { SHARDS, shardStory, type ShardScene, type Tap } from "../harness/sim/shard-story.js";
import { fill, inParts, latch, recordMovesAsFreezeFirst } from "./moves.js";

const SHARD = shardOf("acme", SHARDS);
const PART_BYTES = 500;
const never = () => new Promise<never>(() => {});
const commandOf = (method: string, args) => (method.endsWith("Request") ? args[3][0] : undefined);
const installOf = (method: string, args) =>
  commandOf(method, args)?.[0] === ShardKind.install ? commandOf(method, args) : undefined;
const story = (tell: (scene: ShardScene) => Promise<void>, settingsOf: Parameters<typeof shardStory>[1] = inParts) =>
  shardStory(tell, settingsOf, 1);

/** Starts a background mover that takes the shard of "acme" to b, and collects its events. */
async function startMove(scene: ShardScene, tap?: Tap, react?: (event: MoveEvent) => void) {
  await scene.propose("acme", "b");
  const events: MoveEvent[] = [];
  const stop = new AbortController();
  const onEvent = (event: MoveEvent) => (events.push(event), react?.(event));
  void scene.controller(tap).run({ signal: stop.signal, onEvent });
  const steps = () => events.map(({ step }) => step).filter((step) => step !== "blocked" && step !== "dropped");
  const until = async (step: MoveEvent["step"]) => {
    while (!events.some((event) => event.step === step)) await scene.runtime.clock.sleep(10);
  };
  return { events, steps, until, stop: () => stop.abort() };
}

const placementIn = async (scene: ShardScene) => (await scene.controller().state()).placements[SHARD];

afterEach(() => void vi.restoreAllMocks());

describe("a live move", () => {
  test.each([10, 50])("carries the writes made during the copy of %i keys, and freezes for one part", (keys) =>
    story(
      async (scene) => {
        const { clerk } = await fill(scene, keys);
        const lease = await clerk.lease({ folder: "acme", ttlMs: 60_000 });
        const { revision } = await clerk.list("acme/");
        const source = (await scene.leaderOf("a")).group;
        const writes = [
          () => clerk.append("acme/1", "more"),
          () => clerk.deleteRange("acme/2"),
          () => clerk.put("acme/leased", "1", { lease }),
          () => clerk.put("acme/brief", "1", { ttlMs: 60_000 }),
          // The target replays without limits, so it must not get a write that the owner has refused.
          () => expect(clerk.put("acme/large", "x".repeat(300))).rejects.toMatchObject({ code: "VALUE_TOO_LARGE" }),
        ];
        let before;
        const frozenParts = new Set<number>();
        const stateAt = async () => [await clerk.list("acme/"), await clerk.list("acme/", { at: revision })];
        await scene.move("acme", "b", async (_group, method, args, send) => {
          const install = installOf(method, args);
          if (install && source.slots.get(SHARD)!.state === "frozen") frozenParts.add(install[InstallAt.offset]);
          if (install && writes.length > 0) {
            for (const write of writes.splice(0)) await write();
            before = await stateAt();
          }
          return send();
        });
        expect(await stateAt()).toEqual(before);
        expect(frozenParts.size).toBe(1);
        expect((await scene.leaderOf("b")).status().leases).toBe(2);
        await lease.release();
        expect(await clerk.entry("acme/leased")).toBeNull();
      },
      // The owner's parts are smaller than those that the target would take.
      (name) => ({ ...(name === "a" && inParts()), limits: { ...NO_LIMITS, valueBytes: 200 } }),
    )(),
  );

  test(
    "throttles a writer that outruns the copy",
    story(async (scene) => {
      const { clock } = scene.runtime;
      const { clerk } = await fill(scene);
      let copied = 0;
      const move = await startMove(scene, async (_group, method, args, send) => {
        // The copy gets 5 KB a second, and the writer could write several times as much.
        if (installOf(method, args)) await clock.sleep(100);
        copied = Math.max(copied, installOf(method, args)?.[InstallAt.offset] ?? 0);
        return send();
      });
      let puts = 0;
      const isOver = () => move.steps().includes("published") || copied > 200 * PART_BYTES;
      for (; !isOver(); puts++) {
        await clerk.put("acme/0", `${puts}`.padEnd(250));
        await clock.sleep(10);
      }
      expect(move.steps()).toEqual(["recorded", "frozen", "installed", "published"]);
      expect(await clerk.get("acme/0")).toBe(`${puts - 1}`.padEnd(250));
    }),
  );

  test(
    "lets the target serve and expire nothing before the map has published it",
    story(async (scene) => {
      const { clock } = scene.runtime;
      await scene.clerk().put("acme/x", "1", { ttlMs: 1000 });
      const move = await startMove(scene, undefined, ({ step }) => void (step === "installed" && move.stop()));
      await move.until("installed");
      await clock.sleep(3000);
      expect(await scene.shardIn("b", "acme")).toMatchObject({ state: "installed", epoch: 2, keys: 1 });
      expect((await scene.leaderOf("b")).group.serving(SHARD, 2)).toBeUndefined();
      // The next mover finishes the move, also after the target has restarted from a snapshot.
      for (const i of scene.groups.b.all) await scene.groups.b.node(i).snapshot();
      scene.groups.b.shutdownAll();
      scene.groups.b.startAll();
      await scene.controller().resume();
      expect(await scene.shardIn("b", "acme")).toMatchObject({ state: "serving", epoch: 2, keys: 1 });
    }),
  );

  test(
    "is cancelled if its target dies after the freeze, and a lock holder keeps its lock",
    story(async (scene) => {
      const { clerk } = await fill(scene, 2);
      const lock = await clerk.lock("acme/lock", { ttlMs: 6000 });
      const target = scene.groups.b;
      const move = await startMove(scene, undefined, ({ step, epoch }) => {
        if (step === "frozen" && epoch === 1) target.shutdownAll();
      });
      await move.until("frozen");
      await clerk.put("acme/0", "later", { timeoutMs: 2000 });
      expect(await placementIn(scene)).toMatchObject({
        owner: { name: "a" },
        epoch: 3,
        to: null,
        problem: expect.stringMatching(/^group b at b does not reply.* \(the last move was cancelled\)$/),
      });
      await scene.runtime.clock.sleep(7000);
      target.startAll();
      await move.until("published");
      expect(move.steps()).toEqual(["recorded", "frozen", "cancelled", "recorded", "frozen", "installed", "published"]);
      expect(await placementIn(scene)).toMatchObject({ owner: { name: "b" }, epoch: 4, problem: null });
      expect([await clerk.get("acme/0"), lock.signal.aborted]).toEqual(["later", false]);
    }),
  );

  test(
    "is cancelled when its target leaves, and a slow mover can then no longer publish it",
    story(async (scene) => {
      const { clerk } = await fill(scene, 2);
      const released = latch();
      let isInstalled = false;
      const tap: Tap = async (group, method, _args, send) => {
        if (group === "map" && method.endsWith("Request") && isInstalled) await released.promise;
        return send();
      };
      const slow = await startMove(scene, tap, ({ step }) => void (isInstalled ||= step === "installed"));
      await slow.until("installed");
      const controller = scene.controller();
      await controller.changeTo(leaveGroups(await controller.query(), ["b"]));
      await clerk.put("acme/0", "later");
      released.resolve();
      await scene.runtime.clock.sleep(1000);
      expect(await placementIn(scene)).toMatchObject({ owner: { name: "a" }, epoch: 3, to: null, problem: null });
      expect(await scene.shardIn("b", "acme")).toMatchObject({ state: "gone", epoch: 2 });
      expect(slow.steps()).not.toContain("published");
    }),
  );

  test(
    "is cancelled instead of copying a frozen shard again, if the owner's leader dies",
    story(async (scene) => {
      const { clerk, entries } = await fill(scene);
      const leader = await scene.groups.a.leader();
      const move = await startMove(scene, undefined, ({ step, epoch }) => {
        if (step === "frozen" && epoch === 1) scene.groups.a.shutdown(leader);
      });
      await move.until("published");
      expect(move.steps()).toEqual(["recorded", "frozen", "cancelled", "recorded", "frozen", "installed", "published"]);
      expect((await clerk.list("acme/")).entries).toEqual(entries);
    }),
  );

  test(
    "is continued by the next mover where the last one died",
    story(async (scene) => {
      const { clerk, entries } = await fill(scene, 30);
      const stuck = latch();
      const first = await startMove(scene, (_group, method, args, send) =>
        installOf(method, args)?.[InstallAt.offset] === 4 * PART_BYTES ? (stuck.resolve(), never()) : send(),
      );
      await stuck.promise;
      first.stop();
      const offsets = new Set<number>();
      const tap: Tap = (_group, method, args, send) => (
        offsets.add(installOf(method, args)?.[InstallAt.offset]),
        send()
      );
      await scene.controller(tap).resume();
      expect([1, 2, 3, 4].map((part) => offsets.has(part * PART_BYTES))).toEqual([false, false, false, true]);
      expect((await clerk.list("acme/")).entries).toEqual(entries);
    }),
  );

  test(
    "is not used for a move that the map has recorded as freezing first",
    story(async (scene) => {
      recordMovesAsFreezeFirst();
      const { clerk } = await fill(scene, 2);
      const target = scene.groups.b;
      const move = await startMove(scene, undefined, ({ step }) => void (step === "frozen" && target.shutdownAll()));
      await move.until("frozen");
      await scene.runtime.clock.sleep(3000);
      expect(await scene.shardIn("a", "acme")).toMatchObject({ state: "frozen", epoch: 1 });
      target.startAll();
      expect(await clerk.get("acme/1")).toBe("1".padEnd(100));
      expect(move.steps()).not.toContain("cancelled");
    }),
  );
});

describe("a damaged copy", () => {
  /** Turns the first "balance=1000" in `bytes` into "balance=9000". Returns false if there is none. */
  function flip(bytes: Uint8Array): boolean {
    const at = Buffer.from(bytes).indexOf("balance=1000");
    if (at >= 0) bytes[at + "balance=".length] ^= 8;
    return at >= 0;
  }

  async function expectSecondCopy(scene: ShardScene, where: string, tap?: Tap): Promise<void> {
    const clerk = scene.clerk();
    await clerk.put("acme/x", "balance=1000");
    const problems: unknown[] = [];
    await scene.propose("acme", "b");
    await scene.controller(tap).resume({ onEvent: ({ problem }) => void problems.push(problem) });
    expect(problems).toContainEqual(expect.stringContaining(`was damaged ${where}`));
    expect([(await placementIn(scene)).owner!.name, await clerk.get("acme/x")]).toEqual(["b", "balance=1000"]);
  }

  test(
    "is refused by the target, and made again",
    story(async (scene) => {
      let isDone = false;
      await expectSecondCopy(scene, "on its way to group b", (_group, method, args, send) => {
        if (installOf(method, args)) isDone ||= flip(installOf(method, args)[InstallAt.bytes]);
        return send();
      });
    }),
  );

  test(
    "is noticed by the mover if the damage is on the way from the owner",
    story(async (scene) => {
      const { read } = Export.prototype;
      let isDone = false;
      const damage = vi.spyOn(Export.prototype, "read").mockImplementation(function (this: Export, ...args) {
        const part = read.apply(this, args);
        isDone ||= flip(part[1] as Uint8Array);
        return part;
      });
      await expectSecondCopy(scene, "on its way from the owner");
      damage.mockRestore();
    }),
  );
});

test(
  "a join takes one snapshot in each group, and a small move none",
  story(
    async (scene) => {
      const { clock } = scene.runtime;
      const clerk = scene.clerk();
      for (const key of ["k0", "k1", "k2", "k3"]) await clerk.put(key, "x".repeat(shardOf(key, SHARDS) ? 5000 : 100));
      const snapshots = await Promise.all(
        ["a", "b"].map(async (name) => vi.spyOn(await scene.leaderOf(name), "snapshot")),
      );
      const controller = scene.controller();
      await controller.changeTo(joinGroups(await controller.query(), [{ name: "b", servers: ["b"] }]));
      await clock.sleep(1000);
      expect(snapshots.map(({ mock }) => mock.calls.length)).toEqual([1, 1]);
      const small = ["k0", "k1", "k2", "k3"].find((key) => shardOf(key, SHARDS) === 0)!;
      await scene.move(small, "b");
      await clock.sleep(1000);
      expect(await scene.shardIn("b", small)).toMatchObject({ state: "serving" });
      expect(snapshots.map(({ mock }) => mock.calls.length)).toEqual([1, 1]);
    },
    () => ({ maxRaftState: 1e6 }),
  ),
);
