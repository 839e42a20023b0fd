// @module-tag slow

import { expect, test } from "vitest";

import { decode, encode } from "../../runtime/index.js";
import { socketsOf } from "../../sim/internal.js";
import type { NodeCluster } from "../../tools/sweep/nodes/index.js";
import { SentRequest } from "../../transport/connection.js";
import type { ClaimedCaller } from "../../transport/handshake.js";
import { connectTo, type ConnectOptions, type NodeEnd } from "../../transport/index.js";
import { withNodes } from "../harness/sim/node-story.js";
import { after, clientsOf, connectThrough } from "../harness/sim/one-address.js";

type Tell = (cluster: NodeCluster, leader: number, secret: string) => Promise<void>;

/** Three nodes with the user "web", who may use the keys under "web/". */
function withUser(tell: Tell, settings = {}): Promise<void> {
  return withNodes(
    async (cluster) => {
      await cluster.startAll();
      const owner = cluster.connect();
      const secret = (await owner.users.set("web", { read: ["web/"], write: ["web/"] })) as string;
      await owner.close();
      await tell(cluster, (await cluster.leader()).id, secret);
    },
    { settings },
  );
}

function endTo(cluster: NodeCluster, id: number, as: ConnectOptions["as"], secret: string): NodeEnd {
  const { host, port } = cluster.addresses[id - 1]!;
  const sockets = socketsOf(cluster.cluster.client(9));
  return connectTo({ runtime: cluster.runtime, sockets, clusterId: "kvraft", host, port, as, secret });
}

/** Calls a method under a claimed identity. Resolves to null if the node refuses the connection. */
async function callAs(end: NodeEnd, caller: ClaimedCaller, method: string): Promise<unknown> {
  const route = Buffer.concat([Buffer.from([0, method.length]), Buffer.from(method)]);
  const reply = await new Promise((resolve, reject) =>
    end.connectFor(caller).send(new SentRequest(route, encode([]), resolve, reject, null)),
  );
  return reply === null ? null : decode(reply as Uint8Array);
}

test("a forwarded call has the permissions and limits of its caller", () =>
  withUser(
    async (cluster, leader, secret) => {
      const way = { pick: () => after(leader), secret };
      const client = connectThrough(cluster, way);
      await client.clerk.put("web/k", "v");
      const denied = { code: "NOT_PERMITTED", message: expect.stringMatching(/user "web"/) as string };
      await expect(client.clerk.put("other", "v")).rejects.toMatchObject(denied);
      await expect(client.clerk.get("other")).rejects.toMatchObject(denied);
      await expect(client.snapshot(leader)).rejects.toMatchObject(denied);
      // The leader admits two client connections, whichever node they come through.
      await connectThrough(cluster, way).clerk.get("web/k");
      const third = connectThrough(cluster, { secret, pick: () => after(after(leader)) });
      await expect(third.clerk.get("web/k", { timeoutMs: 1000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(clientsOf(cluster, leader)).toBe(2);
      await client.close();
      expect(await third.clerk.get("web/k")).toBe("v");
    },
    { limits: { maxClientConnections: 2 } },
  ));

test("only a node can claim a caller's identity, and never an outdated one", () =>
  withUser(async (cluster, leader, secret) => {
    const status = "node/Node.Status";
    const owner = { role: "operator", name: "", address: "", verifier: null } as const;
    const asNode = { nodeId: String(after(leader)) };
    for (const as of [asNode, "client"] as const) {
      expect(await callAs(endTo(cluster, leader, as, secret), owner, status)).toBeNull();
    }
    const node = endTo(cluster, leader, asNode, cluster.secret);
    const { verifier } = (await cluster.connect().users.list()).find(({ name }) => name === "web")!;
    const web = { role: "client", name: "web", address: "", verifier } as const;
    expect(await callAs(node, web, status)).toMatchObject({ ok: true });
    expect(await callAs(node, { ...web, role: "operator" }, status)).toBeNull();
    await cluster.connect().users.set("web", { newSecret: true });
    expect(await callAs(node, web, status)).toBeNull();
  }));

test("a forwarded call takes one hop, and reaches only the services for clients", () =>
  withUser(async (cluster, _, secret) => {
    const end = endTo(cluster, 1, "client", secret);
    await end.ready();
    expect(await end.call("@2/node/Node.Status", [])).toMatchObject({ status: { id: 2 } });
    expect(await end.call("@7/node/Node.Status", [])).toBeNull();
    for (const method of [
      "@2/@3/node/Node.Status",
      "@2/kv/Raft.RequestVote",
      "@2/node/Peer.Meet",
      "@1/node/Peer.Meet",
    ]) {
      await expect(end.call(method, [])).rejects.toMatchObject({ code: "UNKNOWN_SERVICE" });
    }
  }));
