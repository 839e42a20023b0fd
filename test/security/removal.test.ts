import { X509Certificate } from "node:crypto";

import { describe, expect, test } from "vitest";

import { connect, type KvClient } from "../../server/index.js";
import { SystemState } from "../../server/system-group/system-state.js";
import { MAX_REMOVED, asLogged, removeUser, setUser } from "../../server/system-group/users.js";
import { clientNamesOf, clientOf, namesAnyNode } from "../../transport/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { EtcdClient } from "../harness/process/etcd-client.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { withNodes } from "../harness/sim/node-story.js";
import { collect, restoreInto } from "../harness/sim/restores.js";
import { shardedStory } from "../harness/sim/sharded-nodes.js";
import { Authority, type Profile } from "../transport/certificates.js";
import { CANCELED, closed, DENIED, INVALID, LIMIT, SECRET } from "./etcd-scene.js";

/** Returns the command that adds a user without a secret or rights. */
const userNamed = (name: string) => setUser({ name, role: "client", read: [], write: [], verifier: null });

const authority = new Authority("the cluster's");
const APP = { read: ["app/"], write: ["app/"] };

describe("a removed user's certificate gets nothing on either port, until the user is added again", () => {
  test.each([undefined, SECRET])("with the secret %j", { tags: "slow" }, async (secret) => {
    const cluster = await EtcdNodes.start(1, { tls: authority.issue("1", "kv1"), secret });
    const nodes = cluster.nodes.addresses;
    const owner = closed(connect({ nodes, tls: authority.issue("1"), secret: secret?.peer }));
    await owner.clerk.put("payroll", "5000");
    await owner.users.set("default", { read: [""], write: [""] });
    const tls = authority.issueFor({ commonName: "web", names: ["web.example.com"] });
    const native = (own = tls) => closed(connect({ nodes, tls: own, secret: secret?.client }));
    const etcd = closed(new EtcdClient({ port: cluster.port(1), tls: { ...tls, servername: "kv1" } }));
    const logIn = async () => secret && (await etcd.login("default", secret.client));

    // These connections begin as those of "default".
    const early = native();
    expect(await early.clerk.get("payroll", LIMIT)).toBe("5000");
    await logIn();
    const watch = etcd.stream("watch");
    watch.send({ createRequest: { key: "payroll" } });
    await watch.next();
    await owner.users.set("web", APP);
    await expect(early.clerk.get("payroll", LIMIT)).rejects.toMatchObject({ code: "NOT_PERMITTED" });
    await owner.users.remove("web");

    await owner.clerk.put("payroll", "6000");
    expect(await watch.next()).toMatchObject(CANCELED);
    for (const client of [early, native()]) {
      await expect(client.clerk.get("payroll", LIMIT)).rejects.toThrow('names user "web", which was removed');
    }
    await expect(etcd.call("status")).rejects.toMatchObject(secret ? INVALID : DENIED);
    if (secret) await expect(logIn()).rejects.toThrow("authentication failed");
    expect(await native(authority.issue("other")).clerk.get("payroll", LIMIT)).toBe("6000");

    await owner.users.set("web", APP);
    await native().clerk.put("app/k", "v", LIMIT);
    await logIn();
    await etcd.call("range", { key: "app/k" });
  });
});

test("a certificate's common name counts as a user's name, and one that names several users is refused", () => {
  const users = new SystemState();
  for (const name of ["web", "ann", "old"]) users.apply(userNamed(name));
  users.apply(asLogged(removeUser("old")));
  const cases = [
    ["web", ["web.example.com"], /^web$/],
    ["web", ["web", "default"], /^web$/],
    ["1", ["web"], /^web$/],
    ["1", ["host"], /^default$/],
    ["web", ["ann"], /several users, "ann" and "web"/],
    ["old", ["web"], /"old", which was removed/],
  ] as const;
  for (const [commonName, names, expected] of cases) {
    const certificate = new X509Certificate(authority.issueFor({ commonName, names }).cert);
    const client = clientOf(users, clientNamesOf(certificate));
    expect(typeof client === "string" ? client : client.name).toMatch(expected);
    expect(namesAnyNode(certificate, undefined)).toBe(false);
  }
});

test.each<[Profile, string[]]>([
  [{ commonName: "Users", moreCommonNames: ["web"] }, ["Users", "web"]],
  [{ moreCommonNames: ["ann", "web"] }, ["ann", "web"]],
  [{ names: ["o'neil.example.com", "web"] }, ["web"]],
  [{ names: ["x, DNS:ann", 'x", DNS:ann, DNS:"', "web"] }, ["web"]],
  [{ commonName: "x + CN=ann\nCN=ann", names: ["web"] }, ["web"]],
  [{ commonName: "Users", moreCommonNames: ["1"] }, ["Users", "1"]],
  [{ commonName: "1", names: ["x,y"] }, ["1"]],
])("no name of a certificate hides another, or passes for two: %j", (profile, expected) => {
  const certificate = new X509Certificate(authority.issueFor(profile).cert);
  expect(clientNamesOf(certificate).filter((name) => /^\w+$/.test(name))).toEqual(expected);
  expect(namesAnyNode(certificate, undefined)).toBe(false);
});

const removedAt = async (client: KvClient) => (await client.users.read(5000)).removed;

describe("a removal is remembered in snapshots, backups and every cluster of a sharded store", { tags: "slow" }, () => {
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
      users.apply(asLogged(removeUser(`u${i}`)));
    }
    expect([users.isRemoved("u0"), users.isRemoved("u1"), users.removed.length]).toEqual([false, true, MAX_REMOVED]);
  });
});

test(
  "status and user list warn while default can read or write every key beside named users",
  { tags: "slow" },
  async () => {
    const cluster = await EtcdNodes.start(1, { secret: SECRET });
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

    await run("user", "remove", "ann");
    expect((await cluster.node(1).userTable()).removed).toEqual(["ann"]);
    await run("user", "add", "default", "--read", "public/", "--write-all");
    expect(await warnings()).toEqual([true, true]);
    await run("user", "add", "default", "--write", "");
    expect(await warnings()).toEqual([false, false]);
  },
);
