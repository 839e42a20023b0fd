/** The mistake: if the update commits but its reply is lost, the caller's retry books the money again. */
export async function deposit(pool, _id, cents) {
  await pool.query("UPDATE wallet SET balance = balance + $1", [cents]);
}
