// Backups restore in both directions. test/stored/ has those of earlier releases.

import { readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { scratch } from "../harness/process/nodes.js";
import { writeSample } from "../stored/sample.js";
import { readContents } from "../stored/view.js";
import { current, latest, type Build } from "./build.js";
import { LIMIT, MixedCluster } from "./cluster.js";
import { moveFolder, ShardedStore } from "./sharded-store.js";

/** Runs that build's `kvraft backup`, checks the format of the file, and returns its path. */
async function backUp(build: Build, cluster: MixedCluster, format: number): Promise<string> {
  const file = join(scratch(), "kv.backup");
  const flags = ["--config", cluster.configOf(1), "--timeout", String(LIMIT.timeoutMs)];
  expect(await build.run("backup", file, ...flags)).toMatchObject({ exit: 0 });
  // The format follows the magic number.
  expect(readFileSync(file).readUInt32BE(8)).toBe(format);
  return file;
}

test("backups of a plain store restore in both builds, before and after its upgrade", async () => {
  const source = await MixedCluster.create({ engine: "paxos" }, 1);
  await source.startWith(latest);
  const { clerk } = source.clientOf(latest);
  await writeSample(clerk, "sample/", latest.library);
  const contents = await readContents(clerk);

  async function expectRestored(build: Build, file: string): Promise<void> {
    const target = await MixedCluster.create({ engine: "raft" }, 1);
    expect(await build.run("restore", file, "--config", target.configOf(1))).toMatchObject({ exit: 0 });
    await target.startWith(build);
    expect(await readContents(target.clientOf(build).clerk)).toEqual(contents);
    await target.crash();
  }
  await expectRestored(current, await backUp(latest, source, 1));
  await expectRestored(latest, await backUp(current, source, 1));

  await source.restartWith(1, current);
  const file = await backUp(latest, source, 1);
  for (const build of [latest, current]) await expectRestored(build, file);
});

test("backups of a sharded store restore in both builds, before and after the upgrade of a group", async () => {
  const source = await ShardedStore.create("raft");
  const old = await source.init(latest);
  for (const group of ["east", "west"]) {
    // These two folders are in different shards.
    await writeSample(old.clerk, `${group}/`, latest.library);
    await moveFolder(old, `${group}/`, group);
  }
  expect(await old.shards.where("east/", LIMIT)).toMatchObject({ owner: { name: "east" } });
  const contents = await readContents(old.clerk);

  async function expectRestored(build: Build, file: string): Promise<void> {
    const target = await ShardedStore.create("raft");
    expect(await target.restore(build, file)).toMatchObject({ exit: 0 });
    await target.startWith(build);
    const client = target.east.clientOf(build);
    await moveFolder(client, "west/", "east");
    expect(await readContents(client.clerk)).toEqual(contents);
    await target.crash();
  }
  await expectRestored(current, await backUp(latest, source.east, 2));
  await expectRestored(latest, await backUp(current, source.east, 2));

  await source.west.restartWith(1, current);
  const file = await backUp(current, source.east, 2);
  for (const build of [latest, current]) await expectRestored(build, file);
});
