/** The mistake is a lost update: two requests read the same count, and both write the next one. */
export async function countVisit(redis) {
  await redis.set("visits", Number(await redis.get("visits")) + 1);
}
