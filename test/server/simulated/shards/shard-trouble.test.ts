// @module-tag slow

import { describe, expect, test, vi } from "vitest";

import { ALL_SHARDS, failure, folderAt, folderIn, shardedStory, SHARDS } from "../../../harness/sim/sharded-nodes.js";

describe("a sharded store of whole nodes in trouble", () => {
  test(
    "clients and the mover stop dialling a group that has left, and close() ends all connections",
    shardedStory(async (nodes) => {
      const operator = await nodes.startStore();
      const idle = nodes.connect([1]);
      for (const shard of ALL_SHARDS) await idle.clerk.put(`${folderIn(shard)}/k`, "v");
      await operator.shards.leave("west");
      await nodes.sleep(1000);
      nodes.machines.crash(3);
      await nodes.start([3]);
      await nodes.sleep(6000);
      expect(nodes.machines.node(3).status().clients).toBe(0);
      await Promise.all([idle.close(), operator.close(), nodes.machines.node(1).close()]);
      await nodes.sleep(100);
      expect(nodes.machines.node(2).status().clients).toBe(0);
    }),
  );

  test(
    "a write in flight survives a change of its group's addresses",
    shardedStory(async (nodes) => {
      const client = await nodes.startStore();
      const key = `${await folderAt(client, "west")}/k`;
      await client.clerk.append(key, "a");
      nodes.machines.machine(3).crash(true);
      const appended = client.clerk.append(key, "b");
      const controller = client.shards.controller();
      const config = await controller.query();
      const groups = config.groups.with(1, { name: "west", servers: nodes.addresses([3, 4]) });
      await controller.propose({ ...config, number: config.number + 1, groups });
      await nodes.sleep(2000);
      await nodes.start([3]);
      await appended;
      expect(await client.clerk.get(key)).toBe("ab");
    }),
  );

  test(
    "a client that has missed a leave is not stopped by another cluster at the old address",
    shardedStory(async (nodes) => {
      const operator = await nodes.startStore();
      const { clerk } = nodes.connect([1]);
      const key = `${await folderAt(operator, "west")}/k`;
      await clerk.put(key, "v");
      await operator.shards.leave("west");
      nodes.machines.crash(3);
      await nodes.start([3], { clusterId: "other", dataDir: "/other" });
      await nodes.sleep(3000);
      expect(await clerk.get(key)).toBe("v");
    }),
  );

  test(
    "a join outlasts a slow election in the map's cluster, which begins as the group is checked",
    shardedStory(async (nodes) => {
      const MAP = [1, 2, 3];
      const [, east] = await Promise.all([MAP, [4]].map((ids) => nodes.start(ids)));
      const client = nodes.connect(MAP);
      await client.shards.init({ count: SHARDS });
      let outage;
      for (const id of MAP) {
        const node = nodes.machines.node(id);
        const admit = node.admitGroup.bind(node);
        const others = MAP.filter((other) => other !== id);
        vi.spyOn(node, "admitGroup").mockImplementation((request) => {
          if (outage === undefined) for (const other of others) nodes.machines.crash(other);
          outage ??= nodes.sleep(6000).then(() => nodes.start(others));
          return admit(request);
        });
      }
      expect((await client.shards.join("east", east!, { timeoutMs: 60_000 })).moves).toHaveLength(SHARDS);
      expect(outage).toBeDefined();
    }),
  );

  test.each(["crashes", "closes"])("a join goes on if the node that checks the group %s", (how) =>
    shardedStory(async (nodes) => {
      const [, east] = await Promise.all([[1, 2, 3], [4]].map((ids) => nodes.start(ids)));
      const client = nodes.connect([1, 2, 3]);
      await client.shards.init({ count: SHARDS });
      const joined = client.shards.join("east", east!);
      const admitting = () => nodes.log.find((line) => line.includes("begin to admit"));
      await nodes.machines.until(() => admitting() !== undefined);
      const id = Number.parseInt(admitting()!, 10);
      if (how === "crashes") {
        nodes.machines.crash(id);
      } else {
        await nodes.machines.node(id).close();
      }
      expect((await joined).moves).toHaveLength(SHARDS);
    })(),
  );

  test(
    "of concurrent operators, each gets its change or a reason",
    shardedStory(async (nodes) => {
      await nodes.startStore();
      const a = nodes.connect([1]).shards;
      const b = nodes.connect([1]).shards;
      const outcomes = async (...calls: Promise<unknown>[]) =>
        (await Promise.allSettled(calls)).map((each) => (each.status === "fulfilled" ? "ok" : each.reason.code)).sort();
      expect(await outcomes(a.leave("east"), b.leave("west"))).toEqual(["INVALID_ARGUMENT", "ok"]);
      const [x, y, z] = await Promise.all([4, 5, 6].map((id) => nodes.start([id])));
      const joins = [a.join("x", x!), b.join("x", y!), b.join("z", z!)];
      expect(await outcomes(...joins)).toEqual(["GROUP_IN_USE", "ok", "ok"]);
      const { groups } = await a.status({ sampleMs: 0 });
      expect(groups.map(({ shards }) => shards.length).sort()).toEqual([1, 1, 2]);
    }),
  );

  test(
    "a group that is down blocks its moves with a reason, and serves the same client again later",
    shardedStory(async (nodes) => {
      const client = await nodes.startStore();
      const east = await folderAt(client, "east");
      const west = await folderAt(client, "west");
      nodes.machines.crash(3);
      const put = client.makeClerk().put(`${west}/k`, "late");
      await client.clerk.put(`${east}/k`, "v");
      await expect(client.shards.leave("west", { timeoutMs: 12_000 })).rejects.toMatchObject(
        failure("TIMEOUT", /0 of 2 shards.*group west at s2:7000 does not reply.*mover continues/),
      );
      const { groups, shards } = await client.shards.status();
      expect(groups).toMatchObject([
        { name: "east", keys: 1, writesPerSecond: 0, error: null },
        { name: "west", keys: null, isLeaving: true, error: expect.stringContaining("s2:7000") },
      ]);
      expect(shards[0]).toMatchObject({ owner: "west", target: "east", problem: expect.stringContaining("west") });
      expect(await nodes.machines.node(1).metrics()).toMatch(/^kvraft_shard_moves_blocked\{group="kv"\} [12]$/m);
      await nodes.start([3]);
      await Promise.all([put, client.shards.leave("west")]);
      expect(await nodes.machines.node(1).metrics()).toContain('kvraft_shard_moves_blocked{group="kv"} 0');
      expect(await client.clerk.get(`${west}/k`)).toBe("late");
    }),
  );

  test(
    "the next leader of the map finishes the moves of one that has crashed",
    shardedStory(async (nodes) => {
      const [, east, west] = await Promise.all([[1, 2, 3], [4], [5]].map((ids) => nodes.start(ids)));
      const client = nodes.connect([1, 2, 3]);
      await client.shards.init({ count: SHARDS });
      await client.shards.join("east", east!);
      await client.clerk.put(`${folderIn(0)}/k`, "v");
      const { id } = await nodes.machines.leader("kv", [1, 2, 3]);
      const joined = client.shards.join("west", west!);
      await nodes.machines.until(() => nodes.log.includes(`${id}: shard 0 is frozen in group east`));
      nodes.machines.crash(id);
      await joined;
      expect(await client.clerk.get(`${folderIn(0)}/k`)).toBe("v");

      await nodes.start(
        [1, 2, 3].filter((each) => each === id),
        { nodes: nodes.machines.addresses.slice(0, 3) },
      );
      const second = await nodes.machines.leader("kv", [1, 2, 3]);
      const third = await client.transferLeadership();
      await nodes.sleep(100);
      expect(nodes.log.filter((line) => line.includes("the shard mover")).slice(1)).toEqual([
        `${second.id}: the shard mover has started`,
        `${second.id}: the shard mover has stopped`,
        `${third}: the shard mover has started`,
      ]);
    }),
  );

  test(
    "a group that has lost its data is not shown as healthy, and its clients say why they wait",
    shardedStory(async (nodes) => {
      const operator = await nodes.startStore();
      const key = `${await folderAt(operator, "west")}/k`;
      await operator.clerk.put(key, "v");
      nodes.machines.crash(3);
      await nodes.start([3], { dataDir: "/empty" });
      await expect(nodes.connect([1]).clerk.get(key, { timeoutMs: 3000 })).rejects.toMatchObject(
        failure("TIMEOUT", /it is in group west.*belongs to cluster/),
      );
      expect((await operator.shards.status()).groups).toMatchObject([
        { name: "east", error: null },
        { name: "west", keys: null, error: expect.stringMatching(/belongs to cluster.*data directories/) },
      ]);
    }),
  );

  test(
    "the problem of a move ends with the configuration that called for it",
    shardedStory(async (nodes) => {
      const { clerk, shards } = await nodes.startStore();
      for (const shard of ALL_SHARDS) for (const key of "ab") await clerk.put(`${folderIn(shard)}/${key}`, "v");
      const small = await nodes.start([4], { maxKeys: 1 });
      await expect(shards.join("small", small, { timeoutMs: 2000 })).rejects.toThrow("raise its maxKeys");
      await shards.leave("small");
      const problems = [];
      await shards.leave("east", { onProgress: (progress) => problems.push(...progress.problems) });
      expect(problems).toEqual([]);
    }),
  );
});
