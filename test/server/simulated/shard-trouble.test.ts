import { describe, expect, test } from "vitest";

import { ALL_SHARDS, folderAt, folderIn, shardedStory, SHARDS } from "../../harness/sim/sharded-nodes.js";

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

  test.each(["crashes", "closes"])("a join goes on if the node that checks the group %s", (how) =>
    shardedStory(async (nodes) => {
      const [, east] = await Promise.all([[1, 2, 3], [4]].map((ids) => nodes.start(ids)));
      const client = nodes.connect([1, 2, 3]);
      await client.shards.init({ count: SHARDS });
      const joined = client.shards.join("east", east!);
      const admitting = () => nodes.log.find((line) => line.includes("begin to admit"));
      await nodes.machines.until(() => admitting() !== undefined);
      const id = Number.parseInt(admitting()!, 10);
      if (how === "crashes") nodes.machines.crash(id);
      else await nodes.machines.node(id).close();
      expect((await joined).moves).toHaveLength(SHARDS);
    })(),
  );
});
