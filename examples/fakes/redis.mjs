// A fake Redis for `simulateStore`. It needs no package.

/** Starts an empty Redis on port 6379 of the host `name`. It accepts every password. Resolves to its machine. */
export async function startRedis(cluster, { name = "redis" } = {}) {
  const machine = cluster.run(new URL("redis-server.mjs", import.meta.url), { name, crashes: false });
  await machine.listening();
  return machine;
}
