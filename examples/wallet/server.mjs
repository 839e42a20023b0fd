// A wallet, of which any number of instances may run. It books deposits in Postgres, counts visits in Redis, and
// issues numbered statements under a kvraft lock. It knows nothing of the simulator.
// Its settings are HOST, PORT, DATABASE_URL, REDIS_URL, and the KVRAFT_* variables that `connect` reads.
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

import { Redis } from "ioredis";
import { connect } from "kvraft/server";
import { Pool } from "pg";

import { deposit } from "./deposits.mjs";
import { publishStatement } from "./statements.mjs";
import { countVisit } from "./visits.mjs";

const { HOST, PORT, DATABASE_URL, REDIS_URL } = process.env;
const report = (error) => console.error(error.message);

const { clerk } = connect();
const redis = new Redis(REDIS_URL, { commandTimeout: 1000 }).on("error", report);
const pool = new Pool({ connectionString: DATABASE_URL, connectionTimeoutMillis: 1000, query_timeout: 1000 });
pool.on("error", report);

async function summary() {
  const sql = "SELECT balance, ARRAY(SELECT to_json(s) FROM statements s ORDER BY number) AS statements FROM wallet";
  const { rows } = await pool.query(sql);
  return { ...rows[0], visits: Number(await redis.get("visits")) };
}

async function route({ method, url }) {
  if (method === "GET" && url === "/") return [200, await summary()];
  const [, id, cents] = /^\/deposits\/([\w-]+)\?cents=(\d{1,6})$/.exec(url) ?? [];
  if (method === "PUT" && id) {
    await deposit(pool, id, Number(cents));
  } else if (method === "POST" && url === "/visits") {
    await countVisit(redis);
  } else {
    return [404, { error: "use GET /, POST /visits or PUT /deposits/ID?cents=N" }];
  }
  return [200, {}];
}

const server = createServer(async (request, response) => {
  const [status, body] = await route(request).catch((error) => {
    report(error);
    return [503, { error: "try again" }];
  });
  response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
});
server.listen(PORT, HOST, () => console.log(`listening on port ${server.address().port}`));

for (;;) {
  await clerk.withLock("statement", { ttlMs: 1000 }, ({ token }) => publishStatement(pool, token)).catch(report);
  await sleep(200);
}
