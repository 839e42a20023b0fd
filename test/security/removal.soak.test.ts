import { describe, expect, test } from "vitest";

import type { KvClient } from "../../server/index.js";
import { SystemState } from "../../server/membership/system-state.js";
import { MAX_REMOVED, rememberedRemoval, removeUser } from "../../server/users/users.js";
import { kvraft } from "../harness/process/command-line.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { withNodes } from "../harness/sim/node-story.js";
import { collect, restoreInto } from "../harness/sim/restores.js";
import { shardedStory } from "../harness/sim/sharded-nodes.js";
import { SECRET } from "./etcd.shared.js";
import { userNamed } from "./removal.shared.js";

const removedAt = async (client: KvClient) => (await client.users.read(5000)).removed;

describe("a removal is remembered in snapshots, backups and every cluster of a sharded store", () => {
  test("after a restart from a snapshot, and after a restore", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const owner = cluster.connect();
        for (const name of ["ann", "bob", "eve"]) await owner.users.set(name);
        for (const name of ["ann", "bob"]) await owner.users.remove(name);
        await cluster.node(1).snapshot("users");
        await owner.users.remove("eve");
        await owner.users.set("bob");
        cluster.crash(1);
        await cluster.start(1);
        expect(await removedAt(owner)).toEqual(["ann", "eve"]);
        await restoreInto(cluster, await collect(owner.backup()));
        expect(await removedAt(cluster.connect())).toEqual(["ann", "eve"]);
      },
      { nodes: 1 },
    ));

  test(
    "in a cluster that was down, and in one that joins later",
    shardedStory(async (nodes) => {
      const owner = await nodes.startStore();
      nodes.machines.crash(3);
      await nodes.machines.node(1).changeUsers(userNamed("web"));
      await expect(owner.users.remove("web", { timeoutMs: 1000 })).rejects.toThrow("has not reached group west");
      await nodes.start([3]);
      const north = await nodes.start([4]);
      await nodes.connect([4]).users.set("own");
      await nodes.connect([4]).users.remove("own");
      await owner.shards.join("north", north);
      await nodes.sleep(5000);
      for (const id of [1, 2, 3, 4]) expect(await removedAt(nodes.connect([id]))).toEqual(["web"]);
      await owner.users.set("web");
      for (const id of [1, 2, 3, 4]) expect(await removedAt(nodes.connect([id]))).toEqual([]);
    }),
  );

  test("up to a limit, beyond which the oldest is forgotten", () => {
    const users = new SystemState();
    for (let i = 0; i <= MAX_REMOVED; i++) {
      users.apply(userNamed(`u${i}`));
      users.apply(rememberedRemoval(removeUser(`u${i}`))!);
    }
    expect([users.isRemoved("u0"), users.isRemoved("u1"), users.removed.length]).toEqual([false, true, MAX_REMOVED]);
  });
});

test("status and user list warn while default can read every key beside named users", async () => {
  const cluster = await EtcdNodes.start(1, { secret: SECRET, maxClusterVersion: 2 });
  const environment = { KVRAFT_NODES: `127.0.0.1:${cluster.nodes.addresses[0]!.port}`, KVRAFT_SECRET: SECRET.peer };
  const run = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await kvraft(args, environment);
    expect(code, err).toBe(0);
    return out + err;
  };
  const warnings = async () =>
    [await run("status"), await run("user", "list")].map((text) => text.includes('"kvraft user remove default"'));
  expect(await warnings()).toEqual([false, false]);
  for (const name of ["web", "ann"]) await run("user", "add", name, "--read", "app/");
  expect(await warnings()).toEqual([true, true]);

  // Release 0.2.0 must be able to read the log and the snapshots of cluster version 2, so nothing is remembered.
  expect(await run("user", "remove", "ann")).toContain("kvraft user add ann --read '' --write ''");
  expect((await cluster.node(1).userTable()).removed).toEqual([]);
  await run("user", "add", "ann", "--read", "", "--write", "");
  await run("user", "add", "default", "--read", "public/");
  expect(await warnings()).toEqual([false, false]);
});
