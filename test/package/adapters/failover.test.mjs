// Three processes share sessions, a rate limit and two caches, as an ordinary user, while the cluster's leader is
// killed.
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { connect } from "kvraft/server";
import { expect, onTestFinished, test } from "vitest";

const SECRET = "the secret of the three nodes";
const ROUNDS = 60;
const LIMIT = 100;

function start(file, args, env) {
  const child = fork(file, args, { env: { ...process.env, ...env }, execArgv: [] });
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
}

/** These lie below the ephemeral range, so no other program is given one of them while the nodes start. */
const PORTS = [7261, 7262, 7263];

/**
 * Returns the nodes' processes, an operator's client, and the environment of a user that may use the keys under shop/.
 */
async function startCluster() {
  const dataDir = mkdtempSync(join(tmpdir(), "kvraft-adapters-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true, maxRetries: 5 }));
  const KVRAFT_NODES = PORTS.map((port, index) => `${index + 1}=127.0.0.1:${port}`).join(",");
  const nodes = ["1", "2", "3"].map((id) => {
    const args = ["serve", "--myid", id, "--data-dir", dataDir, "--log-level", "error"];
    return start("node_modules/kvraft/kvraft.cjs", args, { KVRAFT_NODES, KVRAFT_SECRET: SECRET });
  });
  const operator = connect(KVRAFT_NODES, { secret: SECRET, connectTimeoutMs: Infinity });
  onTestFinished(() => operator.close({ timeoutMs: 5000 }));
  const secret = await operator.users.set("shop", { read: ["shop/"], write: ["shop/"] }, { timeoutMs: 90_000 });
  return { nodes, operator, env: { KVRAFT_NODES, KVRAFT_SECRET: secret } };
}

/** Returns the leader's id. A busy machine may cause an election at any time, so this waits for its end. */
async function leaderOf(operator) {
  for (;;) {
    const found = (await operator.status()).find(({ status }) => status?.groups.kv.role === "leader");
    if (found !== undefined) return found.status.id;
    await sleep(100);
  }
}

test("three processes lose no visit, count and write in a failover", async () => {
  const { nodes, operator, env } = await startCluster();
  const shops = [0, 1, 2].map(() => start("shop.mjs", [String(LIMIT)], env));
  const ports = await Promise.all(shops.map(async (shop) => (await once(shop, "message"))[0]));
  const call = (shop, path, cookie = "") =>
    fetch(`http://127.0.0.1:${ports[shop % 3]}${path}`, { headers: { cookie } });
  const json = async (...args) => (await call(...args)).json();

  const [cookie] = (await call(0, "/visit")).headers.get("set-cookie").split(";");
  const leader = (await leaderOf(operator)) - 1;
  const limited = [];
  for (let round = 0; round < ROUNDS; round++) {
    const calls = Promise.all([
      json(round, "/visit", cookie),
      json(round, `/set/item${round}`).then(() => json(round + 1, `/get/item${round}`)),
      ...[0, 1, 2].map((shop) => call(shop, "/limited")),
    ]);
    if (round === 20) setTimeout(() => nodes[leader].kill("SIGKILL"), 3);
    const [visits, values, ...responses] = await calls;
    expect(visits).toBe(round + 2);
    expect(values).toEqual([{ key: `item${round}` }, { key: `item${round}` }]);
    limited.push(...responses);
  }
  expect(nodes[leader].signalCode).toBe("SIGKILL");

  const admitted = await Promise.all(limited.filter(({ ok }) => ok).map((response) => response.json()));
  expect(admitted.sort((a, b) => a - b)).toEqual(Array.from({ length: LIMIT }, (_, index) => index + 1));
  expect(limited.at(-1).status).toBe(429);
  expect(Number(limited.at(-1).headers.get("retry-after"))).toBeGreaterThan(480);

  const updates = Array.from({ length: ROUNDS }, (_, round) => `update item${round}`);
  for (const shop of [0, 1, 2]) await expect.poll(() => json(shop, "/changed"), { timeout: 20_000 }).toEqual(updates);

  expect(await json(1, "/visits", cookie)).toBe(ROUNDS + 1);
  await call(0, "/logout", cookie);
  expect(await json(2, "/visits", cookie)).toBe(0);
});
