// @module-tag slow

// The findings that `kvraft status` and the dashboard share, and the latencies that they show.
import { expect, test } from "vitest";

import type { KvClient } from "../../../../server/index.js";
import { isWell } from "../../../../server/health/diagnosis.js";
import { checkReadiness } from "../../../../server/health/readiness.js";
import { Diagnoser, troubleLines } from "../../../../tools/cli/cluster/status-report.js";
import { folderAt, shardedStory, type ShardedNodes } from "../../../harness/sim/sharded-nodes.js";

async function diagnosisOf(nodes: ShardedNodes, client: KvClient) {
  const { clock } = nodes.machines.runtime;
  const diagnoser = new Diagnoser({ client, group: "kv", limits: { timeoutMs: 1000 } }, clock);
  const diagnosis = await diagnoser.diagnose(await checkReadiness(() => client.status(), clock));
  await diagnoser.close();
  return diagnosis;
}

const finding = (severity: string, text: RegExp, advice?: RegExp) => ({
  severity,
  text: expect.stringMatching(text),
  ...(advice && { advice: expect.stringMatching(advice) }),
});

test.each([
  [{ maxKeys: 20 }, /maxKeys/],
  [{ maxStateBytes: 23_000 }, /maxStateBytes/],
])("a store with %j is a warning when it is nearly full, and an error once it refuses writes", (limit, setting) =>
  shardedStory(async (nodes) => {
    await nodes.start([1], limit);
    const client = nodes.connect([1]);
    const put = (i: number) => client.clerk.put(`k${i}`, "v".repeat(1000));
    await put(0);
    expect(troubleLines(await diagnosisOf(nodes, client))).toEqual([]);
    for (let i = 1; i < 17; i++) await put(i);
    const nearly = await diagnosisOf(nodes, client);
    expect([isWell(nearly), nearly.findings]).toEqual([true, [finding("warning", /is 8\d % full/, setting)]]);
    await expect(Promise.all([17, 18, 19, 20].map(put))).rejects.toMatchObject({ code: "STORE_FULL" });
    const full = await diagnosisOf(nodes, client);
    expect([isWell(full), full.findings]).toEqual([false, [finding("error", /the store is full/, setting)]]);
  })(),
);

test(
  "a lost majority comes before its effects",
  shardedStory(async (nodes) => {
    await nodes.start([1, 2, 3]);
    const client = nodes.connect([1, 2, 3]);
    await client.clerk.put("k", "v");
    await nodes.sleep(3000);
    nodes.machines.crash(3);
    await nodes.sleep(3000);
    expect((await diagnosisOf(nodes, client)).findings).toMatchObject([finding("error", /^node 3: /, /^start it/)]);
    nodes.machines.crash(2);
    await nodes.sleep(3000);
    const [first] = (await diagnosisOf(nodes, client)).findings;
    expect(first).toEqual(finding("error", /no majority/, /^bring back node 2, 3/));
  }),
);

test(
  "the status at a shard map covers every shard group, and the moves between them",
  shardedStory(async (nodes) => {
    const client = await nodes.startStore({ maxKeys: 10 });
    const folder = await folderAt(client, "east");
    for (let i = 0; i < 10; i++) await client.clerk.put(`${folder}/${i}`, "");
    const { findings, shardGroups } = await diagnosisOf(nodes, client);
    expect(findings).toEqual([finding("error", /^shard group east: group kv: the store is full/, /maxKeys/)]);
    expect(shardGroups).toMatchObject([
      { name: "east", shards: 2, keys: 10, fullness: 1, verdict: "0 more voters may fail" },
      { name: "west", shards: 2, keys: 0, fullness: 0 },
    ]);
    await client.clerk.deleteRange(`${folder}/`);
    const { shard } = await client.shards.where(`${folder}/`);
    await client.shards.move(shard, "west", { wait: false });
    nodes.machines.crash(3);
    await nodes.sleep(20_000);
    expect((await diagnosisOf(nodes, client)).findings).toEqual([
      finding("error", /^shard group west: no node/, /leave west --abandon/),
      finding("warning", /^the move of shard \d from east to west is blocked/, /kvraft shards/),
    ]);
  }),
);

test(
  "the status at a shard map says if the map has lost the shard group in its own cluster",
  shardedStory(async (nodes) => {
    const first = await nodes.start([1]);
    const { shards } = nodes.connect([1]);
    await shards.init({ count: 1 });
    await shards.join("home", first);
    const moved = { ...nodes.machines.addressOf(1), port: 7100 };
    nodes.machines.crash(1);
    await nodes.start([1], { nodes: [moved] });
    await nodes.sleep(2000);
    const client = nodes.machines.connect({ nodes: [moved] });
    expect((await diagnosisOf(nodes, client)).findings).toEqual([
      finding("error", /^shard group home: no node/, /"kvraft shards join home \S+:7100"$/),
    ]);
    await client.shards.join("home", `${moved.host}:7100`);
    expect((await diagnosisOf(nodes, client)).findings).toEqual([]);
  }),
);

test(
  "a waiting watch or lock is no slow read",
  shardedStory(async (nodes) => {
    await nodes.start([1], { measure: true });
    const client = nodes.connect([1]);
    await client.clerk.lock("door");
    const waiting = [client.clerk.watch("flags/")[Symbol.asyncIterator]().next(), client.clerk.lock("door")];
    void Promise.allSettled(waiting);
    await nodes.sleep(10_000);
    await client.clerk.put("flags/a", "1");
    await waiting[0];
    const [sample] = await client.status();
    const { operations, latencies } = sample!.status!.groups["kv"]!.answered!.reads;
    expect(operations).toBeGreaterThan(0);
    // The buckets from the tenth on count the reads that took over 50 ms.
    expect(latencies.slice(9).filter((count) => count > 0)).toEqual([]);
  }),
);
