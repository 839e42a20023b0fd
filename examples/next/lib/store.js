import { openStore } from "kvraft/server";

// The store is on globalThis, because hot reloading runs this module again.
// It opens on first use, because each worker of a build loads this module.
export function getStore() {
  globalThis.kvraftStore ??= openStore({ dataDir: "data", timeoutMs: 10_000 }).catch((error) => {
    globalThis.kvraftStore = undefined; // the next request tries again
    throw error;
  });
  return globalThis.kvraftStore;
}
