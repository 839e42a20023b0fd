// Starting a node costs more than most tests of etcd's Go client, so in a shallow run many of them take turns on the
// same nodes.
import { Cluster } from "./harness.js";

/**
 * The tests that need no more than a store without keys and leases. They stop no node, compact nothing, expect no
 * particular revision, and leave no write in flight.
 */
export const CAN_SHARE: ReadonlySet<string> = new Set([
  "TestKVDeleteRange",
  "TestKVGetCancel",
  "TestKVGetErrConnClosed",
  "TestKVNewAfterClose",
  "TestKVPut",
  "TestKVPutWithIgnoreLease",
  "TestKVPutWithIgnoreValue",
  "TestLeaseGrant",
  "TestLeaseGrantErrConnClosed",
  "TestLeaseGrantNewAfterClose",
  "TestLeaseKeepAlive",
  "TestLeaseKeepAliveFullResponseQueue",
  "TestLeaseKeepAliveLoopExit",
  "TestLeaseKeepAliveNotFound",
  "TestLeaseKeepAliveOnce",
  "TestLeaseKeepAliveOneSecond",
  "TestLeaseNotFoundError",
  "TestLeaseRevoke",
  "TestLeaseRevokeNewAfterClose",
  "TestLeaseTimeToLive",
  "TestLeaseTimeToLiveLeaseNotFound",
  "TestLeasingConcurrentPut",
  "TestLeasingDeleteNonOwner",
  "TestLeasingDeleteOwner",
  "TestLeasingDo",
  "TestLeasingInterval",
  "TestLeasingOverwriteResponse",
  "TestLeasingOwnerDeleteFrom",
  "TestLeasingOwnerDeletePrefix",
  "TestLeasingPutGet",
  "TestLeasingPutGetDeleteConcurrent",
  "TestLeasingPutInvalidateExisting",
  "TestLeasingPutInvalidateNew",
  "TestLeasingReconnectNonOwnerGet",
  "TestLeasingRevGet",
  "TestLeasingTxnAtomicCache",
  "TestLeasingTxnNonOwnerPut",
  "TestLeasingTxnOwnerDelete",
  "TestLeasingTxnOwnerDeleteRange",
  "TestLeasingTxnOwnerGetRange",
  "TestLeasingTxnRandIfThenOrElse",
  "TestLeasingTxnRangeCmp",
  "TestMirrorSyncBase",
  "TestNamespacePutGet",
  "TestTxnCompareRange",
  "TestTxnError",
  "TestTxnNested",
  "TestTxnSuccess",
  "TestWatchAfterClose",
  "TestWatchCancelAndCloseClient",
  "TestWatchCancelImmediate",
  "TestWatchCancelInit",
  "TestWatchCancelRunning",
  "TestWatchClose",
  "TestWatchErrConnClosed",
  "TestWatchEventType",
  "TestWatchMultiWatcher",
  "TestWatchRange",
  "TestWatchReconnInit",
  "TestWatchReconnRequest",
  "TestWatchReconnRunning",
  "TestWatchStressResumeClose",
  "TestWatchWithCreatedNotification",
  "TestWatchWithCreatedNotificationDropConn",
  "TestWatchWithFilter",
]);

let started: Promise<Cluster[]> | undefined;

/**
 * Starts a cluster of each size on first use, and passes `run` the ports of etcd's API, by the size of the cluster.
 * Rejects if a node ends by itself.
 */
export async function onSharedNodes(run: (ports: Record<number, string[]>) => Promise<void>): Promise<void> {
  const clusters = await (started ??= Promise.all([1, 3].map((size) => Cluster.start({ size }))));
  const ports = Object.fromEntries(clusters.map(({ urls }) => [urls.length, urls.map((url) => new URL(url).port)]));
  await Promise.race([run(ports), ...clusters.map(({ broken }) => broken)]);
}
