// Prints what Postgres and Redis answer. real.mjs compares its output on the fakes with that on the real servers.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import { Redis } from "ioredis";
import { Client } from "pg";

async function show(what, promise) {
  console.log(what, JSON.stringify(await promise.catch((error) => error.code ?? error.message)));
}

const [first, second, lost] = [1, 2, 3].map(() => new Client(process.env.DATABASE_URL).on("error", () => {}));
for (const client of [first, second, lost]) await client.connect();
function query(client, text, values, name) {
  const result = client.query({ text, values, name }).then(({ rows, rowCount }) => [rows, rowCount]);
  return show(text, result);
}
const insert = (client, n) => query(client, "INSERT INTO probe VALUES ($1)", [n], "insert");

await query(first, "CREATE TABLE probe (n integer PRIMARY KEY)");
await insert(first, 1);
await insert(second, 1);
await insert(second, 2);
await query(first, "SELEC $1", [1]);
await query(first, "SELECT 1 / 0");
await query(first, "SELECT md5($1)", ["é".repeat(100_000)]);
for (const numbers of [[3], [4, 1, 5]]) {
  await query(first, "BEGIN");
  for (const n of numbers) await insert(first, n);
  await query(first, "COMMIT");
}
await query(lost, "BEGIN");
await insert(lost, 6);
await insert(lost, 7);
const blocked = insert(first, 6);
await sleep(50);
lost.connection.stream.destroy();
await blocked;
await query(second, "SELECT n FROM probe ORDER BY n");
await Promise.all([first.end(), second.end()]);

const COMMANDS = `ping; ping é; get; get a; set a 1 XX; set a 1 NX; set a 2 NX; set a 3 GET; setnx a 4; incr a; decr a;
  incrby a 5; decrby a 2; incrby a x; ttl a; pttl none; set a 1 EX 0; mget a none; exists a none; del a a; expire a 1;
  hset h f 1 g 2; hset h f 3; hincrby h f 2; hget h f; hget h none; hdel h g none; hgetall h; get h; mget h;
  sadd s 1 2 2; srem s 1 3; smembers s; sismember s 2; scard s; srem s 2; exists s; exec; discard;
  rpush l a b c; lpush l d e; lrange l 0 -1; lrange l 1 -2; lpop l; rpop l; llen l; rpop l 9; lpop l; lpop l 2;
  setex long 9999 1; set long 2 KEEPTTL; set short 1 PX 20; pexpire h 20`;
const [redis, other] = [1, 2].map(() => new Redis(process.env.REDIS_URL));
for (const command of COMMANDS.split(/;\s+/)) await show(command, redis.call(...command.split(" ")));
await sleep(50);
await show("expiry", redis.exists("long", "short", "h"));
await redis.set("bytes", Buffer.from([0, 255, 13, 10]));
await show("bytes", redis.getBuffer("bytes"));
for (const changed of ["watched", "unwatched"]) {
  await redis.watch("watched");
  await other.incr(changed);
  await show(changed, redis.multi().incr("watched").get("watched").exec());
}
const numbered = new Redis(`${process.env.REDIS_URL}/1`);
await redis.watch("long");
await show("database 1", numbered.multi().get("long").set("long", "other").exec());
await show("database 0", redis.multi().get("long").exec());
await show("database 16", numbered.select(16));
await show("still database 1", numbered.get("long"));
await numbered.quit();
await show("subscribe", other.subscribe("news"));
await show("publish", Promise.all([once(other, "message"), redis.publish("news", "hello")]));
await show("unsubscribe", other.unsubscribe());
await show("quit", Promise.all([redis.quit(), other.quit()]));
