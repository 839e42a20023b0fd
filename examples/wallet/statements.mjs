import { setTimeout as sleep } from "node:timers/promises";

/** The read stores the fencing token, so from then on Postgres refuses the write of every earlier holder. */
export async function publishStatement(pool, token) {
  const { rows } = await pool.query("UPDATE wallet SET token = $1 WHERE token <= $1 RETURNING *", [token]);
  if (rows.length === 0) return;
  await sleep(500); // This stands for slow work, such as rendering a document.
  await pool.query(
    `WITH issued AS (UPDATE wallet SET last_statement = $1 WHERE token = $3 RETURNING last_statement)
     INSERT INTO statements SELECT last_statement, $2 FROM issued`,
    [rows[0].last_statement + 1, rows[0].balance, token],
  );
}
