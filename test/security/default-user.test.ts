// @module-tag slow
// The user "default" begins with every right. These tests try the ways in which it could keep or regain them by
// accident, and follow the advice of each refusal.

import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { checkSpreadable } from "../../server/admin/store-users.js";
import { backupFromDirectory, connect, restore, type KvClient, type NodeOptions } from "../../server/index.js";
import { kvraft } from "../harness/process/command-line.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { scratch, TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { shardedStory } from "../harness/sim/sharded-nodes.js";
import { Authority } from "../transport/certificates.js";
import { closed, SECRET } from "./etcd-scene.js";
import { PemFiles } from "./certificates/pem-files.js";

const INVALID = { code: "INVALID_ARGUMENT" };
const authority = new Authority("the cluster's");
const tls = authority.issue("1");

const clientOf = (nodes: TestNodes, credentials: Pick<NodeOptions, "secret" | "tls">): KvClient =>
  closed(connect({ nodes: nodes.addresses, ...credentials, runtime: stallFreeRuntime() }));

/** Starts a node that has TLS and no secret. `run` runs a command with that node's certificate. */
async function startWithTls(settings: Partial<NodeOptions> = {}) {
  const nodes = await TestNodes.start(1, { tls, ...settings });
  const { caFile, certFile, keyFile } = new PemFiles(tls).setting;
  const flags = ["--tls-ca-file", caFile, "--tls-cert-file", certFile, "--tls-key-file", keyFile, "--timeout", "60s"];
  const run = (line: string) =>
    kvraft([...line.split(" ").slice(1), ...flags], { KVRAFT_NODES: `127.0.0.1:${nodes.addresses[0].port}` });
  await nodes.node(1).clerk.put("payroll", "5000");
  return { nodes, run, as: (name: string) => clientOf(nodes, { tls: authority.issue(name) }) };
}

test(
  "a change of one right never leaves the other to default for all keys",
  shardedStory(async (nodes) => {
    await nodes.start([1]);
    const { users } = nodes.connect([1]);
    await expect(users.set("default", { read: ["public/"] })).rejects.toThrow(/still write every key.*--write=/);
    await expect(users.set("default", { read: [""] })).rejects.toMatchObject(INVALID);
    await expect(users.set("default", { write: [] })).rejects.toThrow(/still read every key.*--read-all/);
    expect(await users.list()).toMatchObject([{ read: [""], write: [""] }]);

    await users.set("default", { read: ["public/"], write: [] });
    await users.set("default", { read: ["news/"] });
    expect(await users.list()).toMatchObject([{ read: ["news/"], write: [] }]);
  }),
);

describe("if a certificate alone admits a caller, the first user needs a choice of default's rights", () => {
  test.each([
    ["kvraft user remove default", "REFUSED"],
    ["kvraft user add default --read PREFIXES --write PREFIXES", "NOT_PERMITTED"],
    ["kvraft user add default --all", "5000"],
  ])("%s", async (choice, outcome) => {
    const { nodes, run, as } = await startWithTls();
    const addUser = () => run("kvraft user add web --read app/");
    expect(await addUser()).toMatchObject({ code: 2, err: expect.stringContaining(`"${choice}`) });
    expect(await as("1").users.list()).toHaveLength(1);

    expect(await run(choice.replaceAll("PREFIXES", "public/"))).toMatchObject({ code: 0 });
    await nodes.node(1).snapshot("users");
    await nodes.stop(1);
    await nodes.start(1);
    expect(await addUser()).toMatchObject({ code: 0 });
    expect(
      await as("wbe")
        .clerk.get("payroll")
        .catch(({ code }) => code),
    ).toBe(outcome);
  });

  test("also if only the etcd port of one node admits it", async () => {
    const cluster = await EtcdNodes.prepare(2, { secret: SECRET });
    await Promise.all([cluster.start(1), cluster.start(2, { etcdTls: authority.issue("kv2") })]);
    const { users } = clientOf(cluster.nodes, { secret: SECRET.peer });
    await expect(users.set("web", { read: ["app/"] })).rejects.toThrow("first choose its rights");
    await users.set("default", { read: [""], write: [""] });
    await users.set("web", { read: ["app/"] });
    expect(await users.list()).toMatchObject([{ name: "default", read: [""], write: [""] }, { name: "web" }]);
  });

  test("but not if the etcd port has no authority, and so takes only passwords", async () => {
    const { cert, key } = authority.issue("kv1");
    const cluster = await EtcdNodes.start(1, { secret: SECRET, etcdTls: { cert, key }, etcdAllowPassword: true });
    expect(await clientOf(cluster.nodes, { secret: SECRET.peer }).users.set("web")).toMatch(/^web:/);
  });

  test("but not if the caller needs a secret too", async () => {
    const nodes = await TestNodes.start(1, { tls, secret: SECRET });
    expect(await clientOf(nodes, { tls, secret: SECRET.peer }).users.set("web")).toMatch(/^web:/);
  });
});

describe("a removal that succeeds holds in the whole store", () => {
  test(
    "so a shard group refuses to change users, also right after its restart",
    shardedStory(async (nodes) => {
      const owner = await nodes.startStore();
      await owner.users.set("web", { read: [""] });
      nodes.machines.crash(2);
      await nodes.start([2]);
      const { users } = nodes.connect([2]);
      const refusal = { ...INVALID, message: expect.stringContaining("the cluster with the shard map") };
      await expect(users.remove("web")).rejects.toMatchObject(refusal);
      await expect(users.set("web", { read: [] })).rejects.toMatchObject(refusal);
      expect(await users.list()).toEqual(await owner.users.list());

      await owner.users.remove("web");
      expect(await users.list()).toMatchObject([{ name: "default" }]);
    }),
  );

  test("so it fails while no replica can tell whether it holds a shard map", () => {
    const statusOf = (isCaughtUp: boolean) => ({ groups: { kv: { store: {}, isCaughtUp } } });
    expect(() => checkSpreadable("web", [statusOf(false)])).toThrow("has not reached the others");
    expect(() => checkSpreadable("web", [statusOf(false), statusOf(true)])).not.toThrow();
  });

  test(
    "but a cluster that has left manages the users of its other groups",
    shardedStory(async (nodes) => {
      const owner = await nodes.startStore();
      await owner.users.set("web", { read: [""] });
      await owner.shards.join("north", await nodes.start([4], { groups: ["kv", "own"] }));
      const { users } = nodes.connect([4]);
      await expect(users.remove("web")).rejects.toMatchObject(INVALID);
      await owner.shards.leave("north");
      await users.remove("web");
    }),
  );
});

describe("a salvage does not reopen default", () => {
  function flipLast(node: string, group: string, text: string): void {
    const log = join(
      node,
      group,
      readdirSync(join(node, group)).findLast((name) => name.startsWith("wal-")),
    );
    const bytes = readFileSync(log);
    bytes[bytes.lastIndexOf(text)] ^= 1;
    writeFileSync(log, bytes);
  }
  const remove = (node: string, ...names: string[]): void =>
    names.forEach((name) => rmSync(join(node, name), { recursive: true }));

  test.each<[string, (node: string) => void, string[]]>([
    ["the record of its limits is damaged", (node) => flipLast(node, "users", "public/"), []],
    ["the users are lost", (node) => remove(node, "users"), []],
    ["the users are lost with node.json", (node) => remove(node, "users", "node.json"), []],
    ["the users had diverged", (node) => writeFileSync(join(node, "users", "diverged"), "2,3"), []],
    ["only keys are damaged, and then keeps its rights", (node) => flipLast(node, "kv", "later"), ["public/"]],
  ])("if %s", async (_what, damage, read) => {
    const old = await TestNodes.start(1, { secret: SECRET });
    const owner = clientOf(old, { secret: SECRET.peer });
    await owner.clerk.put("payroll", "5000");
    await owner.clerk.put("later", "1");
    await owner.users.set("default", { read: ["public/"], write: [] });
    await owner.close();
    await old.stop(1);
    const directory = join(old.dataDir, "node-1");
    damage(directory);

    const dataDir = scratch();
    await restore(backupFromDirectory(directory, { salvage: true }), { dataDir, nodes: old.addresses });
    await old.start(1, { dataDir });
    const denied = clientOf(old, { secret: SECRET.client }).clerk.get("payroll");
    await expect(denied).rejects.toMatchObject({ code: "NOT_PERMITTED" });
    expect(await clientOf(old, { secret: SECRET.peer }).users.list()).toMatchObject([{ read, write: [] }]);
  });
});
