// Opens a shared store with the package in the working directory.
import { createRequire } from "node:module";
import { resolve } from "node:path";

const { openStore } = createRequire(resolve("package.json"))("kvraft/server");

const store = await openStore({ dataDir: process.argv[2], shared: true });
await store.increment("sharers");
const keepAlive = setInterval(() => {}, 60_000);
process.once("SIGTERM", () => void store.close().then(() => clearInterval(keepAlive)));
console.log("ready");
