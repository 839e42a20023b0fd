import { randomBytes } from "node:crypto";
import { join } from "node:path";

import type { KVServer } from "../../kvraft/internal.js";
import { makeService, Server } from "../../labrpc/internal.js";
import { roundOf } from "../../paxos/internal.js";
import { ignoreExpected, Internal, poll, type DiskLock } from "../../runtime/index.js";
import { HANDLERS } from "../../service/internal.js";
import { hideNodeFromGit, IGNORE_FILE, inheritingDisk, inheritOwner, isOfOtherUser } from "../../storage/index.js";
import { socketAddressesIn } from "../../storage/index.js";
import { listen } from "../../transport/index.js";
import type { NodeOptions } from "../parts/node-options.js";
import { DEFAULT_GROUP, NODE_GROUP } from "../config/settings.js";
import type { Group } from "../group/group.js";
import { WrongDirectoryError } from "../identity/identity.js";
import { isOfClosedStore } from "../local-leases.js";
import { LocalReads } from "../local-reads.js";
import type { KvNode } from "../node.js";
import { localEnd } from "../peers/local-end.js";
import { groupServices } from "../protocol/group-routes.js";
import { makeNode } from "../start.js";
import { errorOfFailed, untilFailed } from "../store-node.js";
import { withDirectReads } from "./direct-reads.js";
import type { Announcement } from "./directory.js";
import { withExitWindows } from "./exit-window.js";
import { LeaseLedger } from "./lease-ledger.js";
import { OWNER_SERVICE, SOCKET_CLUSTER_ID, type Link, type OwnerStatus, type Sharing } from "./link.js";
import { localSockets } from "./sockets.js";

/** A guest may compute for a long time, and any number of them may start at once. */
const LIMITS = {
  handshakeMs: 60_000,
  idleMs: 60_000,
  maxConnections: 65_536,
  maxClientConnections: 65_536,
  maxHandshakes: 4096,
};
/** A request that takes longer at closing is repeated with the next owner. */
const DRAIN_MS = 50;
const BACKUP_POLL_MS = 100;

/** The steps that undo a start, in the order in which they were added. */
type Undo = (() => unknown)[];

/**
 * Starts the node, and announces it once it has loaded the store. It releases `lock` when it fails or closes.
 * @throws the errors of `startNode` about a data directory; HeapTooSmallError; the reason of `signal`
 */
export async function becomeOwner(sharing: Sharing, lock: DiskLock, signal: AbortSignal): Promise<Link> {
  const { runtime } = sharing;
  const undo: Undo = [() => lock.release()];
  try {
    let end: (failure: Error | undefined) => void = () => {};
    const ended = new Promise<Error | undefined>((resolve) => (end = resolve));
    const ledger = new LeaseLedger(sharing.directory.path, runtime);
    undo.push(() => ledger.close());
    const node = await nodeOf(sharing);
    node.on("error", (failure) => end(errorOfFailed(failure)));
    await node.start({ hasPort: false });
    undo.push(() => node.close());
    const group = node.groupOf(DEFAULT_GROUP);
    await catchUp(sharing, group, ledger, signal);
    const services = servicesOf(sharing, node, () => end(undefined));
    return {
      owner: await serveGuests(sharing, group, services, undo),
      store: untilFailed(group, group.localEnd),
      node: localEnd(services),
      readLocally: new LocalReads(group, runtime, () => true).answer,
      ended,
      // The guests are still served while the snapshot is written.
      close: (timeoutMs = Infinity) => node[Internal.prepareToClose]({ timeoutMs }).then(() => unwind(undo)),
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
  const isForOtherUser = isOfOtherUser(directory.path);
  if (isForOtherUser) {
    hideNodeFromGit(directory.path);
    for (const path of [directory.dataDir, directory.path]) inheritOwner(join(path, IGNORE_FILE));
  }
  return makeNode({
    ...options,
    runtime,
    dataDir: directory.dataDir,
    engine: options.engine ?? (stored?.engine as NodeOptions["engine"]) ?? "raft",
    // A cluster version never falls, so this leaves it as it is.
    ...(isCommand && stored !== null && { maxClusterVersion: 1 }),
    ...(isForOtherUser && { disk: inheritingDisk }),
  });
}

/** Waits until the node has replayed its log, and has ended the leases whose holders are dead or overdue. */
async function catchUp(sharing: Sharing, group: Group, ledger: LeaseLedger, signal: AbortSignal): Promise<void> {
  const { directory, runtime, isCommand } = sharing;
  const server = group.kv as KVServer;
  server[Internal.recordRenewals](ledger);
  if (isCommand) keepLimits(server);
  if (group.raft.members().latest.members.length > 1) throw memberError(directory.dataDir);
  const isPaxos = (await directory.identity())?.engine === "paxos";
  const elections = (): number => (isPaxos ? roundOf(group.raft.getState().term) : group.raft.getState().term);
  const begin = async (): Promise<boolean> => {
    await server.read(() => ledger.begin(server.store.leases.objects, elections()), { signal });
    await server.endLeases((lease) => isOfClosedStore(lease) || ledger.remainingMs(lease) <= 0);
    return true;
  };
  await poll(runtime.clock, { intervalMs: 1, signal }, () => {
    const failure = group.failure ?? group.suspension.cause;
    if (failure !== null) throw errorOfFailed(failure);
    return group.raft.getState().isLeader && begin().catch(ignoreExpected);
  });
  if (group.kv?.group.isSharded === true) throw memberError(directory.dataDir);
  await directory.remove(await directory.filesOfOwners());
}

export function memberError(dataDir: string): WrongDirectoryError {
  const instead = "start the cluster, and reach it by its address: with --nodes or --config, or in code with connect";
  return new WrongDirectoryError(`${dataDir} belongs to a cluster, whose data one node cannot serve alone; ${instead}`);
}

/** Makes the leader repeat the limits that are in the log, if there are any. */
function keepLimits(server: KVServer): void {
  const { proposer } = server[HANDLERS];
  const defaults = proposer.limits;
  proposer.limitPolicy = () => (server.limits.valueBytes === Infinity ? defaults : server.limits);
}

function servicesOf({ runtime }: Sharing, node: KvNode, resign: () => void): Server {
  const server = node.groupOf(DEFAULT_GROUP).kv as KVServer;
  const services = new Server();
  services.addService(node.backups.service);
  services.addService(
    makeService(OWNER_SERVICE, {
      Status: (): OwnerStatus => ({
        clusterVersion: server.versions.cluster,
        historyBytes: server.status().historyBytes,
      }),
      HandOver: () => {
        // A backup cannot go on with another owner.
        const isDone = (): boolean => node.backups.size === 0;
        void poll(runtime.clock, { intervalMs: BACKUP_POLL_MS }, isDone).then(resign);
        return { isDeferred: !isDone() };
      },
    }),
  );
  return services;
}

/** It asks the log, because the service never sees the no-op entry with which a term begins. */
export function hasAppliedAll({ raft }: Group): boolean {
  const { appliedIndex, lastIndex } = raft.status();
  return appliedIndex >= lastIndex;
}

async function serveGuests(sharing: Sharing, group: Group, services: Server, undo: Undo): Promise<Announcement> {
  const { directory, runtime, isCommand, limits } = sharing;
  const owner: Announcement = {
    socket: `lock-${process.pid}-${randomBytes(6).toString("hex")}.sock.rpc`,
    secret: randomBytes(32).toString("hex"),
    pid: process.pid,
    incarnation: (await directory.identity())?.incarnation ?? "",
    isCommand,
    heapBytes: runtime.heapBytes ?? 0,
    limits,
  };
  const groups = new Map([
    [DEFAULT_GROUP, { servers: group.servers }],
    [NODE_GROUP, { servers: { peer: services, client: services } }],
  ]);
  const server = withExitWindows(groupServices(groups, "client"), {
    clock: runtime.clock,
    isBusy: () => (runtime[Internal.processRef]?.count ?? 0) > 0,
    isDiskIdle: () => hasAppliedAll(group),
  });
  const addresses = await socketAddressesIn(directory.path);
  undo.push(addresses.close);
  const sockets = localSockets(addresses.prefix + owner.socket);
  const { secret } = owner;
  const transport = await listen({
    runtime,
    sockets,
    server: withDirectReads(server, new LocalReads(group, runtime, () => true), group.raft.id),
    // A guest batches its calls, so its replies rarely share a tick.
    coalesce: false,
    secret,
    clusterId: SOCKET_CLUSTER_ID,
    nodeId: "1",
    limits: LIMITS,
  });
  undo.push(async () => {
    await directory.withdraw(owner);
    const drained = transport.close({ timeoutMs: DRAIN_MS });
    group.kv?.releaseWatches();
    await drained;
  });
  await directory.announce(owner);
  return owner;
}
