/** The id commits together with the money, so a caller that has got no reply can safely repeat the deposit. */
export async function deposit(pool, id, cents) {
  await pool.query(
    `WITH booked AS (INSERT INTO deposits VALUES ($1) ON CONFLICT DO NOTHING RETURNING id)
     UPDATE wallet SET balance = balance + $2 FROM booked`,
    [id, cents],
  );
}
