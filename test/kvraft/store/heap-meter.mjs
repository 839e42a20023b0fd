// Fills a store with each list of writes on standard input, and prints what it counts and what freeing it gives back to
// the heap. memory.test.ts runs this in a process of its own, and says why.
import { buffer } from "node:stream/consumers";

import { KvStore } from "../../../dist/kvraft/internal.js";
import { rebasedSnapshot } from "../../../dist/kvraft/store/snapshots/rebase.js";
import { decode } from "../../../dist/runtime/index.js";
import { NO_LIMITS } from "../../../dist/service/internal.js";

const WARM_UP_WRITES = 200;

const [floor, loads] = decode(await buffer(process.stdin));
let store;

function fill(writes, historyBytes) {
  store = new KvStore();
  void store.restore([...rebasedSnapshot(new KvStore(), floor, new Set())]);
  const context = { rules: 4, limits: { ...NO_LIMITS, historyBytes } };
  // Each write is decoded by itself, as from the log, so that no two share a value.
  for (const write of writes) store.apply(decode(write), context);
  store.history.index();
  return { counted: store.heapBytes + store.historyBytes };
}

function usedHeap() {
  globalThis.gc();
  return process.memoryUsage().heapUsed;
}

function measure([historyBytes, writes]) {
  // The first store and the first reading also allocate what later ones share, such as hidden classes.
  fill(writes.slice(0, WARM_UP_WRITES), historyBytes);
  usedHeap();
  const figures = fill(writes, historyBytes);
  const before = usedHeap();
  store = undefined;
  return { ...figures, freed: before - usedHeap() };
}

console.log(JSON.stringify(loads.map((load) => measure(decode(load)))));
