// A fake Postgres for `simulateStore`. It needs `npm install @electric-sql/pglite`, which is Postgres in WebAssembly.
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";

import { PGlite } from "@electric-sql/pglite";

// Compiling Postgres and running initdb take seconds, so all seeds share their results.
const folder = dirname(createRequire(import.meta.url).resolve("@electric-sql/pglite"));
const compile = async (name) => WebAssembly.compile(await readFile(join(folder, name)));
const options = {
  pgliteWasmModule: await compile("pglite.wasm"),
  initdbWasmModule: await compile("initdb.wasm"),
  // Each seed allocates the buffers and copies the WAL, so both are small.
  startParams: [...PGlite.defaultStartParams, "-c", "shared_buffers=2MB"],
  initDbStartParams: ["--wal-segsize=1"],
};
const empty = await PGlite.create(options);
await empty.exec("ALTER DATABASE template0 IS_TEMPLATE false; ALTER DATABASE template1 IS_TEMPLATE false");
await empty.exec("DROP DATABASE template0");
await empty.exec("DROP DATABASE template1");
const loadDataDir = await empty.dumpDataDir("none");
await empty.close();

/**
 * Starts an empty database on port 5432 of the host `name`, and runs `sql` in it. It accepts every user and password.
 * Resolves to its machine.
 */
export async function startPostgres(cluster, { name = "postgres", sql = "" } = {}) {
  const modules = { "fake-postgres-settings": { options: { ...options, loadDataDir }, sql } };
  const machine = cluster.run(new URL("postgres-server.mjs", import.meta.url), { name, modules, crashes: false });
  await machine.listening();
  return machine;
}
