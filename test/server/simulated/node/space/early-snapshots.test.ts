// @module-tag slow

// A small store replaces its log long before `maxRaftState`.

import { expect, test, vi } from "vitest";

import type { Clerk } from "../../../../../kvraft/index.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { openStore } from "../../../../../server/index.js";
import { GroupSpace } from "../../../../../server/node/space/group-space.js";
import { spyOnPipelining } from "../../../../harness/pipelining.js";
import { simulate } from "../../../../../sim/index.js";
import { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { silentLogger } from "../../../../../transport/index.js";
import { byDepth, SEED } from "../../../../harness/runner/depth.js";
import { testVariants } from "../../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";
import { forSeeds } from "../../../../harness/sim/seeds.js";

/** Without a long history, this many writes are just enough for one early snapshot. */
const WRITES = 60_000;
const SHORT_HISTORY = { maxHistoryBytes: 100_000 };

async function write(clerk: Clerk, count = WRITES, keys = 100): Promise<void> {
  for (let done = 0; done < count; done += 1000) {
    await Promise.all(Array.from({ length: 1000 }, (_, i) => clerk.increment(`n${(done + i) % keys}`)));
  }
}

function snapshotsOf(net: NodeCluster, id: number) {
  const snapshots: { bytes: number; isInstalled: boolean }[] = [];
  net.node(id).on("snapshot", (snapshot) => void snapshots.push(snapshot));
  return snapshots;
}

testVariants(ENGINE_NAMES)(
  "%s: a follower catches up from the log past an early snapshot, and then all rest",
  (engine) =>
    withNodes(
      async (net) => {
        await net.startAll();
        const { clerk } = net.connect();
        await clerk.put("first", "");
        await net.runtime.clock.sleep(3000);
        const leader = (await net.leader()).id;
        const follower = (leader % 3) + 1;
        const ofLeader = snapshotsOf(net, leader);
        net.crash(follower);
        await write(clerk);
        await net.until(() => ofLeader.length > 0);
        await net.start(follower);
        const ofFollower = snapshotsOf(net, follower);
        await net.runtime.clock.sleep(30_000);
        expect([...ofLeader, ...ofFollower]).toMatchObject([{ isInstalled: false }, { isInstalled: false }]);
        expect(kvOf(net, follower).store!.revision).toBe(WRITES + 1);
        // A start reads every segment, also one that the snapshot covers.
        expect(kvOf(net, leader).disk!.logBytes).toBeLessThan(200_000);
        for (const id of net.ids) net.crash(id);
        await net.startAll();
        expect(await clerk.get("n0")).toBe(`${WRITES / 100}`);
      },
      { settings: { ...SHORT_HISTORY, engine } },
    ),
);

/** Crashes a node within `maxDelayMs` of the start of its early snapshot, `count` times in all, and restarts it. */
async function crashDuringSnapshots(net: NodeCluster, count: number, maxDelayMs: number): Promise<void> {
  const { clock, random } = net.runtime;
  using compactions = vi.spyOn(GroupSpace.prototype, "compact");
  const isCompacting = (id: number): boolean =>
    (compactions.mock.contexts as GroupSpace[]).some(
      (files) => files.isCompacting && files.group === net.node(id).groupOf("kv"),
    );
  let crashes = 0;
  const crashRepeatedly = async (id: number): Promise<void> => {
    for (;;) {
      await net.until(() => crashes === count || isCompacting(id));
      if (crashes === count) return;
      crashes++;
      await clock.sleep(random.int(0, maxDelayMs));
      net.crash(id, random.next() < 0.7);
      await clock.sleep(random.int(0, 3000));
      await net.start(id);
    }
  };
  await Promise.all(net.ids.map(crashRepeatedly));
}

testVariants(ENGINE_NAMES.flatMap((engine) => [1, 3].map((nodes) => ({ engine, nodes }))))(
  "pipelined writes apply once and in order if nodes crash during early snapshots ($engine, nodes: $nodes)",
  ({ engine, nodes }) =>
    forSeeds(byDepth(1, 10), async (runtime) => {
      const pipelined = spyOnPipelining();
      const net = await NodeCluster.start(runtime, {
        nodes,
        conditions: { delayMs: [5, 15], loss: 0.02 },
        disk: { writeMs: [1, 4], syncMs: [2, 20] },
        settings: { ...SHORT_HISTORY, engine },
      });
      const { clerk } = net.connect();
      let isCrashing = true;
      let writes = 0;
      const isDone = (): boolean => !isCrashing && net.ids.every((id) => kvOf(net, id).snapshotIndex > 0);
      const countUp = async (): Promise<void> => {
        while (!isDone()) {
          const expected = Array.from({ length: 300 }, () => ++writes);
          expect(await Promise.all(expected.map(() => clerk.increment("n")))).toEqual(expected);
          await runtime.clock.sleep(runtime.random.int(0, 20));
        }
      };
      const crashing = crashDuringSnapshots(net, nodes + 2, 120).then(() => (isCrashing = false));
      await Promise.all([crashing, countUp(), countUp(), countUp()]);

      for (const id of net.ids) net.crash(id, true);
      await net.startAll();
      expect(await clerk.get("n")).toBe(`${writes}`);
      await runtime.clock.sleep(5000);
      for (const id of net.ids) expect(kvOf(net, id).store!.revision).toBe(writes);
      expect(net.failures).toEqual([]);
      expect(pipelined).toHaveBeenCalled();
    }),
);

test.each<[string, { settings?: object; keys?: number; capacityBytes?: number }]>([
  ["maxRaftState is set, even to its default", { settings: { maxRaftState: 64 << 20 } }],
  ["the state grows with the log", { keys: WRITES }],
  ["the disk is nearly full", { capacityBytes: 50 << 20 }],
])("there is none if %s", (_, { settings, keys, capacityBytes }) =>
  withNodes(
    async (net) => {
      if (capacityBytes !== undefined) net.machine(1).disk.faults.capacityBytes = capacityBytes;
      await net.startAll();
      await write(net.connect().clerk, WRITES, keys);
      await net.runtime.clock.sleep(3000);
      expect(kvOf(net, 1).snapshotIndex).toBe(0);
    },
    { nodes: 1, settings: { ...SHORT_HISTORY, ...settings } },
  ),
);

test("none queues up behind a slow snapshot", () =>
  withNodes(
    async (net) => {
      await net.startAll();
      const { clerk } = net.connect();
      const { clock } = net.runtime;
      const group = net.node(1).groupOf("kv");
      const snapshots = snapshotsOf(net, 1);
      await write(clerk, 1000);
      const save = group.raft.saveSnapshot.bind(group.raft);
      vi.spyOn(group.raft, "saveSnapshot").mockImplementationOnce(async (...args) => {
        await clock.sleep(20_000);
        return save(...args);
      });
      const slow = group.snapshot();
      await write(clerk);
      const { segments } = kvOf(net, 1).disk!;
      await slow;
      await net.until(() => snapshots.length > 0);
      // An early snapshot would have begun a second segment.
      expect([segments, snapshots.length]).toEqual([1, 1]);
    },
    { nodes: 1, settings: SHORT_HISTORY },
  ));

test("snapshots with a full history write no more than the log does", () =>
  withNodes(
    async (net) => {
      await net.startAll();
      const { clerk } = net.connect();
      const snapshots = snapshotsOf(net, 1);
      await write(clerk, 10_000);
      const bytesPerWrite = kvOf(net, 1).disk!.logBytes / 10_000;
      let writes = 10_000;
      for (; snapshots.length < 2 && writes < 500_000; writes += 1000) await write(clerk, 1000);
      expect(snapshots).toHaveLength(2);
      expect(snapshots[0]!.bytes + snapshots[1]!.bytes).toBeLessThanOrEqual(writes * bytesPerWrite);
    },
    { nodes: 1 },
  ));

test("a store in memory takes one for every 8 MiB of log", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const lines: string[] = [];
    const logger = { ...silentLogger, info: (_: object, line: string) => void lines.push(line) };
    await using store = await openStore({ ...SHORT_HISTORY, runtime, logger });
    for (let i = 0; i < 200; i++) await store.put("key", new Uint8Array(100_000));
    expect(lines.filter((line) => line === "took a snapshot")).toHaveLength(2);
  }));
