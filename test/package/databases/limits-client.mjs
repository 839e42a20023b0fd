// The program that limits.mjs runs.
import { Pool } from "pg";

const pool = new Pool({ connectionString: "postgres://app@postgres" });
const select = (client) => client.query("SELECT $1::integer", [1]);
const fiveAtOnce = (work) => Promise.all(Array.from({ length: 5 }, work));

async function transaction(body) {
  const client = await pool.connect();
  await client.query("BEGIN");
  await body(client);
  await client.query("COMMIT");
  client.release();
}

const SCENARIOS = {
  withinLimits: () => transaction(select).then(() => fiveAtOnce(() => select(pool))),
  overlap: () => fiveAtOnce(() => transaction(select)),
  advisoryLock: () => fiveAtOnce(() => pool.query("SELECT pg_advisory_lock($1)", [1])),
  poolInTransaction: () => transaction(() => select(pool)),
};
await SCENARIOS[process.env.SCENARIO]();
await pool.end();
