// A clean stop records where the log ends, and both builds honour the record of the other.
import { readFileSync, truncateSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { current, latest, type Build } from "./build.js";
import { LIMIT, MixedCluster } from "./cluster.js";

/** Lets one node of that build write a key, stops it cleanly, and returns the values of the given keys. */
async function runOnce(cluster: MixedCluster, build: Build, key: string, wanted: string[] = []): Promise<string[]> {
  await cluster.startWith(build);
  const { clerk } = cluster.clientOf(build);
  await clerk.put(key, `value of ${key}`, LIMIT);
  const values = await Promise.all(wanted.map((each) => clerk.get(each, LIMIT)));
  await cluster.closeClients();
  await cluster.terminate(1);
  return values;
}

function cutAt(cluster: MixedCluster, text: string): void {
  const log = join(cluster.dataOf(1), "kv", "wal-0000000000000001.log");
  truncateSync(log, readFileSync(log).indexOf(text));
}

const LONG_KEY = "long".repeat(1000);

test("the latest release and this build take turns on a store, and refuse it once its log was cut", async () => {
  const cluster = await MixedCluster.create({}, 1);
  await runOnce(cluster, latest, "first");
  await runOnce(cluster, current, "second");
  expect(await runOnce(cluster, latest, "third", ["second"])).toEqual(["value of second"]);

  await runOnce(cluster, current, LONG_KEY);
  await runOnce(cluster, current, "lost");
  cutAt(cluster, LONG_KEY);
  expect((await current.run("inspect", cluster.dataOf(1))).stdout).toMatch(/NOT USABLE.*at the last clean stop/);
  await expect(runOnce(cluster, latest, "fourth")).rejects.toThrow(/CORRUPT_LOG.*at the last clean stop/);
});
