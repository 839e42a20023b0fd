// @module-tag slow

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { connect, startNode, type KvNode } from "../../../server/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { freePorts, scratch } from "../../harness/process/nodes.js";
import { folderIn, SHARDS } from "../../harness/sim/sharded-nodes.js";

test("a shard group's damaged only copy is salvaged: with the whole store, or into the running one", async () => {
  const folder = scratch();
  const at = (...names: string[]): string => join(folder, ...names);
  const [a, b, c, d] = (await freePorts(4)).map((port) => `127.0.0.1:${port}`) as [string, string, string, string];
  const running: KvNode[] = [];
  const stopAll = () => Promise.all(running.splice(0).map((node) => node.close({ timeoutMs: 0 })));
  onTestFinished(async () => void (await stopAll()));
  // Without snapshots, the damage is in the only copy of its record.
  const start = async (address: string, dataDir: string) =>
    running.push(await startNode({ myid: 1, nodes: `1=${address}`, dataDir, maxRaftState: -1 }));
  const [west, east] = [0, 3].map((shard) => `${folderIn(shard)}/`) as [string, string];
  const keys = [`${west}before`, `${west}damaged`, `${west}after`, `${east}after`];
  const valuesAt = async (address: string) => {
    await using client = connect(address);
    return await Promise.all(keys.map((key) => client.clerk.get(key)));
  };

  await Promise.all([start(a, at("east")), start(b, at("west"))]);
  {
    await using client = connect(a);
    await client.shards.init({ count: SHARDS });
    await client.shards.join("east", a);
    await client.shards.join("west", b);
    for (const key of keys) await client.clerk.put(key, "saved");
  }
  await stopAll();
  const log = at("west", "node-1", "kv", "wal-0000000000000001.log");
  const bytes = readFileSync(log);
  bytes[bytes.indexOf("damaged")] ^= 1;
  writeFileSync(log, bytes);
  const salvaged = ["saved", "", "", "saved"];

  const whole = await kvraft([
    "backup",
    at("whole"),
    "--from-dir",
    at("east"),
    "--shard-dirs",
    at("west"),
    "--salvage",
  ]);
  expect([whole.code, whole.err]).toEqual([0, expect.stringContaining(`${log} is damaged`)]);
  await kvraft(["restore", at("whole"), "--data-dir", at("new"), "--nodes", `1=${c}`, "--shard-groups", `west=1=${d}`]);
  await Promise.all([start(c, at("new", "east")), start(d, at("new", "west"))]);
  expect(await valuesAt(c)).toEqual(salvaged);
  await stopAll();

  const abandon = (...more: string[]) => kvraft(["shards", "leave", "west", "--abandon", "--nodes", a, ...more]);
  expect((await abandon("--timeout", "200ms")).err).toContain("the group with the shard map cannot be abandoned");
  await start(a, at("east"));
  await kvraft(["backup", at("part"), "--from-dir", at("west"), "--salvage"]);
  const { code, out, err } = await abandon("--from", at("part"));
  expect([code, err]).toEqual([0, expect.stringContaining("must be switched off")]);
  expect(out).toMatch(/shards 0-1 +east +1 from the backup[^]*lacks all writes after entry/);
  expect(await valuesAt(a)).toEqual(salvaged);

  expect((await abandon("--from", at("part"), "--without-backup")).err).toContain("excludes from");
  expect((await kvraft(["shards", "leave", "west", "--without-backup", "--nodes", a])).err).toContain(
    "needs --abandon",
  );
  for (const flags of [["--from", at("part")], ["--from", at("deleted")], ["--without-backup"]]) {
    expect(await abandon(...flags)).toMatchObject({ code: 0, out: expect.stringContaining("has already left") });
  }
});
