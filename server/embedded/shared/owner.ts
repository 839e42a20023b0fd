// Makes this process the owner of a shared store: the one process that runs its node. The owner replays the log,
// revokes the leases that have run out, and then serves the other processes (the guests) on a local socket.
// participant.ts calls `becomeOwner` once it holds the directory's lock.

import { maxBytesOf, type NodeKVServer } from "../../../kvraft/internal.js";
import { makeService, Server } from "../../../labrpc/internal.js";
import { roundOf } from "../../../paxos/internal.js";
import { ignoreExpected, poll, type DiskLock } from "../../../runtime/index.js";
import { MIN_SERVING_VERSION } from "../../../service/internal.js";
import { socketAddressesIn } from "../../../storage/index.js";
import { listen } from "../../../transport/index.js";
import type { NodeOptions } from "../../node/options.js";
import { DEFAULT_GROUP, NODE_GROUP } from "../../config/settings.js";
import type { Group } from "../../node/group/group.js";
import type { Loading } from "../../protocol/loading.js";
import { isOfClosedStore } from "../local-leases.js";
import { LocalReads } from "../local-reads.js";
import type { KvNode } from "../../node/node.js";
import { localEnd } from "../../client/ends.js";
import { groupServices } from "../../protocol/group-routes.js";
import { NEARLY_FULL } from "../../protocol/status.js";
import { makeNode } from "../../node/start.js";
import { failedStoreError, memberError, untilFailed } from "../store-node.js";
import { withDirectReads } from "./direct-reads.js";
import type { Announcement, OwnerFacts } from "./directory.js";
import { withExitWindows } from "./exit-window.js";
import { LeaseLedger } from "./lease-ledger.js";
import { DEFAULT_LIMIT, hasCallsInFlight, OWNER_SERVICE, SOCKET_CLUSTER_ID } from "./link.js";
import type { Link, OwnerStatus, Sharing } from "./link.js";
import { reportLoading } from "./loading-file.js";
import { Presence } from "./presence.js";
import { localSockets } from "./sockets.js";

/** The socket's limits are generous: a guest may compute for a long time, and many guests may start at once. */
const LIMITS = {
  handshakeMs: 60_000,
  idleMs: 60_000,
  maxConnections: 65_536,
  maxClientConnections: 65_536,
  maxHandshakes: 4096,
};
/** A closing owner waits this long for requests in flight. A guest repeats a slower one with the next owner. */
const DRAIN_MS = 50;
const BACKUP_POLL_MS = 100;

/** The steps that undo a start. `unwind` runs them from the end of the array to its front. */
type Undo = (() => unknown)[];

/**
 * Starts the node, and announces it once it has loaded the store. It releases `lock` when it fails or closes.
 * @throws the errors of `startNode` about a data directory; HeapTooSmallError; the reason of `signal`
 */
export async function becomeOwner(sharing: Sharing, lock: DiskLock, signal: AbortSignal): Promise<Link> {
  const { runtime } = sharing;
  const presence = new Presence(sharing, lock);
  const undo: Undo = [() => presence.release()];
  try {
    // `endLink` resolves `ended`, which tells the participant to close the link: after a failure, or for a handover.
    let endLink: (failure: Error | undefined) => void = () => {};
    const ended = new Promise<Error | undefined>((resolve) => (endLink = resolve));
    const ledger = new LeaseLedger(sharing.directory.path, runtime);
    undo.push(() => ledger.close());
    const node = await nodeOf(sharing);
    node.on("error", (failure) => endLink(failedStoreError(failure)));

    // Load the store, and report the progress to the waiting processes. The node can tell its progress only once it
    // has opened its files.
    let currentProgress = (): Loading => ({ step: "files", fraction: 0 });
    const stopReporting = reportLoading(sharing, () => currentProgress());
    try {
      await node.start({ hasPort: false });
      undo.push(() => node.close());
      currentProgress = () => node.loading ?? { step: "log", fraction: 1 };
      await catchUp(sharing, node.groupOf(DEFAULT_GROUP), ledger, signal);
    } finally {
      await stopReporting();
    }

    // Open the socket for the guests, and announce it.
    const group = node.groupOf(DEFAULT_GROUP);
    const services = servicesOf(sharing, node, () => endLink(undefined));
    const owner = await factsOf(sharing);
    const addresses = await socketAddressesIn(sharing.directory.path);
    // This step runs last, so that the socket's path stays valid until everything else has closed.
    undo.unshift(addresses.close);
    undo.push(() => presence.withdraw());
    const serve = ({ socket, secret }: Announcement): Promise<() => Promise<void>> =>
      serveGuests(sharing, group, services, { address: addresses.prefix + socket, secret });
    await presence.start({ owner, files: node.files, serve }, signal);

    return {
      owner,
      store: untilFailed(group, group.localEnd),
      node: localEnd(services),
      readLocally: new LocalReads(group, runtime, /* isOpen */ () => true).answer,
      ended,
      // The guests are still served while the snapshot is written.
      close: (limits = {}) => node.prepareToClose(limits).then(() => unwind(undo)),
    };
  } catch (error) {
    await unwind(undo);
    throw error;
  }
}

async function unwind(undo: Undo): Promise<void> {
  try {
    await undo.pop()?.();
  } finally {
    if (undo.length > 0) await unwind(undo);
  }
}

async function nodeOf({ directory, node: options, runtime, isCommand }: Sharing): Promise<KvNode> {
  const stored = await directory.identity();
  return makeNode({
    ...options,
    runtime,
    dataDir: directory.dataDir,
    engine: options.engine ?? (stored?.engine as NodeOptions["engine"]) ?? "raft",
    // A `kvraft` command must not raise the cluster version beyond the floor. The maximum only stops raises, and lowers
    // no version.
    ...(isCommand && stored !== null && { maxClusterVersion: MIN_SERVING_VERSION }),
    disk: directory.disk,
  });
}

/**
 * Waits until the node has replayed its log, and has revoked the leases that have expired, or that an earlier unshared
 * `openStore` has left behind.
 */
async function catchUp(sharing: Sharing, group: Group, ledger: LeaseLedger, signal: AbortSignal): Promise<void> {
  const { directory, runtime, isCommand } = sharing;
  const server = group.kv as NodeKVServer;
  server.host.expiry.renewalRecord = ledger;
  // A `kvraft` command owns the store only briefly, so it must not replace the application's size limits with its own.
  if (isCommand) keepLimits(server);
  if (group.raft.members().latest.members.length > 1) throw memberError(directory.dataDir);

  const isPaxos = (await directory.identity())?.engine === "paxos";
  // The ledger counts elections to tell whether a leader that kept no ledger has run since the last owner. In Paxos,
  // the number that rises by one per election is the ballot's round.
  const elections = (): number => (isPaxos ? roundOf(group.raft.getState().term) : group.raft.getState().term);
  const begin = async (): Promise<boolean> => {
    await server.read(() => ledger.begin(server.store.leases.table.objects, elections()), { signal });
    await server.host.endLeases((lease) => isOfClosedStore(lease) || ledger.remainingMs(lease) <= 0);
    return true;
  };

  await poll(runtime.clock, { intervalMs: 1, signal }, () => {
    const failure = group.failure ?? group.suspension.cause;
    if (failure !== null) throw failedStoreError(failure);
    if (!group.raft.getState().isLeader) return false;
    // After an expected error, such as a lost leadership, the poll tries again.
    return begin().catch(ignoreExpected);
  });

  // Only the replayed state shows whether the directory is part of a sharded store, which no node can serve alone.
  if (group.kv?.group.isSharded === true) throw memberError(directory.dataDir);
}

/**
 * A leader normally writes its own size limits into the log. This makes it adopt those that are in the log already. A
 * `valueBytes` of Infinity means that the log has none yet, and the leader's own limits then apply.
 */
function keepLimits(server: NodeKVServer): void {
  const { proposer } = server.replica;
  const defaults = proposer.limits;
  // The limits are read once, because this leader raises those in the log whenever it uses the reserve.
  let kept: typeof defaults | undefined;
  proposer.limitPolicy = () =>
    (kept ??= server.replica.state.limits.valueBytes === Infinity ? defaults : server.replica.state.limits);
}

/**
 * Whether the store has nearly reached a limit that an owner with a larger heap would raise. It uses this process's
 * limits, because those in the log may still be the previous owner's. `given` has `DEFAULT_LIMIT` for an unset option.
 */
function needsLargerHeap(server: NodeKVServer, given: Sharing["limits"]): boolean {
  // A size limit that the application has set does not depend on the heap.
  if (given["maxStateBytes"] !== DEFAULT_LIMIT) return false;

  const { limits } = server.replica.proposer;
  const status = server.status();
  // If the application has set a memory limit, a larger heap helps only if the heap itself is nearly used up.
  if (given["maxMemoryBytes"] !== DEFAULT_LIMIT && limits.heapBytes !== undefined) {
    return status.heapBytes >= NEARLY_FULL * limits.heapBytes;
  }
  return status.bytes >= NEARLY_FULL * maxBytesOf({ ...status, limits });
}

function servicesOf({ runtime, limits }: Sharing, node: KvNode, resign: () => void): Server {
  const server = node.groupOf(DEFAULT_GROUP).kv as NodeKVServer;
  const services = new Server();
  services.addService(node.backups.service);
  services.addService(
    makeService(OWNER_SERVICE, {
      Status: (): OwnerStatus => ({
        historyBytes: server.status().historyBytes,
        needsLargerHeap: needsLargerHeap(server, limits),
      }),
      HandOver: () => {
        // Wait for running backups, which cannot go on with another owner. If this node has replayed a long log, also
        // wait for the snapshot that replaces it, or the next owner would repeat that replay.
        const isDone = (): boolean => node.backups.size === 0 && !node.owesSnapshot;
        void poll(runtime.clock, { intervalMs: BACKUP_POLL_MS }, isDone).then(resign);
        return { isDeferred: !isDone() };
      },
    }),
  );
  return services;
}

/**
 * Whether the node has applied its whole log. It asks the log, because the service never sees the no-op entry with
 * which a term begins.
 */
export function hasAppliedAll({ raft }: Group): boolean {
  const { appliedIndex, lastIndex } = raft.status();
  return appliedIndex >= lastIndex;
}

async function factsOf({ directory, runtime, isCommand, limits }: Sharing): Promise<OwnerFacts> {
  const incarnation = (await directory.identity())?.incarnation ?? "";
  const isWorker = !process.getBuiltinModule("node:worker_threads").isMainThread;
  return { pid: process.pid, incarnation, isCommand, isWorker, heapBytes: runtime.heapBytes ?? 0, limits };
}

/** Resolves to a function that closes the socket. */
async function serveGuests(
  sharing: Sharing,
  group: Group,
  services: Server,
  { address, secret }: { address: string; secret: string },
): Promise<() => Promise<void>> {
  const { runtime } = sharing;
  const groups = new Map([
    [DEFAULT_GROUP, { servers: group.servers }],
    [NODE_GROUP, { servers: { peer: services, client: services } }],
  ]);
  // Busy guests would keep this process alive forever. `withExitWindows` holds their requests back now and then, so
  // that it can exit once its own program has finished.
  const server = withExitWindows(groupServices(groups, "client"), {
    clock: runtime.clock,
    isBusy: () => hasCallsInFlight(sharing),
    isDiskIdle: () => hasAppliedAll(group),
  });
  const transport = await listen({
    runtime,
    sockets: localSockets(address),
    server: withDirectReads(server, new LocalReads(group, runtime, /* isOpen */ () => true), group.raft.id),
    // A guest batches its calls, so its replies rarely share a tick.
    coalesce: false,
    secret,
    clusterId: SOCKET_CLUSTER_ID,
    nodeId: "1",
    limits: LIMITS,
  });
  return async () => {
    const drained = transport.close({ timeoutMs: DRAIN_MS });
    group.kv?.releaseWatches();
    await drained;
  };
}
