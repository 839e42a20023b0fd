/** INCR is atomic, so no visit is lost. One whose reply is lost may count twice, which a statistic can bear. */
export async function countVisit(redis) {
  await redis.incr("visits");
}
