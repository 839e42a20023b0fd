// @module-tag slow
// A backup holds no value that was deleted, or had expired, before it began.

import { buffer } from "node:stream/consumers";

import { expect, test, vi } from "vitest";

import { backupFromDirectory, openStore, restore } from "../../../server/index.js";
import { SimDisk, simulate } from "../../../sim/index.js";
import { scratch } from "../../harness/process/nodes.js";
import { SEED } from "../../harness/runner/depth.js";
import { shardedStory } from "../../harness/sim/sharded-nodes.js";
import { withCluster } from "../simulated/slow-cluster.js";

/** Leaves values with "gone" in the history, and among the results that the Clerk's session remembers. */
async function writePast(kv, folder = "t") {
  for (const name of ["deleted", "replaced", "ranged/1"]) await kv.put(`${folder}/${name}`, `gone ${name}`);
  await kv.put(`${folder}/long`, "gone ".repeat(1000));
  await kv.put(`${folder}/replaced`, "live value");
  await kv.deleteRange(`${folder}/ranged/`);
  await kv.delete(`${folder}/long`);
  await kv.compare(
    [],
    [
      ["get", `${folder}/deleted`],
      ["delete", `${folder}/deleted`],
    ],
  );
}

async function bytesOf(backup): Promise<Buffer> {
  const chunks = [];
  for await (const chunk of backup) chunks.push(chunk);
  return Buffer.concat(chunks);
}

const wordsIn = (bytes: Buffer) => ["live", "gone"].filter((word) => bytes.includes(word));

test("a backup lacks deleted and replaced values", () =>
  simulate({ seed: SEED }, async (runtime) => {
    await using kv = await openStore({ runtime });
    await writePast(kv);
    expect(wordsIn(await bytesOf(kv.backup()))).toEqual(["live"]);
  }));

test("a backup in etcd's format keeps the history", async () => {
  await using kv = await openStore();
  await writePast(kv);
  expect(wordsIn(await buffer(kv.backup({ format: "etcd" })))).toEqual(["live", "gone"]);
});

test("a backup lacks the keys that expired while the store was closed", () =>
  simulate({ seed: SEED }, async (world) => {
    const runtime = { ...world, timeOfDay: () => 1e12 + world.clock.now() };
    const disk = new SimDisk(world);
    const first = await openStore({ runtime, dataDir: "/data", disk: disk.mount() });
    await first.put("session", "gone", { ttlMs: 60_000 });
    await first.put("cache", "live", { ttlMs: 600_000 });
    await first.close();
    await world.clock.sleep(120_000);

    await using kv = await openStore({ runtime, dataDir: "/data", disk: disk.mount() });
    expect(wordsIn(await bytesOf(kv.backup()))).toEqual(["live"]);
  }));

test("a backup waits for a mass expiry on slow disks, although that outlasts its timeout", () =>
  withCluster({}, async ({ client, clock, slowDown }) => {
    const put = (count: number, prefix: string, value: string, ttlOf: (i: number) => number) =>
      Promise.all(Array.from({ length: count }, (_, i) => client.clerk.put(prefix + i, value, { ttlMs: ttlOf(i) })));
    // These keys keep becoming due for ten minutes, and must not prolong the wait.
    await put(1200, "later/", "live", (i) => 15_000 + 500 * i);
    await put(10_000, "mass/", "gone", () => 10_000);
    slowDown(2000, 1, 2, 3);
    await clock.sleep(10_000);
    expect(wordsIn(await bytesOf(client.backup({ requestTimeoutMs: 1500, timeoutMs: 300_000 })))).toEqual(["live"]);
  }));

test("a leader that cannot write saves the keys that it cannot expire", () =>
  withCluster({}, async ({ cluster, client, clock }) => {
    await client.clerk.put("session", "gone", { ttlMs: 1000 });
    for (const id of cluster.ids) cluster.machine(id).timing.hungUntil = clock.now() + 30_000;
    await clock.sleep(2000);
    expect(wordsIn(await bytesOf(client.backup({ requestTimeoutMs: 1500 })))).toEqual(["gone"]);
  }));

test(
  "a backup of a sharded store lacks them too",
  shardedStory(async (nodes) => {
    await nodes.start([1]);
    const client = nodes.connect([1]);
    await client.shards.init({ count: 4 });
    await client.shards.join("home", nodes.addresses([1]));
    for (const folder of ["a", "b", "c"]) await writePast(client.clerk, folder);
    expect(wordsIn(await bytesOf(client.backup()))).toEqual(["live"]);
  }),
);

test("a backup of a stopped node lacks them too, unless it is a salvage", async () => {
  const dataDir = scratch();
  const kv = await openStore({ dataDir });
  await writePast(kv);
  await kv.put("session", "gone", { ttlMs: 60_000 });
  await kv.put("cache", "live", { ttlMs: 600_000 });
  await kv.close();
  expect(wordsIn(await buffer(backupFromDirectory(dataDir, { salvage: true })))).toEqual(["live", "gone"]);

  const later = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 120_000);
  const backup = await buffer(backupFromDirectory(dataDir)).finally(() => later.mockRestore());
  expect(wordsIn(backup)).toEqual(["live"]);

  const restored = scratch();
  await restore([backup], { dataDir: restored, above: 1000 });
  await using copy = await openStore({ dataDir: restored });
  const { entries } = await copy.list("", { withTtl: true });
  expect(entries.map(({ key, ttlMs }) => [key, ttlMs])).toEqual([
    ["cache", 600_000],
    ["t/replaced", undefined],
  ]);
});

test("a store that is open is refused, without the advice to share it", async () => {
  const dataDir = scratch();
  await using _ = await openStore({ dataDir, shared: true });
  await expect(buffer(backupFromDirectory(dataDir))).rejects.toThrow(/in use by process \d+; stop the node, or all/);
});
