// @module-tag slow

import { describe, expect, test } from "vitest";

import { OpKind } from "../../kvraft/internal.js";
import { makeRaft } from "../../raft/index.js";
import type { KvClient } from "../../server/index.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { nodeStory, withNodes } from "../harness/sim/node-story.js";
import { deletes, fill, withServer } from "../kvraft/server/pausing-server.js";
import { DENIED, scene } from "./etcd-scene.js";
import { folderAt, shardedStory } from "../harness/sim/sharded-nodes.js";

const CENTURY_MS = 95 * 365 * 86_400_000;
const ALL = { read: [""], write: [""] };

const storeOn = (net: NodeCluster, id: number) => net.node(id).groupOf("kv").kv!.status();

describe("a user without write access can store nothing", () => {
  test(
    "on the native port",
    nodeStory(async (net, leader) => {
      const { clerk } = net.connect({ secret: await net.connect().users.set("viewer", { read: [""] }) });
      const { bytes } = storeOn(net, leader);
      await expect(clerk.lease()).rejects.toMatchObject({ code: "NOT_PERMITTED", maybeApplied: false });
      await expect(clerk.lease()).rejects.toThrow('user "viewer" may not open a lease, because it may write no key');
      await expect(clerk.tryLock("a")).rejects.toMatchObject({ code: "NOT_PERMITTED" });
      expect(await clerk.compare([], [["get", "k"]])).toMatchObject({ ok: true });
      expect(storeOn(net, leader)).toMatchObject({ bytes, leases: 0 });
    }),
  );

  test("on the etcd port", async () => {
    const { client, owner, root, web } = await scene();
    const viewer = client();
    await viewer.login("viewer", (await owner.users.set("viewer", { read: [""] }))!);
    await expect(viewer.call("leaseGrant", { ttl: 60 })).rejects.toMatchObject(DENIED);
    const { id } = await web.call("leaseGrant", { ttl: 60 });
    expect((await root.call("leaseLeases", {})).leases).toEqual([{ id }]);
  });
});

describe("a removed user's leases expire at their TTL, or at once if they have no keys", () => {
  test("also under the next leader", () =>
    withNodes(async (net) => {
      const { clock } = net.runtime;
      await net.startAll();
      const operator = net.connect();
      const clerkOf = async (name: string) => net.connect({ secret: await operator.users.set(name, ALL) }).clerk;
      const removed = await clerkOf("removed");
      const demoted = await clerkOf("demoted");
      const kept = await clerkOf("kept");
      for (const clerk of [removed, demoted, kept, operator.clerk]) await clerk.lease({ ttlMs: CENTURY_MS });
      await removed.put("short", "", { lease: await removed.lease({ ttlMs: 6000 }) });
      await removed.put("long", "", { lease: await removed.lease({ ttlMs: CENTURY_MS }) });
      await operator.users.set("demoted", { write: [] });
      await operator.users.remove("removed");
      await clock.sleep(1000);
      const { id } = await net.leader();
      expect(storeOn(net, id)).toMatchObject({ leases: 4, keys: 2 });
      // The next leader has not seen the removal happen.
      net.crash(id);
      await operator.clerk.delete("long");
      await clock.sleep(8000);
      expect(storeOn(net, (await net.leader()).id)).toMatchObject({ leases: 2, keys: 0 });
    }));

  test("not while a paused transaction, which is then refused, has deleted their keys", () => {
    const writers = new Set(["removed"]);
    const guard = {
      command: () => null,
      query: () => null,
      writers: { has: (user: string) => writers.has(user), read: async () => writers },
    };
    return withServer(
      makeRaft,
      { work: 500, pauseMs: 300 },
      async ({ clerk, paused, runtime, server }) => {
        const operator = clerk();
        await fill(operator, 10, 100);
        await operator.put("bytes", new Uint8Array(1));
        await server.replica.commit([OpKind.etcdGrant, 7, 600_000, "removed"]);
        await server.replica.commit([OpKind.put, "held", "v", 7]);
        const refused = operator.compare([], [["delete", "held"], ...deletes(10), ["append", "bytes", "text"]]);
        await paused();
        writers.clear();
        await expect(refused).rejects.toMatchObject({ code: "NOT_TEXT" });
        await runtime.clock.sleep(2000);
        expect(await operator.get("held")).toBe("v");
        await operator.delete("held");
        await runtime.clock.sleep(2000);
        expect(server.status()).toMatchObject({ leases: 0 });
      },
      { guard },
    );
  });

  test(
    "in a sharded store, where a reader gets no lease either",
    shardedStory(async (nodes) => {
      const operator = await nodes.startStore();
      const clientOf = async (name: string, rights: typeof ALL): Promise<KvClient> =>
        nodes.connect([1], { secret: await operator.users.set(name, rights) });
      const viewer = await clientOf("viewer", { ...ALL, write: [] });
      const app = await clientOf("app", ALL);
      const folder = await folderAt(operator, "east");
      await expect(viewer.clerk.lease({ folder })).rejects.toMatchObject({ code: "NOT_PERMITTED" });
      await app.clerk.lease({ folder, ttlMs: CENTURY_MS });
      await app.clerk.put(`${folder}/k`, "", { lease: await app.clerk.lease({ folder, ttlMs: CENTURY_MS }) });
      await nodes.sleep(1000);
      expect(storeOn(nodes.machines, 2).leases).toBe(2);
      await operator.users.remove("app");
      await nodes.sleep(1000);
      expect(storeOn(nodes.machines, 2).leases).toBe(1);
    }),
  );
});
