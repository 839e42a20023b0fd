// Exercises the Clerk's multi-key and coordination features, from a node and from a client.
import assert from "node:assert/strict";

import { connect, startNode } from "kvraft/server";

const nodes = [{ id: 1, host: "127.0.0.1", port: 7190 }];
const node = await startNode({ nodes, myid: 1, enableDataPersistence: false });
const client = connect({ nodes });

for (const clerk of [node.clerk, client.clerk]) {
  const lock = await clerk.elect("boss", "ada", { ttlMs: 5000 });
  assert.equal(await clerk.tryLock("boss"), null);
  for await (const holder of clerk.observe("boss")) {
    assert.deepEqual(holder, { token: lock.token, value: "ada" });
    break;
  }
  await lock.release();
  await clerk.put("a/1", new Uint8Array([1, 2]), { ttlMs: 60_000 });
  const { entries, revision } = await clerk.list("a/", { limit: 10 });
  assert.deepEqual(entries[0]?.value, new Uint8Array([1, 2]));
  assert.equal(await clerk.transaction((tx) => tx.get("a/2")), "");
  assert.equal((await clerk.compare([["a/2", "version", "=", 0]], [["put", "a/2", "x"]])).ok, true);
  for await (const { changes } of clerk.watch("a/", { from: revision + 1 })) {
    assert.equal(changes[0]?.type, "put");
    break;
  }
  assert.equal(await clerk.deleteRange("a/"), 2);
  const dueMs = await new Promise((resolve) => {
    const job = clerk.every("job", 100, (run) => {
      resolve(run.dueMs);
      void job.close();
    });
  });
  assert.equal(Number(dueMs) % 100, 0);
  const matchMs = await new Promise((resolve) => {
    const job = clerk.every("calendar", { cron: "* * * * * *", timeZone: "Europe/Berlin" }, (run) => {
      resolve(run.dueMs);
      void job.close();
    });
  });
  assert.equal(Number(matchMs) % 1000, 0);
}
await client.close();
await node.close();
console.log("locks, elections, jobs, lists, transactions and watches work");
