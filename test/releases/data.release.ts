import { describe, expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import { ENGINE_NAMES, type EngineName } from "../../server/config/settings.js";
import type { KvClient } from "../../server/index.js";
import { RELEASES } from "../../tools/launcher/index.js";
import { byDepth } from "../harness/runner/depth.js";
import { until } from "../harness/waiting.js";
import { Build, current, latest } from "./build.js";
import {
  awaitClusterVersion,
  codeOf,
  FEW_NODES,
  LIMIT,
  makeLeader,
  MixedCluster,
  SECRET,
  statuses,
  takeSnapshots,
  WAIT_MS,
} from "./cluster.js";
import { expectSample, readSample, useSample, writeSample, type Sample } from "./sample.js";

/** The directories of groups are laid out alike on both engines, so a shallow run has the second group on only one. */
const GROUPS = { raft: byDepth(["kv"], ["kv", "second"]), paxos: ["kv", "second"] };

/** The samples of one group, and the results of reading them. */
interface Stored {
  readonly group: string;
  readonly samples: readonly Sample[];
  readonly views: readonly Record<string, unknown>[];
}

async function record(clerk: Clerk, group: string, samples: readonly Sample[]): Promise<Stored> {
  return { group, samples, views: await Promise.all(samples.map((sample) => readSample(clerk, sample))) };
}

/** Writes one sample into snapshots and one into the log after them. The last node keeps its whole log. */
async function fillGroup(cluster: MixedCluster, build: Build, group: string): Promise<Stored> {
  const client = cluster.clientOf(build, { group });
  const { clerk } = client;
  const inSnapshot = await writeSample(clerk, "snapshot/", build);
  await takeSnapshots(client, cluster.ids.slice(0, -1));
  // The rest of the log gets another term, and changes keys that the snapshots hold.
  await makeLeader(client, cluster.others((await statuses(client))[0]!.groups[group]!.leader!)[0]!);
  await clerk.delete("snapshot/many/0", LIMIT);
  await clerk.append("snapshot/many/1", "+", LIMIT);
  return record(clerk, group, [inSnapshot, await writeSample(clerk, "log/", build)]);
}

/** Returns the secrets of a restricted user and a removed one, or undefined if the release has no users. */
async function addUsers({ users }: KvClient) {
  if (users === undefined) return undefined;
  const restricted = (await users.set("restricted", { read: ["log/"], write: ["own/"] }, LIMIT))!;
  const removed = (await users.set("removed", { read: [""] }, LIMIT))!;
  await users.remove("removed", LIMIT);
  return { restricted, removed, list: await users.list(LIMIT) };
}

/** Lets a release write its data, and kills it while a write is in flight. `damage` runs after the data is recorded. */
async function writeAndCrash(build: Build, engine: EngineName, damage?: (clerk: Clerk) => Promise<unknown>) {
  const cluster = await MixedCluster.create({ engine, groups: GROUPS[engine], secret: SECRET }, FEW_NODES);
  await cluster.startWith(build);
  const groups = await Promise.all(GROUPS[engine].map((group) => fillGroup(cluster, build, group)));
  const client = cluster.clientOf(build);
  const users = await addUsers(client);
  await damage?.(client.clerk);
  let acknowledged = "";
  const appending = codeOf(
    (async () => {
      for (let i = 0; ; i++) {
        await client.clerk.append("stream", `${i},`, LIMIT);
        acknowledged += `${i},`;
      }
    })(),
  );
  await until(WAIT_MS, "appends are acknowledged", () => acknowledged.includes("20,"));
  if (users !== undefined) await client.clerk.put("expiring", "", { ...LIMIT, ttlMs: 2000 });
  await cluster.crash();
  await appending;
  return { cluster, groups, users, acknowledged };
}

/** Only a leader answers reads, so each node leads in turn. */
async function expectOnEveryNode(cluster: MixedCluster, groups: readonly Stored[]): Promise<void> {
  const expectGroup = async ({ group, samples, views }: Stored): Promise<void> => {
    const client = cluster.clientOf(current, { group });
    for (const id of cluster.ids) {
      expect(await client.transferLeadership(id)).toBe(id);
      for (const [i, sample] of samples.entries()) await expectSample(client.clerk, sample, views[i]!);
    }
  };
  await Promise.all(groups.map(expectGroup));
}

async function checkData(written: Awaited<ReturnType<typeof writeAndCrash>>): Promise<void> {
  const { cluster, groups, users, acknowledged } = written;
  await cluster.startWith(current);
  const admin = cluster.clientOf(current);
  await awaitClusterVersion(admin);
  await expectOnEveryNode(cluster, groups);
  // The append that was in flight may have been committed too.
  expect(await admin.clerk.get("stream", LIMIT)).toMatch(new RegExp(`^${acknowledged}(\\d+,)?$`));
  await until(WAIT_MS, "an old key expires", async () => (await admin.clerk.entry("expiring", LIMIT)) === null);

  const useGroup = async ({ group, samples }: Stored): Promise<Stored> => {
    const client = cluster.clientOf(current, { group });
    for (const sample of samples) await useSample(client.clerk, sample);
    // The first node keeps the release's snapshot, followed by log entries of both builds.
    await takeSnapshots(client, cluster.ids.slice(1));
    return record(client.clerk, group, [...samples, await writeSample(client.clerk, "upgraded/", current)]);
  };
  const used = await Promise.all(groups.map(useGroup));
  await cluster.crash();
  await cluster.startWith(current);
  await expectOnEveryNode(cluster, used);

  if (users === undefined) return;
  expect(await cluster.clientOf(current).users.list(LIMIT)).toMatchObject([...users.list]);
  const { clerk } = cluster.clientOf(current, { secret: users.restricted });
  expect(await clerk.get("log/recreated", LIMIT)).toBe("second");
  await clerk.put("own/key", "", LIMIT);
  expect(await codeOf(clerk.get("stream", LIMIT))).toBe("NOT_PERMITTED");
  const removed = cluster.clientOf(current, { secret: users.removed });
  expect(await codeOf(removed.clerk.get("stream", LIMIT))).toBe("REFUSED");
}

for (const release of RELEASES) {
  test.each(ENGINE_NAMES)(
    `the data of ${release.name} survives, and every feature works on it (%s)`,
    async (engine) => {
      const written = await writeAndCrash(Build.of(release), engine);
      // This is how an operator tells apart the two releases whose version is 0.1.0.
      const { stdout } = await current.run("inspect", written.cluster.dataOf(1));
      const firstOfFormat = RELEASES.find(({ dataFormat }) => dataFormat === release.dataFormat)!;
      expect(stdout).toContain(`data format ${release.dataFormat}, written by release ${firstOfFormat.name}`);
      await checkData(written);
    },
  );
}

describe("the check fails", () => {
  test("if a key is lost", async () => {
    const written = await writeAndCrash(latest, "raft", (clerk) => clerk.delete("snapshot/large", LIMIT));
    await expect(checkData(written)).rejects.toThrow("snapshot/large has changed");
  });

  test("if a lock is lost", async () => {
    const written = await writeAndCrash(latest, "raft", (clerk) => clerk.deleteRange("locks/", LIMIT));
    await expect(checkData(written)).rejects.toThrow("the old lock is still held");
  });
});
