// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { Clerks } from "./client/clerks.js";
export type { MethodCall, CallFacts, Dispatch, Method } from "./client/call-table.js";
export { withDefaultTimeout } from "./client/default-timeout.js";
export { fakeTimeGate } from "./client/fake-time-gate.js";
export { type LeaderOp, type Touched, touchedByQuery } from "./commands.js";
export type { KvGuard } from "./server/lease-guard.js";
export { DEFAULT_HISTORY_BYTES } from "./server/server.js";
export { STREAM_TIMEOUT_MS } from "./server/stream-hub.js";
export { ITEM_BYTES, offHeapBytesOf, Surcharge, surchargeOf } from "./store/items/items.js";
export {
  INCREMENT_STEP,
  IncrementStepAt,
  OUT_OF_BOUNDS,
  type IncrementStep,
  type TransactionStep,
} from "./commands.js";
export { isRefusal, JOBS } from "./commands.js";
export { oldFormat } from "./store/snapshots/old-format.js";
export { highestNumberOf, rebasedSnapshot } from "./store/snapshots/rebase.js";
export { OpKind, QueryKind, type LeaseTtlResult } from "./commands.js";
export { addsData, isCommandFor, isShardKind, minClusterVersion, setsTtl, touchedByWrite } from "./command-table.js";
export { minVersionOfQuery, VERSION_GATE } from "./command-versions.js";
export { remainingOf, type StoreClient } from "./client/calls.js";
export * from "./etcd-commands.js";
export { MAX_COPIED_ROWS, readTxn, SLICE_WORK, type FoundItems, type LocalRangeResult } from "./store/etcd/reads.js";
export { boundsOfRange, etcdRowOf } from "./store/etcd/ranges.js";
export { byNumber, sortRefs } from "./store/etcd/merge-sort.js";
export { bytesOf, heapBytesOf } from "./store/items/footprint.js";
export { isShort } from "./store/items/item-record.js";
export { borrowValue, ItemRefs, lazyItemBefore } from "./store/item-refs.js";
export { NumberList } from "./store/number-list.js";
export { PackedMap } from "./store/packed-map.js";
export { MAX_TTL_MS } from "./values.js";
export { fromByteString, toByteString } from "./keys.js";
export { Dispatcher, type WatchGroup } from "./store/watches/dispatcher.js";
export { UNBOUNDED, type Range } from "./store/watches/range-tree.js";
export type { Changeset, Removal } from "./store/history/changeset.js";
export { itemBeforeAppend, pastOf, type Past, type PastChanges } from "./store/history/change-log.js";
export type { Retention } from "./store/history/retention.js";
export type { Item } from "./store/items/items.js";
export { fromStored, undecoded } from "./store/items/stored-value.js";
export type { StoreListener } from "./store/kv-store.js";
export { sizeOf } from "./client/arguments.js";
export { KV_SERVICE } from "./service-name.js";
export { ClerkFacade, facadeOf } from "./client/facade.js";
export { Surveyor } from "./client/surveyor.js";
export { isQuery, isWriteOp } from "./command-checks.js";
export { KEEP_LEASE, leaseOfPut, ListFlag, LOCKS, RANGE, ttlOfPut } from "./commands.js";
export { awaitEntry, readValue, unwrappedFacadeOf } from "./client/shortcuts.js";
export { fromJson } from "./client/values.js";
export { show as showKey } from "./errors.js";
export { withLeases, withOwners } from "./server/lease-guard.js";
export { KVServer as KVServerBase, maxReplyBytesOf, OPTION_NAMES as KV_SERVER_OPTIONS } from "./server/server.js";
export { maxBytesOf, savedHistoryOf } from "./server/server.js";
export { StoreHost } from "./server/store-host.js";
export { StreamHub, withStreams } from "./server/stream-hub.js";
export type { WriteContext } from "./store/refusals.js";
export { RestoredState } from "./store/snapshots/restored-state.js";
export { encodeChunks, FORMAT, type SnapshotHeader } from "./store/snapshots/store-snapshot.js";
export { Pending, type TimedLeaseRow } from "./store/leases/leases.js";
export { isStreamQuery, StreamKind, type StreamQuery } from "./stream-protocol.js";
export {
  AppendAt,
  ChangesQueryAt,
  CheckpointAt,
  DeleteAt,
  DeleteRangeAt,
  EntryQueryAt,
  ExpireAt,
  GetAt,
  GrantAt,
  IncrementAt,
  LeaseTtlQueryAt,
  LeaseTtlResultAt,
  ListQueryAt,
  OpAt,
  PutAt,
  PutForAt,
  PutIfAt,
  QueryAt,
  ReadResultAt,
  RenewLeaseQueryAt,
  RevokeAt,
  TouchAt,
  TransactionAt,
  TransactionResultAt,
} from "./commands.js";
export { SubscribeQueryAt, WatchQueryAt } from "./stream-protocol.js";
export { prefixEnd } from "./keys.js";
export { isLocalLeaseId } from "./client/ids.js";
export { DEFAULT_TTL_MS } from "./client/leases/lease.js";
export { SnapshotDigest } from "./store/snapshots/snapshot-digest.js";
export { RecalledError } from "./errors.js";
export { wasAborted } from "./client/leases/checked-signal.js";
export type { RenewalRecord } from "./server/lease-expiry.js";
export type { Granted } from "./store/leases/leases.js";
