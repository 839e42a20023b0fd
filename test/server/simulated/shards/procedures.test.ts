// @module-tag slow

import { describe, expect, test, vi } from "vitest";

import type { KvClient, ShardLeaveOptions } from "../../../../server/index.js";
import { read, write, type Content } from "../../../../server/node/identity/identity-file.js";
import { newClusterIdentity } from "../../../../server/protocol/instance.js";
import { Intents, ShardController } from "../../../../shards/internal.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { silentLogger } from "../../../../transport/index.js";
import { collect } from "../../../harness/backups.js";
import { Pool } from "../../../harness/sim/pool.js";
import { failure } from "../../../harness/sim/sharded-nodes.js";
import { ABANDON, EAST, keyIn, lossStory, operatorOf, valuesOf, WEST } from "../node/identity/loss-story.js";
import { story, untilRemoved } from "../node/joining/join-story.js";
import { keptOf, REPAIR } from "../repairs.js";

describe("an interrupted abandon", () => {
  const abandon = ({ shards }: KvClient, options: ShardLeaveOptions = {}) =>
    shards.leave("west", { ...ABANDON, ...options });

  async function interruptAfterOneShard(client: KvClient, options: ShardLeaveOptions = {}): Promise<void> {
    const stop = new AbortController();
    const call = abandon(client, {
      ...options,
      signal: stop.signal,
      onProgress: ({ done }) => void (done === 1 && stop.abort()),
    });
    await expect(call).rejects.toMatchObject({ code: "ABORTED" });
  }

  test(
    "asks for its backup, keeps its floor, and can be repeated after its end",
    lossStory(async (nodes, client) => {
      const from = [await collect(client.backup())];
      const above = 2e14;
      await nodes.stop(WEST);
      await interruptAfterOneShard(client, { from, above });
      await expect(abandon(client)).rejects.toMatchObject(failure("INVALID_ARGUMENT", /has begun with the backup/));
      expect((await abandon(client, { from })).abandoned!.revision).toBeGreaterThan(above);
      expect(await valuesOf(client)).toEqual(["old", "old", "old", "old"]);
      expect(await abandon(client, { from, above })).not.toHaveProperty("abandoned");

      await client.shards.join("west", await nodes.start([4]));
      await nodes.stop(4);
      expect((await abandon(client, { above })).abandoned!.backup).toBeNull();
    }),
  );

  test(
    "goes on without its backup if the operator says so",
    lossStory(async (nodes, client) => {
      const from = [await collect(client.backup())];
      await nodes.stop(WEST);
      await interruptAfterOneShard(client, { from });
      await expect(abandon(client, { from, withoutBackup: true })).rejects.toThrow("excludes from");
      await abandon(client, { withoutBackup: true });
      expect(await valuesOf(client)).toEqual(["old", "", "old", "old"]);
    }),
  );

  test(
    "names the shards for which a flag comes too late",
    lossStory(async (nodes, client) => {
      const from = [await collect(client.backup())];
      await nodes.stop(WEST);
      await interruptAfterOneShard(client);
      await expect(abandon(client, { from })).rejects.toThrow("(--from) comes too late for shard 0, which");
      expect(await valuesOf(client)).toEqual(["", "old", "old", "old"]);
      await expect(abandon(client, { from })).rejects.toThrow("(--from) comes too late for shard 0, which");
      await expect(abandon(client, { above: 2e14 })).rejects.toThrow("(--above) comes too late for shard 0, 1");
    }),
  );

  test(
    "says how a restore makes up for a flag that came too late",
    lossStory(async (nodes, client) => {
      const backup = await collect(client.backup());
      await nodes.stop(WEST);
      await interruptAfterOneShard(client);
      await expect(abandon(client, { from: [backup] })).rejects.toThrow("restore the backup with --trial, and copy");
      await (await nodes.restore(backup, { map: [4], east: [5], west: [6] }, { trial: true })).startAll();
      await client.clerk.put(keyIn(0), await nodes.connect([4]).clerk.get(keyIn(0)));

      const above = 2e14;
      await expect(abandon(client, { above })).rejects.toThrow("back the store up and restore it with --above");
      await (await nodes.restore(await collect(client.backup()), { map: [7], east: [8] }, { above })).startAll();
      const restored = nodes.connect([7]);
      expect(await valuesOf(restored)).toEqual(["old", "old", "old", "old"]);
      expect((await restored.clerk.entry(keyIn(0))).version).toBeGreaterThan(above);
    }),
  );

  test(
    "can be finished and repeated if 0.3.0, which records nothing, has begun or finished it",
    lossStory(async (nodes, client) => {
      const flags = { from: [await collect(client.backup())], above: 2e14 };
      await nodes.stop(WEST);
      const writing = vi.spyOn(Intents.prototype, "write").mockResolvedValue(true);
      try {
        await interruptAfterOneShard(client, flags);
        await abandon(client, flags);
      } finally {
        writing.mockRestore();
      }
      expect(await abandon(client, flags)).not.toHaveProperty("abandoned");
      expect(await valuesOf(client)).toEqual(["old", "old", "old", "old"]);
    }),
  );

  test(
    "can be repeated after its end, although the backup can no longer be read",
    lossStory(async (nodes, client) => {
      const from = [await collect(client.backup())].values();
      await nodes.stop(WEST);
      await abandon(client, { from });
      expect(await abandon(client, { from })).not.toHaveProperty("abandoned");
    }),
  );

  test(
    "needs no backup if the group has no shard left to refill",
    lossStory(async (nodes, client) => {
      const from = [await collect(client.backup())];
      for (const shard of [0, 1]) await client.shards.move(shard, "east");
      await nodes.stop(WEST);
      const proposing = vi.spyOn(ShardController.prototype, "propose").mockRejectedValue(new Error("interrupted"));
      await expect(abandon(client, { from }).finally(() => proposing.mockRestore())).rejects.toThrow("interrupted");
      expect((await abandon(client)).abandoned!.lost).toEqual([]);
    }),
  );
});

describe("a shard group that is down while the nodes' secret changes", () => {
  const secret = "the next secret of all the nodes";

  test.for(["kept", "withdrawn"])("gets the users' keys when it returns, with the old secret %s", (old) =>
    lossStory(async (nodes, client) => {
      const { machines } = nodes;
      const user = await client.users.set("web", { read: [""] });
      await nodes.stop(WEST);
      for (const id of [1, EAST]) machines.node(id).reload({ secret, previousSecret: machines.secret });
      await nodes.sleep(5000);
      expect(machines.node(1).status().previousSecret).toBe("needed");
      if (old === "withdrawn") for (const id of [1, EAST]) machines.node(id).reload({ secret });
      await nodes.start([WEST], { secret });
      await nodes.sleep(8000);
      expect(machines.node(1).status().previousSecret).toBe(old === "kept" ? "removable" : undefined);
      expect(await operatorOf(nodes, undefined, { secret: user }).clerk.get(keyIn(0))).toBe("old");
    })(),
  );
});

describe("an outdated directory with replaceLostData", () => {
  /** Starts node 3 on this directory, waits until it has replaced itself, and returns its warnings. */
  async function replaceOn(net: NodeCluster, dataDir: string): Promise<string> {
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (_: object, text: string) => void warnings.push(text) };
    await new Pool(net).sleep(1500);
    net.crash(3);
    const node = await net.start(3, { ...REPAIR, dataDir, logger });
    await net.until(() => node.status().memberState === "member");
    return warnings.join("\n");
  }

  test(
    "rejoins with a warning, and its files are kept",
    story(async (net, _, clerk) => {
      expect(await replaceOn(net, "/mount-point")).toContain("replace this node's lost data");
      await clerk.append("k", "b");
      expect(await replaceOn(net, "/data")).toContain("is outdated");
      expect(await keptOf(net, 3)).not.toEqual([]);
      expect(await replaceOn(net, "/mount-point")).toContain("is outdated");
      net.crash(1);
      expect(await net.node(3).clerk.get("k")).toBe("ab");
    }),
  );

  test(
    "rejoins if its successor was admitted without a change of members",
    story(async (net) => {
      await new Pool(net).sleep(1500);
      // Peers that have just restarted accept a founder's new directory in this way, and only note it in their own
      // files.
      for (const id of net.ids) net.crash(id);
      for (const id of [1, 2]) {
        const disk = net.machine(id).disk.mount();
        const content = (await read(`/data/node-${id}`, disk)) as Content;
        const peers = { ...content.peers, 3: { ...content.peers[3]!, incarnation: "0".repeat(24) } };
        await write(`/data/node-${id}`, { ...content, peers }, disk);
        await net.start(id);
      }
      expect(await replaceOn(net, "/data")).toContain("is outdated");
      expect(await keptOf(net, 3)).not.toEqual([]);
    }),
  );

  test(
    "is refused until a majority confirms it",
    story(async (net) => {
      await replaceOn(net, "/mount-point");
      for (const id of [2, 3]) net.crash(id);
      await net.start(3, REPAIR);
      await net.until(() => net.failures.length > 0);
      expect(net.failures.splice(0)[0]!.error).toMatchObject({ code: "DATA_LOST" });
      expect(await keptOf(net, 3)).toEqual([]);
      await net.start(2);
      expect(await replaceOn(net, "/data")).toContain("is outdated");
      net.failures.length = 0;
    }),
  );

  test(
    "is refused if the node was removed",
    story(async (net, members) => {
      await replaceOn(net, "/mount-point");
      net.crash(3);
      await members.remove(3);
      expect(await untilRemoved(await net.start(3, REPAIR))).toContain("was removed");
      expect(await keptOf(net, 3)).toEqual([]);
    }),
  );

  test(
    "does not displace its successor on another machine",
    story(async (net) => {
      net.crash(3);
      const successor = await net.join(4, { myid: 3, ...REPAIR });
      await net.until(() => successor.status().memberState === "member");
      expect(await untilRemoved(await net.start(3, REPAIR))).toContain("was removed");
      expect(successor.status().memberState).toBe("member");
    }),
  );

  test(
    "is left alone if it belongs to another cluster",
    story(async (net) => {
      await replaceOn(net, "/mount-point");
      net.crash(3);
      const disk = net.machine(3).disk.mount();
      const content = (await read("/data/node-3", disk)) as Content;
      await write("/data/node-3", { ...content, clusterIdentity: newClusterIdentity(net.runtime) }, disk);
      const node = await net.start(3, REPAIR);
      await new Pool(net).sleep(5000);
      expect(node.status().groups["kv"]!.leader).toBeNull();
      expect(await keptOf(net, 3)).toEqual([]);
      net.failures.length = 0;
    }),
  );
});
