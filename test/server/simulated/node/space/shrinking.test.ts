// @module-tag slow

// A node gives back the disk space and the memory of deleted data, and then leaves its disk alone.

import { describe, expect, onTestFinished, test, vi } from "vitest";

import type { Clerk } from "../../../../../kvraft/index.js";
import { Internal } from "../../../../../runtime/index.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { MemoryRelease } from "../../../../../server/node/space/memory-release.js";
import { SnapshotPlanner } from "../../../../../server/node/space/snapshot-planner.js";
import { Inode } from "../../../../../sim/disk/file.js";
import { simulate } from "../../../../../sim/index.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import type { NodeSettings } from "../../../../../tools/sweep/nodes/machine.js";
import { SEED } from "../../../../harness/runner/depth.js";
import { testVariants } from "../../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";
import { folderAt, ShardedNodes } from "../../../../harness/sim/sharded-nodes.js";
import { limit } from "../../filling.js";

const MIB = 1 << 20;
const SMALL_HISTORY = { maxHistoryBytes: 100_000 };

const sleep = (net: NodeCluster, ms: number) => net.runtime.clock.sleep(ms);
const usedOn = (net: NodeCluster, id: number): number => net.machine(id).disk.usedBytes;
const indexesOf = (net: NodeCluster) => net.ids.map((id) => net.node(id).groupOf("kv").raft.status().lastIncludedIndex);

async function fill(clerk: Clerk, folder = "cache/", options = {}): Promise<void> {
  for (let i = 0; i < 10; i++) await clerk.put(folder + i, new Uint8Array(MIB / 2), options);
}

/** Runs `tell` on nodes whose snapshots hold 5 MiB of values. */
function withFullNodes(
  nodes: number,
  settings: NodeSettings,
  tell: (net: NodeCluster, clerk: Clerk) => Promise<void>,
  putOptions = {},
): Promise<void> {
  const story = async (net: NodeCluster): Promise<void> => {
    await net.startAll();
    const { clerk } = net.connect();
    await clerk.put("kept", "value");
    await fill(clerk, "cache/", putOptions);
    await sleep(net, 1500);
    for (const node of net.running) await node.snapshot("kv");
    await tell(net, clerk);
    expect(await clerk.get("kept")).toBe("value");
  };
  return withNodes(story, { nodes, settings: { ...SMALL_HISTORY, ...settings } });
}

async function expectShrunkAndQuiet(net: NodeCluster, ids = net.ids): Promise<void> {
  const write = vi.spyOn(Inode.prototype, "change");
  onTestFinished(() => write.mockRestore());
  await sleep(net, 10_000);
  for (const id of ids) expect(usedOn(net, id)).toBeLessThan(MIB);
  expect(write.mock.calls.length).toBeGreaterThan(0);
  write.mockClear();
  await sleep(net, 15_000);
  expect(write.mock.calls.length).toBe(0);
}

describe("an idle node shrinks its files, and then writes nothing more", () => {
  testVariants(ENGINE_NAMES)("as a leader or a follower of %s", (engine) =>
    withFullNodes(3, { engine }, async (net, clerk) => {
      await clerk.deleteRange("cache/");
      await expectShrunkAndQuiet(net);
    }),
  );

  test("after a restart", () =>
    withFullNodes(1, {}, async (net, clerk) => {
      await clerk.deleteRange("cache/");
      net.crash(1, true);
      await net.start(1);
      await expectShrunkAndQuiet(net);
    }));

  test("after expiry", () =>
    withFullNodes(1, {}, (net) => sleep(net, 3000).then(() => expectShrunkAndQuiet(net)), { ttlMs: 3000 }));

  test("on a small disk", () =>
    withFullNodes(1, {}, async (net, clerk) => {
      limit(net, [1], 100 * MIB);
      await clerk.deleteRange("cache/");
      await expectShrunkAndQuiet(net);
    }));

  test("if a snapshot has left the old log behind", () =>
    withFullNodes(1, {}, async (net, clerk) => {
      await clerk.deleteRange("cache/");
      await sleep(net, 100);
      await net.node(1).snapshot("kv");
      await expectShrunkAndQuiet(net);
    }));

  test("after a shard has moved away", () =>
    withNodes(
      async (net) => {
        const client = await new ShardedNodes(net).startStore();
        const folder = `${await folderAt(client, "east")}/`;
        await fill(client.clerk, folder);
        await client.shards.move((await client.shards.where(folder)).shard, "west");
        await expectShrunkAndQuiet(net, [2]);
        expect((await client.clerk.list(folder, { keysOnly: true })).entries).toHaveLength(10);
      },
      { settings: SMALL_HISTORY },
    ));
});

test("a node without a data directory drops its old snapshot", () =>
  withFullNodes(1, { enableDataPersistence: false }, async (net, clerk) => {
    await clerk.deleteRange("cache/");
    await sleep(net, 10_000);
    expect(kvOf(net, 1).snapshotBytes).toBeLessThan(MIB);
  }));

test.each<[string, NodeSettings, isRefilled: boolean]>([
  ["the history holds what was deleted", { maxHistoryBytes: 16 * MIB }, false],
  ["the store is filled again at once", {}, true],
])("a node takes no snapshot if %s", (_, settings, isRefilled) =>
  withFullNodes(1, settings, async (net, clerk) => {
    const before = indexesOf(net);
    await clerk.deleteRange("cache/");
    await sleep(net, 2000);
    if (isRefilled) await fill(clerk);
    await sleep(net, 10_000);
    expect(indexesOf(net)).toEqual(before);
  }),
);

test("a node takes no snapshot if they are disabled", () =>
  withNodes(
    async (net) => {
      await net.startAll();
      const { clerk } = net.connect();
      await fill(clerk);
      await clerk.deleteRange("cache/");
      await sleep(net, 10_000);
      expect(indexesOf(net)).toEqual([0]);
    },
    { nodes: 1, settings: { ...SMALL_HISTORY, maxRaftState: -1 } },
  ));

test.each([
  ["a snapshot is far larger than the state has counted", { appliedIndex: 1, isFreed: true }, 1],
  ["the snapshots free nothing", { appliedIndex: 1, isFreed: false }, 9],
  ["the log has not been applied", { appliedIndex: 0, isFreed: true }, 0],
])("the disk is not worn if %s", (_, { appliedIndex, isFreed }, attempts) =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const status = { appliedIndex, lastIndex: 1, lastIncludedIndex: 0 };
    const raft = { status: () => ({ ...status }), stateSize: () => 0, members: () => ({ latest: { members: [1] } }) };
    const empty = { group: { slots: new Map() }, store: {}, status: () => ({ keys: 0, bytes: 0, historyBytes: 0 }) };
    const kv = { ...empty, lastApplied: Infinity, access: {}, replica: { state: {}, rsm: {} } };
    const group = { kv, failure: null, suspension: { cause: null }, snapshotBytes: 50 * MIB, raft };
    const compact = vi.fn<() => Promise<void>>(async () => void (isFreed && status.lastIncludedIndex++));
    const files = { fileBytes: 50 * MIB, compact, replay: { loading: null, keepsLog: false } };
    const keeper = { state: "ok", fitsHistory: () => true };
    const { signal } = new AbortController();
    const planner = new SnapshotPlanner({ group, kv, files, keeper, takesSnapshots: true, runtime: { clock }, signal });
    for (let second = 0; second < 3600; second++, await clock.sleep(1000)) await planner.shrinkIfOversized(signal);
    expect(compact).toHaveBeenCalledTimes(attempts);
  }),
);

test.each([
  ["is emptied", [300, 0], [11, 21]],
  ["shrinks in small steps", [300, 270, 240, 210], [13, 23]],
  ["shrinks a little", [300, 250], []],
  ["was small", [30, 0], []],
  ["grows", [0, 300], []],
])("garbage collections are requested only after a large drop: a state that %s", (_, mebibytes, seconds) =>
  simulate({ seed: SEED }, async (runtime) => {
    const { clock } = runtime;
    const startMs = clock.now();
    const collected: number[] = [];
    const collect = () => collected.push((clock.now() - startMs) / 1000);
    const release = new MemoryRelease({ ...runtime, [Internal.collectGarbage]: collect });
    for (let second = 0; second < 120; second++, await clock.sleep(1000)) {
      release.check((mebibytes[second] ?? mebibytes.at(-1)!) * MIB);
    }
    expect(collected).toEqual(seconds);
  }),
);
