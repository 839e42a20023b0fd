// @module-tag slow

// `kvraft usage`, `locks` and `leases`, for an operator and for a user, on a plain and a sharded store.
import { hostname } from "node:os";

import { expect, onTestFinished, test } from "vitest";

import { connect } from "../../../server/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { TestNodes } from "../../harness/process/nodes.js";
import { auditTrail } from "../../security/audit-trail.js";

const SECRET = "the secret of the nodes in this test";

test.each(["plain", "sharded"])("usage, locks and leases of a %s store", async (kind) => {
  const trail = auditTrail();
  const nodes = await TestNodes.start(1, { enableDataPersistence: false, secret: SECRET, logger: trail.logger });
  const address = `127.0.0.1:${nodes.addresses[0]!.port}`;
  const open = (secret: string) => {
    const client = connect(address, { secret });
    onTestFinished(() => client[Symbol.asyncDispose]());
    return client;
  };
  const { clerk, shards, users } = open(SECRET);
  if (kind === "sharded") {
    await shards.init({ count: 4 });
    await shards.join("home", address);
  }
  const prefixes = ["app/", "app/a/", "locks/app/"];
  const webSecret = (await users.set("web", { read: prefixes, write: prefixes }))!;
  const web = open(webSecret).clerk;
  const run = (line: string, secret = SECRET) =>
    kvraft(line.split(" "), { KVRAFT_NODES: address, KVRAFT_SECRET: secret });
  const json = async (line: string, secret?: string) => JSON.parse((await run(`${line} --json`, secret)).out);

  await Promise.all([clerk.put("app/a/1", "12345"), clerk.put("app/b", new Uint8Array(100))]);
  await Promise.all([clerk.put("sess:1", "x"), clerk.put("sess:\u001b[2J\n", "y")]);
  expect(await json("usage --limit 2")).toMatchObject({
    keys: 4,
    prefixes: [
      { prefix: "app/", keys: 2, bytes: 117 },
      { prefix: "sess:", keys: 2 },
    ],
    largest: [{ key: "app/b", bytes: 105 }, { key: "app/a/1" }],
  });
  expect((await run("usage")).out).toContain(String.raw`sess:\u001b[2J\n`);
  expect(await json("usage", webSecret)).toMatchObject({ keys: 2, readable: ["app/", "locks/app/"] });
  await clerk.put("app/b", new Uint8Array(50 << 10));
  await clerk.put("app/b", "");
  for (const secret of [SECRET, webSecret]) {
    expect((await run("usage", secret)).out).toMatch(/^history of the whole store: 5\d\.\d KiB$/m);
  }
  // A sharded store shows it for the node and for the shard group.
  expect((await run("status")).out.match(/ % .* 5\d\.\d KiB/g)).toHaveLength(kind === "sharded" ? 2 : 1);
  expect(await run("usage sess:", webSecret)).toMatchObject({ code: 0, err: expect.stringContaining("may read none") });

  const leader = await web.elect("app/boss", "me");
  await Promise.all([clerk.semaphore("pool", 2), clerk.semaphore("pool", 2), clerk.lock("pool/inner")]);
  clerk.semaphore("pool", 2).catch(() => {});
  const here = { host: hostname().slice(0, 64), pid: process.pid, ageMs: expect.any(Number) };
  const boss = { name: "app/boss", waiters: 0, holders: [{ ...here, token: leader.token, value: "me" }] };
  const pool = { name: "pool", waiters: 1, holders: [here, here] };
  await expect
    .poll(async () => (await json("locks pool")).locks)
    .toContainEqual(expect.objectContaining({ waiters: 1 }));
  const { locks } = await json("locks");
  expect(locks.toSorted((a, b) => a.name.localeCompare(b.name))).toMatchObject([boss, pool, { name: "pool/inner" }]);
  expect(await json("locks --limit 1")).toMatchObject({ locks: [boss], more: true });
  expect(await json("locks", webSecret)).toMatchObject({ locks: [boss], more: false });

  const own = await web.lease({ folder: "app" });
  const empty = await web.lease({ folder: "app" });
  const foreign = await clerk.lease({ folder: "other" });
  await Promise.all([web.put("app/x", "", { lease: own }), web.put("app/y", "", { lease: own })]);
  await Promise.all([clerk.put("other/z", "", { lease: foreign }), clerk.lease({ folder: "other" })]);
  expect((await json("leases")).leases).toHaveLength(4);
  expect((await json("leases", webSecret)).leases).toMatchObject([
    { id: String(own.id), owner: "web", keys: 2, firstKey: "app/x" },
    { id: String(empty.id), keys: 0 },
  ]);
  expect(await run(`leases revoke ${foreign.id}`, webSecret)).toMatchObject({ code: 4 });
  expect(await run("leases revoke x")).toMatchObject({ code: 2 });
  for (const { id } of [own, foreign]) expect(await run(`leases revoke ${id}`)).toMatchObject({ code: 0 });
  expect(await run(`leases revoke ${own.id}`)).toMatchObject({ code: 1, err: `no lease ${own.id}\n` });
  expect(await clerk.entry("app/x")).toBeNull();
  expect(trail.of("").filter((line) => line.startsWith("revoke"))).toEqual([
    `revoke lease ${own.id} of user "web" (in group kv)`,
  ]);
});
