// @module-tag slow

import { Socket } from "node:net";

import { expect, test } from "vitest";

import { makeService, Server } from "../../labrpc/index.js";
import { ANY_INSTANCE, type InstanceId, type NodeEnd } from "../../transport/index.js";
import { nodeSockets } from "../../transport/sockets.js";
import { Authority } from "./certificates.js";
import { LogBook, until, World } from "./world.js";

const as = { nodeId: "2" };
const REFUSED = { code: "REFUSED", reason: "cluster" };

test.each<[InstanceId, InstanceId]>([
  ["a", "b"],
  ["a", null],
  [null, "a"],
])("a node of instance %s refuses one of instance %s, but no client", async (called, caller) => {
  await using world = new World();
  const { port } = (await world.listen({ instanceId: () => called })).address;
  await expect(world.connect(port, { as, instanceId: () => caller }).ready()).rejects.toMatchObject(REFUSED);
  const client = world.connect(port) as NodeEnd;
  await client.ready();
  expect(client.instanceId).toBe(called);
});

test("an empty node talks to any instance, until it has joined another", async () => {
  await using world = new World();
  let own = ANY_INSTANCE;
  const empty = await world.listen({ instanceId: () => own });
  const old = await world.listen();
  const ends = [
    world.connect(empty.address.port, { as }),
    world.connect(old.address.port, { as, instanceId: () => own }),
  ];
  const echoes = (): Promise<unknown[]> => Promise.all(ends.map((end) => end.call("Test.Echo", 1)));
  await Promise.all(ends.map((end) => end.ready()));
  expect(await echoes()).toEqual([{ args: 1 }, { args: 1 }]);
  expect((ends[0] as NodeEnd).instanceId).toBeUndefined();
  own = "a";
  expect(await echoes()).toEqual([null, null]);
});

test.each(["a secret", "TLS"])("with %s, a node and a client of another identity are refused by name", async (kind) => {
  await using world = new World();
  const authority = kind === "TLS" ? new Authority("ca") : null;
  const credentials = (name: string) => (authority ? { tls: authority.issue(name) } : { secret: "s".repeat(32) });
  const strangers: string[] = [];
  const own = { nodeId: "1", anyNodeId: true, clusterIdentity: () => "ours", ...credentials("1") };
  const { port } = (await world.listen({ ...own, onStranger: (id) => void strangers.push(id) })).address;
  const caller = { ...credentials("2"), advertised: "127.0.0.1:2" };
  for (const role of [as, "client"] as const) {
    await expect(
      world.connect(port, { ...caller, as: role, clusterIdentity: () => "theirs" }).ready(),
    ).rejects.toMatchObject({
      ...REFUSED,
      detail: "OTHER_IDENTITY",
      message: expect.stringContaining(`127.0.0.1:${port} belongs to cluster ours, the caller to cluster theirs`),
    });
    await world.connect(port, { ...caller, as: role, clusterIdentity: () => "ours" }).ready();
  }
  expect(new Set(strangers)).toEqual(new Set(["2"]));
});

test("the certificate of any node id is a node's, and that of a user is not", async () => {
  await using world = new World();
  const authority = new Authority("ca");
  const server = new Server();
  server.addService(makeService("Test", { Role: (_: unknown, caller) => caller?.role }));
  const { port } = (await world.listen({ nodeId: "1", anyNodeId: true, server, tls: authority.issue("1") })).address;
  const roleOf = async (name: string, isPeer: boolean): Promise<unknown> => {
    const end = world.connect(port, { as: isPeer ? { nodeId: name } : "client", tls: authority.issue(name) });
    await end.ready();
    return end.call("Test.Role", null);
  };
  expect([await roleOf("77", true), await roleOf("77", false)]).toEqual(["node", "operator"]);
  expect(await roleOf("alice", false)).toBe("client");
  await expect(roleOf("alice", true)).rejects.toMatchObject({ code: "REFUSED", reason: "node" });
});

test("a name that does not resolve yet is retried, and logged once as information", async () => {
  await using world = new World();
  const { port } = (await world.listen()).address;
  const codes = ["ENOTFOUND", "EAI_AGAIN", "ENOTFOUND"];
  const connect: typeof nodeSockets.connect = () => {
    const code = codes.shift();
    if (code === undefined) return nodeSockets.connect({ host: "127.0.0.1", port });
    return new Socket().destroy(Object.assign(new Error(`getaddrinfo ${code}`), { code }));
  };
  const logger = new LogBook();
  const limits = { backoffMinMs: 1, backoffMaxMs: 2 };
  const end = world.connect(port, { host: "kv-2", sockets: { ...nodeSockets, connect }, logger, limits });
  await until(() => end.state().status === "ready", "a connection");
  expect(logger.lines).toEqual(["info: the name kv-2 does not resolve yet; retrying the DNS lookup"]);
});
