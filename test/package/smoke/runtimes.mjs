// The program that runs on Node, Bun and Deno: a durable store, and a cluster whose watch and lock outlast a failover.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { connect, openStore, startNode } from "kvraft/server";

// Each runtime has its own UTF-8 encoder, with other paths for long text.
const LONG_TEXT = "Жизнь".repeat(300);

async function useStore(dataDir) {
  for (const visits of [1, 2]) {
    const store = await openStore({ dataDir });
    assert.equal(await store.increment("visits"), visits);
    await store.append("text", LONG_TEXT);
    await store.append("text", "");
    assert.equal(await store.get("text"), LONG_TEXT.repeat(visits));
    await assert.rejects(openStore({ dataDir }), { name: "DirectoryLockedError" });
    await store.close();
  }
}

async function freeAddresses(ids) {
  const servers = ids.map(() => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = ids.map((id, i) => ({ id, host: "127.0.0.1", port: servers[i].address().port }));
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return addresses;
}

/** Each write needs a leader, so this waits for one. */
async function leaderOf(nodes, clerk) {
  for (;;) {
    await clerk.increment("attempts");
    const leader = nodes.find((node) => node.status().groups.kv.role === "leader");
    if (leader !== undefined) return leader;
  }
}

async function useCluster(dataDir) {
  const addresses = await freeAddresses([1, 2, 3]);
  const nodes = await Promise.all(addresses.map(({ id }) => startNode({ nodes: addresses, myid: id, dataDir })));
  const client = connect({ nodes: addresses, connectTimeoutMs: Infinity });
  const { clerk } = client;
  const { revision } = await clerk.list("orders/");
  const watch = clerk.watch("orders/", { from: revision + 1 })[Symbol.asyncIterator]();
  const order = async (value) => {
    const next = watch.next();
    await clerk.put("orders/1", value);
    assert.equal((await next).value.changes[0].entry.value, value);
  };

  const lock = await clerk.lock("nightly", { ttlMs: 600_000 });
  await order("before the failover");
  const leader = await leaderOf(nodes, clerk);
  await leader.close();
  await order("after the failover");
  assert.equal(await clerk.tryLock("nightly"), null);
  await lock.release();
  assert.ok(await clerk.withLock("nightly", ({ token }) => token > lock.token));

  await client.close();
  await Promise.all(nodes.filter((node) => node !== leader).map((node) => node.close()));
}

const folder = mkdtempSync(join(tmpdir(), "kvraft-runtimes-"));
await useStore(join(folder, "store"));
await useCluster(join(folder, "cluster"));
rmSync(folder, { recursive: true });
console.log("the store, the failover, the watch and the lock work");
