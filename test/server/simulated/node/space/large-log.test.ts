// @module-tag slow

// Nodes whose log and state are far larger than the bounds on memory, which are small here.

import { expect, test } from "vitest";

import { isPaged, type ServerLog } from "../../../../../consensus/index.js";
import type { Clerk } from "../../../../../kvraft/index.js";
import { ENGINE_NAMES } from "../../../../../server/config/settings.js";
import { CLUSTER_VERSION } from "../../../../../service/versions.js";
import { type StoredSnapshot, type StoredState, withWrite } from "../../../../../storage/index.js";
import type { NodeCluster, NodeSettings } from "../../../../../tools/sweep/nodes/index.js";
import { corruptItem } from "../../../../harness/corrupt-item.js";
import { describeVariants } from "../../../../harness/runner/variants.js";
import { kvOf, withNodes } from "../../../../harness/sim/node-story.js";
import { track } from "../../../../harness/waiting.js";

const MEMORY = 10_000;
const KEYS = 50;
const VALUE_BYTES = 4000;
const STATE_BYTES = KEYS * VALUE_BYTES;

/** Observes the key/value group of one boot, and can slow its snapshots down. */
class Probe {
  loaded!: StoredState;
  log!: ServerLog;
  readonly installed: { snapshot: StoredSnapshot; wasInMemory: boolean }[] = [];
  largestLog = 0;
  takes = 0;
  /** The time that a snapshot takes for each 4 KB. */
  blockMs = 0;

  settings(net: NodeCluster): NodeSettings {
    const slowly = (chunks) => this.#slowly(net, chunks);
    const storage = (inner) => {
      this.loaded = inner.load();
      const watched = withWrite(inner, (write, done) => {
        const { snapshot, isInstalled } = write;
        if (snapshot && isInstalled) this.installed.push({ snapshot, wasInMemory: snapshot.data.isInMemory });
        inner.write(write, done);
        this.largestLog = Math.max(this.largestLog, inner.stateSize());
      });
      return { ...watched, take: (index, chunks) => inner.take(index, slowly(chunks)) };
    };
    const observer = { begins: ({ log }) => (this.log = log), stepped() {}, released() {} };
    const engine = (make) => (options) => make({ ...options, observer });
    const state = (inner) => Object.assign(inner, { chunkBytes: 1 });
    return { watch: (group) => (group === "kv" ? { storage, engine, state } : undefined) };
  }

  async *#slowly(net: NodeCluster, chunks: AsyncIterable<Uint8Array>) {
    this.takes++;
    for await (const chunk of chunks) {
      yield chunk;
      for (let at = 0; at < chunk.length; at += 4096) await net.runtime.clock.sleep(this.blockMs);
    }
  }

  get residentBytes(): number {
    let bytes = 0;
    for (let i = this.log.lastIncludedIndex + 1; i <= this.log.lastIndex; i++) {
      if (this.log.typeAt(i) !== undefined && !isPaged(this.log.entryAt(i))) bytes += this.log.sizeAt(i);
    }
    return bytes;
  }
}

async function start(net: NodeCluster, id: number, settings: NodeSettings = {}): Promise<Probe> {
  const probe = new Probe();
  await (id > 3 ? net.join(id, probe.settings(net)) : net.start(id, { ...probe.settings(net), ...settings }));
  return probe;
}

/** Starts three nodes, of which the first leads. */
async function begin(net: NodeCluster) {
  const probes = await Promise.all(net.ids.map((id) => start(net, id)));
  const client = net.connect();
  await client.clerk.put("first", "");
  await client.transferLeadership(1);
  return { client, clerk: client.clerk, probes };
}

async function writeAll(clerk: Clerk, letter: string, keys = KEYS): Promise<void> {
  for (let i = 0; i < keys; i++) await clerk.put(`key${i}`, letter.repeat(VALUE_BYTES));
}

async function snapshot(net: NodeCluster, ...ids: number[]): Promise<void> {
  for (const id of ids) await net.node(id).snapshot("kv");
  await net.until(() => ids.every((id) => !kvOf(net, id).disk!.isSavingSnapshot));
}

/** Makes a node the leader once it has caught up, and returns the letters of its values. */
async function lettersOn(net: NodeCluster, id: number): Promise<string> {
  const client = net.connect();
  await net.until(() => kvOf(net, id).isCaughtUp && kvOf(net, id).appliedIndex >= kvOf(net, 1).appliedIndex);
  await client.transferLeadership(id);
  const { entries } = await client.clerk.list("key");
  expect(entries).toHaveLength(KEYS);
  expect(net.failures).toEqual([]);
  return [...new Set(entries.map(({ value }) => value).join(""))].join("");
}

describeVariants(ENGINE_NAMES)("%s", (engine) => {
  const story =
    (tell: (net: NodeCluster) => Promise<void>, settings: NodeSettings = {}) =>
    () =>
      withNodes(tell, { spares: 1, settings: { engine, logMemoryBytes: MEMORY, maxHistoryBytes: 0, ...settings } });

  test.each([
    ["the leader's", 1],
    ["a follower's", 2],
  ])("a steady writer does not outrun %s slow snapshots", (_, id) =>
    story(
      async (net) => {
        const { clerk, probes } = await begin(net);
        net.crash(3);
        probes[id - 1].blockMs = 100;
        for (const letter of "abcd") await writeAll(clerk, letter);
        expect(probes[id - 1].takes).toBeGreaterThan(1);
        expect(probes[id - 1].largestLog).toBeLessThan(2.5 * STATE_BYTES);
      },
      { maxRaftState: 20_000 },
    )(),
  );

  test(
    "while writers wait for a snapshot, a lease is kept alive and a key expires",
    story(
      async (net) => {
        const { client, clerk, probes } = await begin(net);
        const lease = await clerk.lease({ ttlMs: 2000 });
        await clerk.put("brief", "", { ttlMs: 5000 });
        probes[0].blockMs = 15_000;
        const writing = track(writeAll(client.makeClerk(), "a"));
        await net.runtime.clock.sleep(10_000);
        expect(probes[0].largestLog).toBeLessThan(40_000);
        expect([lease.signal.aborted, await clerk.entry("brief")]).toEqual([false, null]);
        probes[0].blockMs = 0;
        await net.until(() => kvOf(net, 1).store!.keys === KEYS + 1);
        expect(writing.error).toBeUndefined();
      },
      { maxRaftState: 20_000 },
    ),
  );

  test(
    "a follower that was away catches up from the leader's disk, even across a snapshot",
    story(async (net) => {
      const { clerk, probes } = await begin(net);
      await writeAll(clerk, "a");
      net.crash(3);
      await writeAll(clerk, "b", KEYS / 2);
      await snapshot(net, 1, 2);
      await writeAll(clerk, "b");
      const back = await start(net, 3);
      expect(await lettersOn(net, 3)).toBe("b");
      expect(back.installed).toEqual([]);
      for (const { residentBytes } of [probes[0], probes[1], back]) expect(residentBytes).toBeLessThan(2 * MEMORY);
    }),
  );

  test(
    "the entries that are kept for a follower that is away fit the heap",
    story(
      async (net) => {
        // With this heap, a snapshot is due after 16 entries.
        for (const id of net.ids) net.machine(id).heapBytes = 256 << 10;
        const { clerk, probes } = await begin(net);
        // Entries are kept only for a snapshot of several messages.
        await clerk.put("large", new Uint8Array(100_000));
        await snapshot(net, 1);
        net.crash(3);
        await net.runtime.clock.sleep(2000);
        for (let i = 0; i < 80; i++) await clerk.put("k", "");
        await snapshot(net, 1);
        const { log } = probes[0];
        expect(log.lastIndex - log.lastIncludedIndex).toBeLessThan(60);
      },
      { maxStateBytes: 200_000 },
    ),
  );

  test(
    "a restart holds neither the snapshot nor the log in memory",
    story(async (net) => {
      const { clerk } = await begin(net);
      await writeAll(clerk, "a");
      await snapshot(net, 2);
      await writeAll(clerk, "b", KEYS - 1);
      net.crash(2, true);
      const { loaded } = await start(net, 2);
      const payloads = loaded.entries.map((row) => row?.at(-1)).filter((data) => data instanceof Uint8Array);
      expect(Buffer.concat(payloads).length).toBeLessThan(2 * MEMORY);
      expect(loaded.snapshot!.data.isInMemory).toBe(false);
      expect(await lettersOn(net, 2)).toMatch(/^(ab|ba)$/);
    }),
  );

  test(
    "a new node writes the snapshot to its disk as it arrives, and begins again if that was full",
    story(async (net) => {
      const { client, clerk } = await begin(net);
      await writeAll(clerk, "a");
      await snapshot(net, ...net.ids);
      // After a restart, no node has entries from before its snapshot.
      for (const id of net.ids) net.crash(id);
      await net.startAll();
      const joiner = await start(net, 4);
      const { disk } = net.machine(4);
      const names = () => disk.names("/data/node-4/kv").filter((name) => name.startsWith("snapshot"));
      for (const id of net.ids) net.cluster.link(id - 1, 3).mostBytesPerMs = 1000;
      const adding = client.members.add(net.addressOf(4));
      await net.until(() => names().length > 0);
      disk.faults.capacityBytes = 0;
      await net.runtime.clock.sleep(5000);
      expect([joiner.installed, names()]).toEqual([[], []]);
      disk.faults.capacityBytes = Infinity;
      await adding;
      expect(await lettersOn(net, 4)).toBe("a");
      expect(joiner.installed).toMatchObject([{ wasInMemory: false }]);
      expect(names()).toEqual([expect.stringMatching(/data$/)]);
    }),
  );

  test(
    "an entry that is damaged on the leader's disk never reaches a follower",
    story(async (net) => {
      const { clerk } = await begin(net);
      net.crash(3);
      await writeAll(clerk, "a");
      const { disk } = net.machine(1);
      const path = `/data/node-1/kv/${disk.names("/data/node-1/kv").find((name) => name.startsWith("wal"))}`;
      disk.flipBit(path, Buffer.from(disk.peek(path)).indexOf("aaaa"), 1);
      await start(net, 3);
      expect(await lettersOn(net, 3)).toBe("a");
      expect(kvOf(net, 1).disk).toMatchObject({ damagedFilesFound: 1 });
    }),
  );

  test(
    "a rebuild streams the copy through a file",
    story(async (net) => {
      const { client, clerk } = await begin(net);
      await writeAll(clerk, "a");
      await snapshot(net, 2);
      await net.until(() => net.running.every((node) => node.status().clusterVersion === CLUSTER_VERSION));
      corruptItem(net.node(2).groupOf("kv").kv!.store, "key7", { value: "wrong" });
      const { disk } = net.machine(2);
      const hasTemporary = () => disk.names("/data/node-2/kv").some((name) => /^snapshot.*tmp$/.test(name));
      const verified = client.verify();
      await net.until(() => kvOf(net, 2).isRebuilding && hasTemporary());
      await verified;
      expect(await lettersOn(net, 2)).toBe("a");
      await net.until(() => !hasTemporary());
    }),
  );
});

test.each(["directly", "through another node"])("a snapshot that is asked for %s may take its whole timeout", (way) =>
  withNodes(async (net) => {
    const { probes } = await begin(net);
    const client = net.connect();
    await client.ready();
    if (way !== "directly") for (const link of net.cluster.clientLinks(1, 1)) link.cut();
    await net.runtime.clock.sleep(6000);
    probes[1].blockMs = 30_000;
    const taking = client.snapshot(2, { timeoutMs: 600_000 });
    await net.runtime.clock.sleep(25_000);
    // Other commands do not wait for it.
    await client.transferLeadership(2);
    await client.transferLeadership(3);
    probes[1].blockMs = 0;
    expect((await taking).groups["kv"]!.snapshotIndex).toBeGreaterThan(0);
  }),
);
