// Two instances of the wallet under random faults, with a fake Postgres and a fake Redis.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { startPostgres } from "../fakes/postgres.mjs";
import { startRedis } from "../fakes/redis.mjs";
import { checkWallet, visitAndDeposit } from "./customers.mjs";

const CUSTOMERS = 20;
const CHAOS_MS = 10_000;

const file = (name) => new URL(name, import.meta.url);

/** `modules` may replace one of the wallet's files. */
export async function walletScenario(cluster, modules) {
  await startPostgres(cluster, { sql: readFileSync(file("schema.sql"), "utf8") });
  await startRedis(cluster);
  const env = { PORT: "80", DATABASE_URL: "postgres://wallet@postgres", REDIS_URL: "redis://redis" };
  for (const name of ["web1", "web2"]) await cluster.run(file("server.mjs"), { name, env, modules }).listening();

  const pickUrl = () => `http://web${cluster.random.int(1, 2)}`;
  const customers = Array.from({ length: CUSTOMERS }, async (_, id) => {
    // Arrivals fall on half seconds, so that some coincide.
    await sleep(500 * cluster.random.int(0, CHAOS_MS / 500));
    await visitAndDeposit(pickUrl, id);
  });
  await Promise.all([cluster.chaos(CHAOS_MS), ...customers]);
  await checkWallet(pickUrl, CUSTOMERS);
}
