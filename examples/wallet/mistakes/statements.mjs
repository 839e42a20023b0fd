import { setTimeout as sleep } from "node:timers/promises";

/** The mistake: without the fencing token, a holder that has lost its lock overwrites a newer statement. */
export async function publishStatement(pool) {
  const { rows } = await pool.query("SELECT balance FROM wallet");
  await sleep(300);
  await pool.query("UPDATE wallet SET statement = $1", [rows[0].balance]);
}
