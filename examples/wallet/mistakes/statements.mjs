import { setTimeout as sleep } from "node:timers/promises";

/** The mistake: without the fencing token, a holder that has lost its lock uses the same number as the next one. */
export async function publishStatement(pool) {
  const { rows } = await pool.query("SELECT * FROM wallet");
  await sleep(500);
  await pool.query(
    `WITH issued AS (UPDATE wallet SET last_statement = $1 RETURNING last_statement)
     INSERT INTO statements SELECT last_statement, $2 FROM issued`,
    [rows[0].last_statement + 1, rows[0].balance],
  );
}
