import { readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import { ENGINE_NAMES } from "../../server/config/settings.js";
import { backupFromDirectory } from "../../server/index.js";
import { collect, contentsOf } from "../harness/backups.js";
import { scratch } from "../harness/process/nodes.js";
import { Build, current, FORMAT_2, isBehind, SINCE_0_2, type Outcome } from "./build.js";
import { awaitClusterVersion, codeOf, LIMIT, MixedCluster, SECRET } from "./cluster.js";
import { writeSample } from "./sample.js";
import { moveFolder, ShardedStore } from "./sharded-store.js";

test.each(ENGINE_NAMES)("nodes of 0.1.0 are backed up from a directory only (%s)", async (engine) => {
  const cluster = await MixedCluster.create({ engine, secret: SECRET });
  await cluster.startWith(Build.of(FORMAT_2));
  const client = cluster.clientOf(current);
  await client.clerk.put("k", "v", LIMIT);
  expect(await codeOf(collect(client.backup(LIMIT)))).toBe("BACKUP_UNSUPPORTED");
  expect(await codeOf(collect(backupFromDirectory(cluster.dataOf(1))))).toBe("DIRECTORY_LOCKED");
  await cluster.closeClients();
  await cluster.crash();
  const found = await Promise.all(cluster.ids.map((id) => contentsOf(backupFromDirectory(cluster.dataOf(id)))));
  expect(found.filter(({ k }) => k === "v").length).toBeGreaterThanOrEqual(2);
});

/** Runs that build's `kvraft backup`, checks the format of the file, and returns its path. */
async function backUp(build: Build, cluster: MixedCluster, format: number): Promise<string> {
  const file = join(scratch(), "kv.backup");
  const flags = ["--config", cluster.configOf(1), "--timeout", String(LIMIT.timeoutMs)];
  expect(await build.run("backup", file, ...flags)).toMatchObject({ exit: 0 });
  // The format follows the magic number.
  expect(readFileSync(file).readUInt32BE(8)).toBe(format);
  return file;
}

/** Returns all keys and values. A restore changes the versions, so they are left out. */
async function contentsIn(clerk: Clerk): Promise<unknown[]> {
  const contents: unknown[] = [];
  for await (const { key, value, created, modified } of clerk.scan("", LIMIT)) {
    contents.push([key, value, created, modified]);
  }
  return contents;
}

function expectTooNew({ exit, stderr }: Outcome): void {
  expect(exit).not.toBe(0);
  expect(stderr).toMatch(/cannot be read: .* needs cluster version \d+, and this server supports up to/);
}

test.each(SINCE_0_2)(
  "backups of a plain store restore in $name and the current build, until the cluster version rises",
  async (release) => {
    const released = Build.of(release);
    const source = await MixedCluster.create({ engine: "paxos" }, 1);
    await source.startWith(released);
    const { clerk } = source.clientOf(released);
    await writeSample(clerk, "sample/", released);
    const contents = await contentsIn(clerk);
    const restoreInto = (target: MixedCluster, build: Build, file: string): Promise<Outcome> =>
      build.run("restore", file, "--config", target.configOf(1));

    async function expectRestored(build: Build, file: string): Promise<void> {
      const target = await MixedCluster.create({ engine: "raft" }, 1);
      expect(await restoreInto(target, build, file)).toMatchObject({ exit: 0 });
      await target.startWith(build);
      expect(await contentsIn(target.clientOf(build).clerk)).toEqual(contents);
      await target.crash();
    }
    await expectRestored(current, await backUp(released, source, 1));
    await expectRestored(released, await backUp(current, source, 1));

    await source.restartWith(1, current);
    await awaitClusterVersion(source.clientOf(current));
    // The old command can still take a backup. It can restore that only if the cluster version has stayed.
    const file = await backUp(released, source, 1);
    const target = await MixedCluster.create({}, 1);
    if (isBehind(release)) {
      expectTooNew(await restoreInto(target, released, file));
    } else {
      await expectRestored(released, file);
    }
    expect(await restoreInto(target, current, file)).toMatchObject({ exit: 0 });
  },
);

test.each(SINCE_0_2)(
  "backups of a sharded store restore in $name and the current build, until the cluster version of one group rises",
  async (release) => {
    const released = Build.of(release);
    const source = await ShardedStore.create("raft");
    const old = await source.init(released);
    for (const group of ["east", "west"]) {
      // These two folders are in different shards.
      await writeSample(old.clerk, `${group}/`, released);
      await moveFolder(old, `${group}/`, group);
    }
    expect(await old.shards.where("east/", LIMIT)).toMatchObject({ owner: { name: "east" } });
    const contents = await contentsIn(old.clerk);

    async function expectRestored(build: Build, file: string): Promise<void> {
      const target = await ShardedStore.create("raft");
      expect(await target.restore(build, file)).toMatchObject({ exit: 0 });
      await target.startWith(build);
      const client = target.east.clientOf(build);
      await moveFolder(client, "west/", "east");
      expect(await contentsIn(client.clerk)).toEqual(contents);
      await target.crash();
    }
    await expectRestored(current, await backUp(released, source.east, 2));
    await expectRestored(released, await backUp(current, source.east, 2));

    await source.west.restartWith(1, current);
    await awaitClusterVersion(source.west.clientOf(current));
    const file = await backUp(current, source.east, 2);
    if (isBehind(release)) {
      expectTooNew(await (await ShardedStore.create("raft")).restore(released, file));
    } else {
      await expectRestored(released, file);
    }
    await expectRestored(current, file);
  },
);
