// @module-tag slow

// Files that are damaged while their node runs.

import { expect, onTestFinished, test, vi } from "vitest";

import { ENGINE_NAMES, VERIFY_INTERVAL_MS } from "../../../../../server/config/settings.js";
import { SnapshotBlob } from "../../../../../runtime/index.js";
import { openStore } from "../../../../../server/index.js";
import { EntryKind } from "../../../../../service/internal.js";
import { SimDisk, simulate } from "../../../../../sim/index.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { SEED } from "../../../../harness/runner/depth.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, listener, withNodes } from "../../../../harness/sim/node-story.js";
import { Pool } from "../../../../harness/sim/pool.js";

const VALUE = "balance=1000";
const directoryOf = (id: number) => `/data/node-${id}/kv`;

/** Turns the stored 1000 into 9000 in the file whose name begins with `kind`, and returns that name. */
async function damage(disk: SimDisk, id: number, kind: string): Promise<string> {
  const name = disk.names(directoryOf(id)).find((each) => each.startsWith(kind))!;
  const path = `${directoryOf(id)}/${name}`;
  disk.flipBit(path, Buffer.from(await disk.mount().read(path)).indexOf(VALUE) + VALUE.indexOf("1"), 3);
  return name;
}

async function takeSnapshot(net: NodeCluster, id: number): Promise<void> {
  await net.node(id).snapshot("kv");
  await net.until(() => !kvOf(net, id).disk!.isSavingSnapshot);
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  test("a new node gets the right value from an idle leader whose snapshot is damaged", () =>
    withNodes(
      async (net) => {
        const pool = new Pool(net);
        await pool.found(1);
        const client = pool.connect(1);
        await client.clerk.put("account", VALUE);
        await takeSnapshot(net, 1);
        // After a restart, the leader has no entries from before its snapshot.
        net.crash(1);
        await pool.found(1);
        const name = await damage(net.machine(1).disk, 1, "snapshot");
        await pool.join(2, 1);
        await client.members.add(net.addressOf(2), { timeoutMs: 20_000 });
        await client.transferLeadership(2);
        expect(await client.clerk.get("account")).toBe(VALUE);
        expect(kvOf(net, 1).disk).toMatchObject({ damagedFiles: 0, damagedFilesFound: 1 });
        expect(net.machine(1).disk.names(directoryOf(1))).toContain(`damaged-scrub-${name}`);
      },
      { nodes: 0, spares: 2, settings: { engine } },
    ));

  test("a snapshot that is damaged on its way is discarded, reported and sent again", () =>
    withNodes(
      async (net) => {
        const pool = new Pool(net);
        await pool.found(1);
        const client = pool.connect(1);
        await client.clerk.put("account", VALUE + " ".repeat(200_000));
        await takeSnapshot(net, 1);
        net.crash(1);
        await pool.found(1);
        // This damage comes after the sender has checked its file.
        const { read } = SnapshotBlob.prototype as {
          read: (this: SnapshotBlob, ...range: number[]) => Promise<Uint8Array>;
        };
        const spy = vi.spyOn(SnapshotBlob.prototype, "read").mockImplementation(async function (...range) {
          const bytes = Buffer.from(await read.apply(this, range));
          if (!bytes.includes(VALUE)) return bytes;
          spy.mockRestore();
          return bytes.fill("balance=9000", bytes.indexOf(VALUE), bytes.indexOf(VALUE) + VALUE.length);
        });
        onTestFinished(() => spy.mockRestore());
        await pool.join(2, 1);
        await client.members.add(net.addressOf(2), { timeoutMs: 20_000 });
        await client.transferLeadership(2);
        expect((await client.clerk.get("account")).trim()).toBe(VALUE);
        expect(await net.node(2).metrics()).toContain('kvraft_bad_snapshots{group="kv"} 1');
      },
      { nodes: 0, spares: 2, settings: { engine } },
    ));

  test("a follower of an idle group replaces its snapshot and its log, and starts from them", () =>
    withNodes(
      async (net) => {
        await net.startAll();
        const client = net.connect();
        await client.clerk.put("account", VALUE);
        await client.transferLeadership(1);
        await net.runtime.clock.sleep(1000);
        await takeSnapshot(net, 2);
        for (const kind of ["snapshot", "wal"]) await damage(net.machine(2).disk, 2, kind);
        net.machine(2).clock.change(1, VERIFY_INTERVAL_MS);
        await net.runtime.clock.sleep(8000);
        expect(kvOf(net, 2).disk).toMatchObject({ damagedFiles: 0, damagedFilesFound: 2 });
        net.crash(2, true);
        await net.start(2);
        await net.until(() => kvOf(net, 2).isCaughtUp);
        await client.transferLeadership(2);
        expect(await client.clerk.get("account")).toBe(VALUE);
      },
      { settings: { engine } },
    ));
});

test("a store in one process repairs its log, and says so once", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const disk = new SimDisk(runtime);
    const { errors, logger } = listener();
    const options = { dataDir: "/data", runtime, disk: disk.mount(), logger };
    const store = await openStore(options);
    await store.put("account", VALUE);
    await store.put("later", "");
    const name = await damage(disk, 1, "wal");
    await runtime.clock.sleep(VERIFY_INTERVAL_MS + 1000);
    await store.close();
    expect(errors).toEqual([expect.stringContaining(`${name} is damaged at byte`)]);
    expect(await (await openStore(options)).get("account")).toBe(VALUE);
  }));

test("a damaged founder is told to fetch its data from peers only if it may have any", () =>
  withNodes(
    async (net) => {
      const pool = new Pool(net);
      const errorAtStart = async () => {
        const { disk } = net.machine(1);
        const flip = () => disk.flipBit(`${directoryOf(1)}/wal-0000000000000001.log`, 0, 0);
        net.crash(1);
        flip();
        const error = await net.start(1, { nodes: pool.nodes(1) }).catch(String);
        net.crash(1);
        flip();
        await net.start(1, { nodes: pool.nodes(1) });
        return error;
      };
      await pool.found(1);
      expect(await errorAtStart()).toMatch(/No other node .* --from-dir \/data\/node-1 --salvage"$/);
      await pool.join(2, 1);
      await pool.connect(1).members.add(net.addressOf(2));
      expect(await errorAtStart()).toMatch(/If this is the only node, .*--salvage.* --replace-lost-data/);
    },
    { nodes: 0, spares: 2 },
  ));

test("a former leader of an idle group replaces a segment with many truncated entries", () =>
  withNodes(async (net) => {
    const pool = new Pool(net);
    await pool.found(1, 2, 3);
    const client = net.connect();
    await client.clerk.put("account", VALUE);
    await client.transferLeadership(1);
    for (const other of [2, 3]) pool.cut(1, other);
    for (let i = 0; i < 200; i++) net.node(1).groupOf("kv").raft.start([EntryKind.pass]);
    await net.leader("kv", [2, 3]);
    for (const other of [2, 3]) pool.heal(1, other);
    await net.until(() => kvOf(net, 1).lastIndex < 200);
    await damage(net.machine(1).disk, 1, "wal");
    net.machine(1).clock.change(1, VERIFY_INTERVAL_MS);
    await pool.sleep(10_000);
    expect(kvOf(net, 1).disk).toMatchObject({ damagedFiles: 0, damagedFilesFound: 1 });
  }));
