// A worker of the build in the working directory, on the shared store in its argument. Every fifth task fails once.
import { createRequire } from "node:module";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const load = createRequire(join(process.cwd(), "package.json"));
const { incrementOnCommit, openStore } = load("kvraft/server");
const kv = await openStore({ dataDir: process.argv[2], shared: true });

async function handler({ data, attempt, finish }) {
  await sleep(50);
  if (data % 5 === 0 && attempt === 1) throw new Error("not yet");
  await finish((tx) => incrementOnCommit(tx, `mail/done/${data}`));
}
load("kvraft/queue")
  .openQueue(kv, "mail")
  .work(handler, { concurrency: 8, backoffMs: 10, ttlMs: 3000, onError() {} });
console.log("ready");
