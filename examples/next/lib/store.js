import { openStore } from "kvraft/server";

let store;
export function getStore() {
  return (store ??= openStore({ dataDir: "data", shared: true, timeoutMs: 10_000 }));
}
