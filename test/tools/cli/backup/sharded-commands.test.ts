// @module-tag slow

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { connect, startNode, type KvNode } from "../../../../server/index.js";
import { kvraft } from "../../../harness/process/command-line.js";
import { freePorts, scratch } from "../../../harness/process/nodes.js";

test("the commands back up a sharded store, online or from directories, describe it and restore it", async () => {
  const folder = scratch();
  const at = (...names: string[]): string => join(folder, ...names);
  const [a, b, c, d] = (await freePorts(4)).map((port) => `127.0.0.1:${port}`) as [string, string, string, string];
  const running: KvNode[] = [];
  const stopAll = () => Promise.all(running.splice(0).map((node) => node.close({ timeoutMs: 0 })));
  onTestFinished(async () => void (await stopAll()));
  const start = async (address: string, dataDir: string) =>
    running.push(await startNode({ myid: 1, nodes: `1=${address}`, dataDir }));
  const keys = ["a/1", "b/1", "c/1", "d/1"];

  await Promise.all([start(a, at("east")), start(b, at("west"))]);
  {
    await using old = connect(a);
    await old.shards.init({ count: 4 });
    await old.shards.join("east", a);
    await old.shards.join("west", b);
    for (const key of keys) await old.clerk.put(key, "saved");
  }
  expect((await kvraft(["backup", at("online"), "--nodes", a, "--timeout", "30s"])).code).toBe(0);
  for (const address of [a, b]) {
    const { err } = await kvraft(["backup", at("etcd"), "--format", "etcd", "--nodes", address, "--timeout", "30s"]);
    expect(err).toContain("part of a sharded store, which etcd's format cannot hold");
  }
  const member = await kvraft(["backup", at("member"), "--nodes", b, "--timeout", "30s"]);
  expect([member.err, existsSync(at("member"))]).toEqual([expect.stringContaining(`shard map (${a})`), false]);
  await stopAll();
  await kvraft(["backup", at("offline"), "--from-dir", at("east"), "--shard-dirs", at("west")]);
  for (const file of ["online", "offline"]) {
    const { out } = await kvraft(["inspect", at(file)]);
    expect(out).toContain("4 shards, configuration 2");
    expect(out).toContain("the shard map; shard group east: shards 2-3; 2 keys");
    expect(out).toContain("shard group west: shards 0-1; 2 keys");
  }

  const restore = (file: string, ...more: string[]) =>
    kvraft(["restore", at(file), "--data-dir", at("new"), "--nodes", `1=${c}`, ...more]);
  await kvraft(["backup", at("part"), "--from-dir", at("east")]);
  // Earlier releases read only format 1, so they refuse a sharded store instead of restoring its first cluster.
  expect(["part", "online", "offline"].map((file) => readFileSync(at(file)).readUInt32BE(8))).toEqual([1, 2, 2]);
  expect((await kvraft(["inspect", at("part")])).out).toMatch(/incomplete +the backup lacks 2 of 4 shards.* to west/);
  expect(await restore("part")).toMatchObject({ code: 5, err: expect.stringContaining("[BACKUP_INCOMPLETE]") });
  expect((await restore("offline")).err).toContain('--shard-groups "west=1=host:port,..."');
  expect((await restore("offline", "--shard-groups", `west=${d}`)).err).toContain("is not NAME=1=host:port");
  expect(existsSync(at("new"))).toBe(false);
  const { out } = await restore("offline", "--shard-groups", `west=1=${d}`);
  expect(out).toContain("shard group west: 2 keys, 0 leases, shards 0-1");
  expect(out).toContain(at("new", "west", "node-1"));
  await Promise.all([start(c, at("new", "east")), start(d, at("new", "west"))]);
  await using restored = connect(c);
  expect(await Promise.all(keys.map((key) => restored.clerk.get(key)))).toEqual(keys.map(() => "saved"));
});
