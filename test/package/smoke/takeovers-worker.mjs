// One process of takeovers.mjs. It makes the calls on its standard input, and any error or failed assertion ends it.
import assert from "node:assert/strict";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import { openStore } from "kvraft/server";

// A short log makes owners also die during snapshots.
const kv = await openStore({ dataDir: process.argv[2], shared: true, maxRaftState: "512KiB" });
const ending = new AbortController();
const { signal } = ending;

async function watchTickets() {
  let last;
  for await (const { changes } of kv.watch("ticket", { signal })) {
    const ticket = Number(changes[0].entry.value);
    if (last !== undefined) assert.equal(ticket, last + 1, "the watch has missed or repeated a change");
    last = ticket;
  }
}

/** A holder must not see a later holder's token unless its signal has told it of the loss. */
async function contend() {
  for (;;) {
    const lock = await kv.lock("contended", { ttlMs: 500, signal });
    await kv.put("token", String(lock.token));
    await sleep(100);
    const seen = Number(await kv.get("token"));
    assert.ok(seen <= lock.token || lock.signal.aborted, "a lock has two holders");
    await lock.release();
  }
}

const ownName = `own-${crypto.randomUUID()}`;
const own = await kv.lock(ownName, { ttlMs: 120_000 });
const tasks = [watchTickets(), contend()].map((task) =>
  task.catch((error) => assert.equal(error.code, "ABORTED", error)),
);

async function end(how) {
  assert.ok(!own.signal.aborted && (await kv.tryLock(ownName)) === null, "a living process has lost its lock");
  ending.abort();
  await Promise.all(tasks);
  if (how === "close") await kv.close();
}

createInterface({ input: process.stdin }).on("line", async (line) => {
  const { id, method, args, end: how } = JSON.parse(line);
  if (how === undefined) {
    console.log(JSON.stringify({ id, result: await kv[method](...args) }));
  } else {
    await end(how);
  }
});
