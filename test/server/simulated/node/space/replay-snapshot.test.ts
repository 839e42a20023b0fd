// @module-tag slow

// The snapshot that follows a long replay: who takes it, how fast, and how long a closing store waits for it.

import { expect, onTestFinished, test, vi } from "vitest";

import { KvStore } from "../../../../../kvraft/internal.js";
import { Internal } from "../../../../../runtime/index.js";
import { openStore } from "../../../../../server/index.js";
import { Compaction } from "../../../../../service/server/compaction.js";
import { SimDisk, simulate } from "../../../../../sim/internal.js";
import { SEED } from "../../../../harness/runner/depth.js";
import { withNodes } from "../../../../harness/sim/node-story.js";

const KIB = 1 << 10;
const MIB = 1 << 20;

async function fill(kv, bytes: number): Promise<void> {
  for (let i = 0; i < bytes / (10 * KIB); i++) await kv.put(`k${i}`, "v".repeat(10 * KIB));
}

/** Runs `tell` on a closed store that has a log of `logBytes`, and no snapshot. Its replay takes virtual seconds. */
const afterLongLog = (logBytes: number, tell) =>
  simulate({ seed: SEED }, async (runtime) => {
    const timing = { latencyMs: 1 };
    const disk = new SimDisk(runtime, { latency: () => timing.latencyMs });
    const slow = { ...runtime, [Internal.applySlice]: { work: 1, pauseMs: 10 } };
    const open = (options) => openStore({ dataDir: "/data", disk: disk.mount(), runtime: slow, ...options });
    const filled = await open({ maxRaftState: -1, runtime });
    await fill(filled, logBytes);
    await filled.close();
    await tell({ clock: runtime.clock, disk, open, timing });
  });

/** From its next start on, the machine's node takes 50 ms for each entry. */
function slowDownApplying(machine): void {
  const run = machine.run.bind(machine);
  machine.run = (process) => run(Object.assign(process, { [Internal.applySlice]: { work: 1, pauseMs: 50 } }));
}

/** Returns a function that tells the size of the first write of the last snapshot. Without a throttle it is larger. */
function watchFirstWrite(): () => number {
  const saves = vi.spyOn(Compaction.prototype, "snapshot");
  onTestFinished(() => saves.mockRestore());
  return () => saves.mock.contexts.at(-1)?.writtenBytes ?? 0;
}

async function firstWriteOf(clock, open, maxRaftState: number): Promise<number> {
  const written = watchFirstWrite();
  await using _kv = await open({ maxRaftState });
  while (written() === 0) await clock.sleep(0.5);
  return written();
}

test("a node of a cluster takes it too", () =>
  withNodes(async (net) => {
    const startAll = (maxRaftState) => Promise.all(net.ids.map((id) => net.start(id, { maxRaftState })));
    await startAll(-1);
    await fill(net.connect().clerk, 5 * MIB);
    await net.runtime.clock.sleep(1000);
    for (const id of net.ids) net.crash(id);
    await startAll(1 << 30);
    await net.runtime.clock.sleep(10_000);
    const covered = net.running.map((node) => node.groupOf("kv").raft.status().lastIncludedIndex);
    expect(Math.min(...covered)).toBeGreaterThan(500);
  }));

test("a lone node that gains a member during the replay takes it, and the later ones", () =>
  withNodes(
    async (net) => {
      const { clock } = net.runtime;
      const covered = () => net.node(1).groupOf("kv").raft.status().lastIncludedIndex;
      await net.start(1, { maxRaftState: -1 });
      await fill(net.connect().clerk, 5 * MIB);
      net.crash(1);
      slowDownApplying(net.machine(1));
      await net.start(1, { maxRaftState: MIB });
      await net.join(2);
      const { clerk, members } = net.connect();
      const added = members.add(net.addressOf(2), { timeoutMs: 120_000 });
      await net.until(() => net.node(1).groupOf("kv").raft.members().latest.members.length === 2);
      expect(net.node(1).groupOf("kv").raft.status().appliedIndex).toBeLessThan(500);
      await added;
      await clock.sleep(60_000);
      expect(covered()).toBeGreaterThan(500);
      await fill(clerk, 6 * MIB);
      await clock.sleep(10_000);
      expect(covered()).toBeGreaterThan(1000);
    },
    { nodes: 1, spares: 1 },
  ));

test("it has no throttle", () =>
  afterLongLog(5 * MIB, async ({ clock, open }) => {
    expect(await firstWriteOf(clock, open, 1 << 30)).toBeGreaterThan(MIB / 2);
  }));

test("neither has one that maxRaftState made due during a shorter replay", () =>
  afterLongLog(400 * KIB, async ({ clock, open }) => {
    expect(await firstWriteOf(clock, open, 64 * KIB)).toBeGreaterThan(400 * KIB);
  }));

test("it takes the place of the one that maxRaftState asks for, and frees the old log's files", () =>
  afterLongLog(5 * MIB, async ({ clock, disk, open }) => {
    const snapshots = vi.spyOn(KvStore.prototype, "snapshot");
    onTestFinished(() => snapshots.mockRestore());
    const segments = () => disk.names("/data/node-1/kv").filter((name) => /wal|log/.test(name));
    const old = segments();
    await using kv = await open({ maxRaftState: MIB });
    await kv.get("k0");
    await clock.sleep(3000);
    expect([old.length > 0, segments().filter((name) => old.includes(name))]).toEqual([true, []]);
    expect(snapshots).toHaveBeenCalledTimes(1);
  }));

test("a closing store stops waiting for it once the disk has stalled for 30 s", () =>
  afterLongLog(5 * MIB, async ({ clock, open, timing }) => {
    const written = watchFirstWrite();
    const kv = await open({});
    while (written() === 0) await clock.sleep(0.5);
    timing.latencyMs = 100_000;
    const stalledAt = clock.now();
    await expect(kv.close()).rejects.toThrow("check the disk");
    expect(Math.floor((clock.now() - stalledAt) / 15_000)).toBe(2);
  }));
