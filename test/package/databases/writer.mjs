// The load of cost.mjs: two writes a second.
if (process.argv[2] === "postgres") {
  const { Pool } = await import("pg");
  const pool = new Pool({ host: "postgres", user: "app" }).on("error", console.error);
  setInterval(() => pool.query("INSERT INTO writes DEFAULT VALUES"), 500);
} else {
  const { Redis } = await import("ioredis");
  const redis = new Redis({ host: "redis" }).on("error", console.error);
  setInterval(() => redis.incr("writes"), 500);
}
