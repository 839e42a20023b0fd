import { openStore } from "kvraft/server";

let store;
export function getStore() {
  store ??= openStore({ dataDir: "data", shared: true, timeoutMs: 10_000 }).catch((error) => {
    store = undefined; // The next call tries again.
    throw error;
  });
  return store;
}
