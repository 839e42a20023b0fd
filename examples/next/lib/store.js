import { openStore } from "kvraft/server";

// A standalone server runs inside distDir, here .next, which each build deletes.
const project = process.cwd().replace(/[/\\]\.next[/\\].*/, "");

let store;
export function getStore() {
  store ??= openStore({ dataDir: `${project}/data`, shared: true, timeoutMs: 10_000 }).catch((error) => {
    store = undefined; // The next call tries again.
    throw error;
  });
  return store;
}
