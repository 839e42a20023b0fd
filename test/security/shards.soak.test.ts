import { expect, onTestFinished, test } from "vitest";

import { connect, type KvClient, type KvNode, type NodeOptions } from "../../server/index.js";
import { TestNodes } from "../harness/process/nodes.js";
import { folderAt, shardedStory } from "../harness/sim/sharded-nodes.js";
import { Authority } from "../transport/certificates.js";

const DENIED = { code: "NOT_PERMITTED" };
const namesAt = async (client: KvClient) => (await client.users.list()).map(({ name }) => name);

test(
  "a change of a user reaches every cluster of the store, or names those that it missed",
  shardedStory(async (nodes) => {
    const owner = await nodes.startStore();
    await owner.shards.join("home", nodes.addresses([1]));
    const home = owner;
    const east = nodes.connect([2]);
    const west = nodes.connect([3]);
    const keys = await Promise.all(["home", "east", "west"].map(async (name) => `${await folderAt(owner, name)}/k`));
    const old = (await owner.users.set("ada", { role: "operator", write: [""] }))!;
    const secret = (await nodes.connect([1], { secret: old }).users.set("ada", { newSecret: true }))!;
    for (const key of keys) await nodes.connect([1], { secret }).clerk.put(key, "v");
    await expect(nodes.connect([3], { secret: old }).ready()).rejects.toMatchObject({ code: "REFUSED" });

    nodes.machines.crash(3);
    const missed = { message: expect.stringMatching(/has not reached group west at s2:7000.*repeat it/) };
    await expect(owner.users.set("web")).rejects.toMatchObject(missed);
    await expect(owner.users.remove("ada")).rejects.toMatchObject(missed);
    for (const client of [home, east]) expect(await namesAt(client)).toEqual(["default"]);
    await nodes.start([3]);
    expect(await owner.users.set("web")).toMatch(/^web:/);
    await owner.users.remove("ada");
    for (const client of [home, east, west]) expect(await namesAt(client)).toEqual(["default", "web"]);
    await expect(owner.users.remove("ada")).rejects.toMatchObject({ code: "NO_SUCH_USER" });
  }),
);

test(
  "a joining cluster gets the store's users, and cannot bring its own",
  shardedStory(async (nodes) => {
    const owner = await nodes.startStore();
    const secret = (await owner.users.set("web", { write: [""] }))!;
    await owner.users.remove("default");
    const servers = await nodes.start([4]);
    const north = nodes.connect([4]);
    await north.users.set("eve", { role: "operator" });
    const refusal = { code: "GROUP_IN_USE", message: expect.stringContaining('user "eve"') };
    await expect(owner.shards.join("north", servers)).rejects.toMatchObject(refusal);
    await north.users.remove("eve");
    await owner.shards.join("north", servers, { dryRun: true });
    expect(await namesAt(north)).toEqual(["default"]);
    await owner.shards.join("north", servers);
    expect(await north.users.list()).toEqual(await owner.users.list());
    await nodes.connect([1], { secret }).clerk.put(`${await folderAt(owner, "north")}/k`, "v");
  }),
);

test("certificates of one authority work in all clusters of a store", async () => {
  const authority = new Authority("the store's");
  const tlsOf = (name: string, by = authority) => by.issue(name);
  const start = async (options: Partial<NodeOptions>) => (await TestNodes.start(1, options)).node(1);
  const addressOf = ({ address }: KvNode) => `${address.host}:${address.port}`;
  const home = await start({ tls: tlsOf("1") });
  const east = await start({ tls: tlsOf("1"), clusterId: "east" });
  const foreign = await start({ tls: tlsOf("1", new Authority("another")) });
  const as = (name: string): KvClient => {
    const client = connect(addressOf(home), { tls: tlsOf(name) });
    onTestFinished(() => client.close());
    return client;
  };
  const owner = as("1");
  await owner.shards.init({ count: 2 });
  await owner.users.set("web", { write: ["app/"] });
  await expect(owner.shards.join("foreign", addressOf(foreign))).rejects.toThrow(/group foreign at .*certificate/s);
  await owner.shards.join("east", addressOf(east), { clusterId: "east" });
  const { clerk } = as("web");
  await clerk.put("app/k", "v");
  await expect(clerk.put("other/k", "v")).rejects.toMatchObject(DENIED);
  expect(await home.clerk.get("app/k")).toBe("v");

  await expect(as("web").shards.leave("east", { abandon: true })).rejects.toMatchObject(DENIED);
  await owner.shards.join("home", addressOf(home));
  await east.close({ timeoutMs: 0 });
  expect((await owner.shards.leave("east", { abandon: true })).abandoned!.lost).toMatchObject([{ to: "home" }]);
  await clerk.put("app/k", "new");
});
