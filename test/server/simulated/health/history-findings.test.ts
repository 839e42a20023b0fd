// @module-tag slow

// What `kvraft status`, `kvraft usage` and the dashboard say about a long history.

import { expect, test } from "vitest";

import { findingsOf } from "../../../../server/health/findings.js";
import { healthOf } from "../../../../server/health/health.js";
import type { Sample } from "../../../../server/protocol/status.js";
import { socketlessEtcd } from "../../../harness/sim/etcd-ports.js";
import { withNodes } from "../../../harness/sim/node-story.js";

/** Returns the status of a node with the etcd port, after one key of 1 MiB was written so many times. */
async function statusAfter(writes: number, settings = {}): Promise<Sample[]> {
  let samples: Sample[] = [];
  await withNodes(
    async (cluster) => {
      await cluster.start(1, { ...socketlessEtcd(() => {}), ...settings });
      await cluster.runtime.clock.sleep(2000);
      const client = cluster.connect();
      for (let i = 0; i < writes; i++) await client.clerk.put("k", new Uint8Array(1 << 20));
      samples = await client.status();
    },
    { nodes: 1 },
  );
  return samples;
}

const aboutHistory = (samples: Sample[]) =>
  findingsOf(healthOf(samples)).filter(({ text }) => text.includes("history"));

test("a long history gets a warning, and a note once a client has compacted it", async () => {
  const samples = await statusAfter(18);
  const advice = expect.stringContaining("set historyRetention");
  const text = "group kv: the history takes 17.0 MiB of memory, and has never been compacted";
  expect(aboutHistory(samples)).toEqual([{ severity: "warning", text, advice }]);
  const port = samples[0]!.status!.etcd!;
  Object.assign(port, { compactRevision: 1 });
  expect(aboutHistory(samples)).toMatchObject([{ severity: "note", advice }]);
});

test.each([
  [2, {}],
  [18, { historyRetention: "1h" }],
  [18, { maxHistoryBytes: "32MiB" }],
])("there is no finding after %i writes with the settings %j", async (writes, settings) => {
  expect(aboutHistory(await statusAfter(writes, settings))).toEqual([]);
});
