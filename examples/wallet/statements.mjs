import { setTimeout as sleep } from "node:timers/promises";

/** The read stores the fencing token, so from then on Postgres refuses the write of every earlier holder. */
export async function publishStatement(pool, token) {
  const { rows } = await pool.query("UPDATE wallet SET token = $1 WHERE token <= $1 RETURNING balance", [token]);
  if (rows.length === 0) return;
  await sleep(300); // This stands for slow work, such as rendering a document.
  await pool.query("UPDATE wallet SET statement = $1 WHERE token = $2", [rows[0].balance, token]);
}
