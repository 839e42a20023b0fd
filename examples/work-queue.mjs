// A work queue: a sign-up adds its welcome mail in the same transaction, and a worker sends it. A mail that fails is
// retried, and each is counted exactly once. docs/use/queue.md is the guide.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import { openQueue } from "kvraft/queue";
import { incrementOnCommit, openStore } from "kvraft/server";

// In production, pass a dataDir, or use the `clerk` of `connect()`.
const kv = await openStore();
const mail = openQueue(kv, "acme/mail");
const USERS = 20;

for (let user = 1; user <= USERS; user++) {
  await kv.transaction(async (tx) => {
    tx.put(`acme/users/${user}`, "new");
    await mail.add({ user }, { tx, id: `welcome-${user}` });
  });
}

async function welcome({ data, attempt, signal, finish }) {
  await sleep(10, undefined, { signal });
  if (data.user === 1 && attempt === 1) throw new Error("the mail server is busy");
  await finish((tx) => {
    tx.put(`acme/users/${data.user}`, "welcomed");
    incrementOnCommit(tx, "acme/sent");
  });
}
const onError = (error, task) => console.log(`${task?.id ?? "the store"} has failed: ${error.message}`);
const worker = mail.work(welcome, { concurrency: 4, backoffMs: 100, onError });

for await (const { values } of kv.follow("acme/sent")) if (Number(values.get("acme/sent")) === USERS) break;
await worker.close();
assert.deepEqual(await mail.counts(), { ready: 0, delayed: 0, running: 0, dead: 0 });
console.log(`all ${USERS} mails are sent`);
await kv.close();
