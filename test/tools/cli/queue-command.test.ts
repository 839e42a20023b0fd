// @module-tag slow
// `kvraft queue`, under a live worker.

import { expect, onTestFinished, test } from "vitest";

import { openQueue, TaskError } from "../../../queue/index.js";
import { connect, openStore } from "../../../server/index.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { QUIET } from "../../queue/story.js";

const SECRET = "the secret of the nodes in this test";

/** Each of these returns a Clerk, and a function that runs a command on its store. */
const STORES = {
  async "a directory"() {
    const dataDir = scratch();
    const kv = await openStore({ dataDir, shared: true });
    onTestFinished(() => kv.close());
    return { kv, run: (line: string) => kvraft([...line.split(" "), "--data-dir", dataDir]) };
  },
  async "a sharded cluster, as a user"() {
    const nodes = await TestNodes.start(1, { enableDataPersistence: false, secret: SECRET });
    const address = `127.0.0.1:${nodes.addresses[0]!.port}`;
    const client = connect(address, { secret: SECRET });
    onTestFinished(() => client[Symbol.asyncDispose]());
    await client.shards.init({ count: 4 });
    await client.shards.join("home", address);
    await openQueue(client.clerk, "hidden/mail").add(1);
    const prefixes = ["acme/", "bulk/"];
    const secret = (await client.users.set("on-call", { read: prefixes, write: prefixes }))!;
    return {
      kv: client.clerk,
      run: (line: string) => kvraft(line.split(" "), { KVRAFT_NODES: address, KVRAFT_SECRET: secret }),
    };
  },
};

test.each(Object.keys(STORES))("it shows and steers the queues of %s", async (kind) => {
  const { kv, run } = await STORES[kind]();
  const json = async (line: string) => JSON.parse((await run(`${line} --json`)).out);
  expect((await run("queue")).out).toBe("no queues\n");

  const mail = openQueue(kv, "acme/mail");
  for (const id of ["bad", "worse", "hangs"]) await mail.add({ to: `${id}\n` }, { id });
  for (const name of ["acme/mail/urgent", "acme/mail2", "bulk"]) {
    await openQueue(kv, name).add(1, { delayMs: 3_600_000 });
  }
  await kv.put("acme/files/.env", "");
  await new Promise((onHang) => {
    const handler = ({ id }) =>
      new Promise((_, reject) =>
        id === "hangs" ? onHang(null) : reject(new TaskError("HTTP 400\nforged", { retry: false })),
      );
    mail.work(handler, QUIET);
  });
  expect((await run("queue pause acme/mail")).out).toBe("paused, with 1 worker, 1 running and 0 ready\n");
  await mail.add({}, { id: "waits" });

  const { queues } = await json("queue");
  expect(queues.map(({ name }) => name)).toEqual(["acme/mail", "acme/mail/urgent", "acme/mail2", "bulk"]);
  expect(queues[0]).toMatchObject({ ready: 1, running: 1, dead: 2, paused: true, workers: [{ pid: process.pid }] });
  expect((await run("queue list acme/mail2")).out).toMatch(/^queue +ready .*\nacme\/mail2 +0 +1 +0 +0 +- +0\n$/);
  expect((await run("queue status acme/mail")).out).toMatch(new RegExp(`paused\n\nworker.*\n\\S+:${process.pid} +1 `));
  expect((await run("queue tasks acme/mail --limit 3")).out.split("\n")).toEqual([
    expect.stringMatching(/^id +state +time +attempt +worker +data$/),
    expect.stringMatching(/^hangs +running +for \w+ +1 +\S+:\d+ +{"to":"hangs\\n"}$/),
    expect.stringMatching(/^waits +ready /),
    expect.stringMatching(/^bad +dead /),
    String.raw`  TaskError: HTTP 400\nforged`,
    "there are more; raise --limit, or choose a --state",
    "",
  ]);

  expect(await json("queue retry acme/mail bad")).toMatchObject({ retried: 1 });
  expect(await json("queue retry acme/mail --all")).toMatchObject({ retried: 1 });
  expect(await run("queue retry acme/mail bad")).toMatchObject({ code: 1 });
  expect(await json("queue remove acme/mail hangs")).toMatchObject({ removed: true });
  expect(await run("queue remove acme/mail hangs")).toMatchObject({ code: 1, err: 'no task "hangs"\n' });
  expect((await run("queue clear acme/mail --state ready")).out).toBe("removed 3 ready tasks\n");
  expect((await run("queue resume acme/mail")).out).toBe("resumed\n");
  expect(await json("queue tasks acme/mail")).toEqual({ name: "acme/mail", tasks: [], more: false });
});

test.each([
  ["queue acme/mail", "unknown action"],
  ["queue tasks", "needs the name"],
  ["queue clear acme/mail", "needs --state"],
  ["queue clear acme/mail order-7 --state ready", "an argument too many"],
  ["queue remove acme/mail", "needs the id"],
  ["queue retry acme/mail", "or --all"],
  ["queue remove acme/mail order-7 --state dead", "takes no --state"],
  ["queue tasks acme/mail --state waiting", "--state"],
])("%s is refused before it opens a store", async (line, problem) => {
  const outcome = await kvraft([...line.split(" "), "--data-dir", scratch()]);
  expect(outcome).toMatchObject({ code: 2, err: expect.stringContaining(problem) });
});
