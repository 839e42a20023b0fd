// A web shop on three nodes that share their state, without a database beside them. Any node answers any request. One
// of them is stopped in the middle of a sale, and nothing is sold twice: an order and what is left in stock change as
// one. Needs Express: npm install express
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import express from "express";
import { startNode } from "kvraft/server";

/** One server of the shop: a node of the cluster with HTTP in front. In production, one on each machine. */
async function startServer(id) {
  const node = await startNode({ nodes, myid: id, dataDir });
  const app = express();
  app.post("/buy/:item/:customer", async (request, response) => {
    const { item, customer } = request.params;
    // A customer may buy the same item again, so each order has a key of its own.
    const orderId = randomUUID();
    // Runs again where another customer was quicker, so it does nothing else.
    const buy = async (tx) => {
      const left = Number(await tx.get(`stock/${item}`));
      if (left === 0) return false;
      tx.put(`stock/${item}`, String(left - 1));
      tx.put(`orders/${item}/${customer}/${orderId}`, new Date().toISOString());
      return true;
    };
    const isSold = await node.clerk.transaction(buy, { timeoutMs: 5000 });
    response.status(isSold ? 201 : 409).json({ isSold, node: id });
  });
  const http = app.listen(0, "127.0.0.1");
  await once(http, "listening");
  const url = `http://127.0.0.1:${http.address().port}`;
  const stop = async () => {
    http.close();
    http.closeAllConnections();
    await node.close();
  };
  return { node, stop, url };
}

const dataDir = await mkdtemp(join(tmpdir(), "kvraft-express-"));
const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7240 + id }));
const servers = await Promise.all(nodes.map(({ id }) => startServer(id)));
await servers[0].node.clerk.put("stock/lamp", "10");

// Three customers take turns, so each buys several times.
let requests = 0;
const buy = async ({ url }) => {
  const response = await fetch(`${url}/buy/lamp/${++requests % 3}`, { method: "POST" });
  return (await response.json()).isSold;
};
const first = await Promise.all(servers.flatMap((server) => [buy(server), buy(server)]));
const leader = servers[0].node.leaderOf("kv") - 1;
console.log(`${first.length} lamps are sold by three servers at once; now node ${leader + 1}, which leads, is stopped`);
const [stopped] = servers.splice(leader, 1);
await stopped.stop();
const second = await Promise.all(servers.flatMap((server) => [1, 2, 3, 4].map(() => buy(server))));
const sold = [...first, ...second].filter(Boolean).length;
const { entries: orders } = await servers[0].node.clerk.list("orders/lamp/");
console.log(`${requests} requests wanted one of 10 lamps: ${sold} were sold, and there are ${orders.length} orders`);
assert.deepEqual([sold, orders.length], [10, 10]);

await Promise.all(servers.map((server) => server.stop()));
await rm(dataDir, { recursive: true });
