// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { Clerks } from "./client/clerks.js";
export { type LeaderOp, type Touched, minClusterVersion, touchedByQuery, touchedByWrite } from "./commands.js";
export type { KvGuard } from "./server/lease-guard.js";
export { DEFAULT_HISTORY_BYTES } from "./server/server.js";
export { STREAM_TIMEOUT_MS } from "./server/stream-hub.js";
export { ITEM_BYTES } from "./store/items.js";
export { closeOptionsOf } from "./client/arguments.js";
export { JOBS } from "./commands.js";
export { oldFormat } from "./store/old-format.js";
export { highestNumberOf, rebasedSnapshot } from "./store/rebase.js";
export { OpKind, QueryKind, VERSION_GATE, type LeaseTtlResult } from "./commands.js";
export type { StoreClient } from "./client/calls.js";
export * from "./etcd-commands.js";
export { readTxn, SLICE_WORK } from "./store/etcd-reads.js";
export { boundsOfRange } from "./store/etcd-ranges.js";
export { MAX_TTL_MS } from "./values.js";
export { fromByteString, toByteString } from "./keys.js";
export type { Changeset, Removal } from "./store/changeset.js";
export type { Past } from "./store/history.js";
export type { Item } from "./store/items.js";
export type { StoreListener } from "./store/kv-store.js";
export { sizeOf } from "./client/arguments.js";
export { KV_SERVICE } from "./server/server.js";
