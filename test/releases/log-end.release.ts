// A clean stop records where the log ends. Releases before 0.12.0 must ignore that record, and it must not refuse what
// they have written since. Later ones must honour it.
import { readdirSync, readFileSync, truncateSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { RELEASES } from "../../tools/launcher/index.js";
import { Build, current, RELEASE_0_3, RELEASE_0_11 } from "./build.js";
import { LIMIT, MixedCluster } from "./cluster.js";

/** Lets one node of that build write a key, stops it cleanly, and returns the values of the given keys. */
async function runOnce(
  cluster: MixedCluster,
  { build, settings },
  key: string,
  wanted: string[] = [],
): Promise<string[]> {
  cluster.configure(1, settings);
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
const SINCE_FORMAT_2 = RELEASES.filter(({ dataFormat }) => dataFormat >= 2);

test.each(SINCE_FORMAT_2)("$name and this build take turns on a store, also after its log was cut", async (release) => {
  const old = { build: Build.of(release), settings: {} };
  const held = { build: current, settings: { maxClusterVersion: release.clusterVersion } };
  const cluster = await MixedCluster.create({}, 1);
  await runOnce(cluster, old, "first");
  await runOnce(cluster, held, "second");
  expect(await runOnce(cluster, old, "third", ["second"])).toEqual(["value of second"]);

  await runOnce(cluster, held, LONG_KEY);
  // If the cut takes a term along, the old release reuses that term. Releases before 0.3.0 leave no other trace.
  if (RELEASES.indexOf(release) >= RELEASES.indexOf(RELEASE_0_3)) await runOnce(cluster, held, "lost");
  cutAt(cluster, LONG_KEY);
  expect((await current.run("inspect", cluster.dataOf(1))).stdout).toMatch(/NOT USABLE.*at the last clean stop/);
  if (RELEASES.indexOf(release) > RELEASES.indexOf(RELEASE_0_11)) {
    await expect(runOnce(cluster, old, "fourth")).rejects.toThrow(/CORRUPT_LOG.*at the last clean stop/);
    return;
  }
  await runOnce(cluster, old, "fourth");

  const values = await runOnce(cluster, held, "fifth", ["first", "second", "third", "fourth", "lost"]);
  expect(values).toEqual(["value of first", "value of second", "value of third", "value of fourth", ""]);
  expect(readdirSync(cluster.dataOf(1)).filter((name) => name.startsWith("damaged-"))).toEqual([]);
});
