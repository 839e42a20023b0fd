// The files of the shop example on a real cluster, with real processes and sockets.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { createInterface } from "node:readline";

import { connect, startNode } from "kvraft/server";

import { checkCharges, purchase, request } from "./node_modules/kvraft/examples/shop/customers.mjs";

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

const nodes = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: "127.0.0.1", port }));
const KVRAFT_NODES = nodes.map(({ id, host, port }) => `${id}=${host}:${port}`).join();
await Promise.all(nodes.map(({ id }) => startNode({ nodes, myid: id, enableDataPersistence: false })));
const { clerk } = connect(KVRAFT_NODES);

async function start(file, env) {
  const options = { env: { KVRAFT_NODES, PORT: "0", ...env }, stdio: ["ignore", "pipe", "inherit"] };
  const child = spawn(process.execPath, [`node_modules/kvraft/examples/shop/${file}`], options);
  process.on("exit", () => child.kill("SIGKILL"));
  const [line] = await once(createInterface(child.stdout), "line");
  return { child, url: `http://127.0.0.1:${line.split(" ").at(-1)}` };
}

const payments = await start("payments.mjs");
const webs = await Promise.all([1, 2].map(() => start("server.mjs", { PAYMENTS_URL: payments.url })));
let turn = 0;
const send = (path, ...rest) => request(webs[turn++ % 2].url + path, ...rest).catch(() => send(path, ...rest));

const carts = ["c1", "c2", "c3"];
await Promise.all(carts.map((cart) => purchase(send, cart, 2)));
await checkCharges(clerk, carts);
for (const { child } of webs) {
  child.kill("SIGTERM");
  assert.deepEqual(await once(child, "exit"), [0, null]);
}
console.log("the shop works on a real cluster");
process.exit(0);
