import { describe, expect, test } from "vitest";

import { connectionLimitsOf } from "../../../server/config/connection-limits.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { after, connectThrough } from "../../harness/sim/one-address.js";

const GIB = 2 ** 30;

describe("the limit on connections", () => {
  const limitsOf = (descriptors: number, config = {}) =>
    connectionLimitsOf({ groups: ["kv"], ...config }, { heapBytes: 4 * GIB, memoryBytes: 16 * GIB }, descriptors);

  test("follows the limit on open files, whatever the setting says", () => {
    expect(limitsOf(1024)).toMatchObject({ clients: 592, setBy: "the limit of 1024 open files (ulimit -n)" });
    expect(limitsOf(65_536, { maxConnections: 100_000 }).clients).toBe(60_880);
  });

  test("follows the memory, unless it is set", () => {
    expect(limitsOf(Infinity, { maxMemoryBytes: GIB }).clients).toBe(5120);
    expect(limitsOf(Infinity, { maxMemoryBytes: GIB, maxConnections: 9000 }).clients).toBe(9000);
  });
});

describe("a node at its limit", () => {
  const settings = { maxConnections: 2 };

  test("names the limit to a client, and keeps room for peers and operators", { tags: "slow" }, () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const owner = cluster.connect();
        const secret = (await owner.users.set("web", { read: [""] })) as string;
        await cluster.connect().ready();
        const refusal = /maxConnections allows 2 for clients/;
        await expect(cluster.connect().ready()).rejects.toThrow(refusal);
        await expect(cluster.connect({ secret, useReserve: true }).ready()).rejects.toThrow(refusal);
        await cluster.connect({ useReserve: true }).clerk.put("k", "v");

        const leader = await cluster.leader();
        expect(leader.status().connections).toEqual({ used: 2, limit: 2, setBy: "maxConnections" });
        const follower = after(leader.id);
        cluster.crash(follower);
        expect(await (await cluster.start(follower)).clerk.get("k")).toBe("v");
      },
      { settings },
    ),
  );

  test("counts the connections on which it forwards", () =>
    withNodes(
      async (cluster) => {
        await cluster.startAll();
        const follower = after((await cluster.leader()).id);
        const used = () => cluster.node(follower).status().connections?.used;
        const client = connectThrough(cluster, { pick: () => follower });
        await client.clerk.put("k", "v");
        expect(used()).toBe(2);
        await client.close();
        await cluster.until(() => used() === 0);
      },
      { settings },
    ));
});
