// etcd's Cluster and Maintenance services: the members, a node's status, alarms, defragmentation and leadership
// transfer. Only MoveLeader needs a leader, so an operator can look at a cluster that has none.

import { maxBytesOf, QueryKind } from "../kvraft/internal.js";
import { hashString, KvraftError, poll, withDeadline } from "../runtime/index.js";
import { etcdError, EtcdError, Status } from "./errors.js";
import { AlarmAction, AlarmType, type Int64, type StatusResponse } from "./messages.js";
import { REQUEST_TIMEOUT_MS, type Replica } from "./replica.js";
import { MAX_REQUEST_BYTES, type Call, type ClusterService } from "./rpc.js";
import { versionsOf } from "./versions.js";

/** A member of the cluster, as its node describes it. */
export interface HostMember {
  readonly id: number;
  readonly isVoter: boolean;
  readonly peerUrl: string | undefined;
  /** The URL of the member's etcd API, if it has one for this group and this node has learned it. */
  readonly clientUrl: string | undefined;
}

/** The facts that only the node knows. */
export interface ClusterHost {
  readonly id: number;
  /** The version of etcd that the node reports. */
  readonly version: string;
  readonly members: () => Promise<readonly HostMember[]>;
  /** Whether the node as a whole is ready, as its /readyz says. */
  readonly isReady?: () => boolean;
  readonly isDiskFull?: () => boolean;
  /** Whether the node has damaged files, or its replica differs from the others. */
  readonly isCorrupt?: () => boolean;
  /** Transfers leadership for an operator. It waits for a stalled target, until `deadlineMs` at most. */
  readonly transfer: (target: number, signal: AbortSignal, deadlineMs: number) => Promise<void>;
}

/** A health check or a status waits this long for the leader, as etcd's health check does. */
const PROBE_DEADLINE = { timeoutMs: 1000 };
const POLL_MS = 10;
/** MoveLeader gives up this long before the client's deadline, so that the client learns the reason. */
const REPLY_MARGIN_MS = 500;
/** The store counts as full if its free space is below both this fraction of its limit and the largest request. */
const FREE_FRACTION = 0.1;
/** One page. etcd's database is never empty, and `etcdctl endpoint status` divides by its size from version 3.6 on. */
const MIN_DB_BYTES = 4096;

/**
 * A member id is the node's id. Node 0 gets one that no node can have, because 0 means "no member" to etcd's clients.
 */
export function memberIdOf(node: number): number {
  return node === 0 ? 2 ** 32 : node;
}

/** Derives etcd's cluster id, a positive safe integer, from the text that identifies a store. */
export function clusterIdOf(identity: string): number {
  // One 32-bit hash gives the low bits, and a second one, seeded with the first, 20 high bits. Adding 1 rules out 0.
  const low = hashString(identity);
  return (hashString(identity, low) >>> 12) * 2 ** 32 + low + 1;
}

export function clusterService(replica: Replica, host: ClusterHost): ClusterService {
  const { server } = replica;
  const { clock } = replica.runtime;
  const memberId = memberIdOf(host.id);
  /**
   * The health check in flight. Anyone may ask for a check without authentication, so concurrent requests share one.
   */
  let checking: Promise<boolean> | undefined;

  /**
   * Whether the NOSPACE alarm is on: the disk is full, or the store has reached its limit on the number of keys, or
   * nearly that on bytes. The alarm clears when space is freed.
   */
  const isFull = (): boolean => {
    const usage = server.status();
    const { keys, bytes, limits } = usage;
    const maxBytes = maxBytesOf(usage);
    const needed = Math.min(MAX_REQUEST_BYTES, maxBytes * FREE_FRACTION);
    return host.isDiskFull?.() === true || keys >= limits.keys || maxBytes - bytes < needed;
  };

  /**
   * Waits briefly for the replica to catch up, which also raises an empty store to revision 1, where etcd begins.
   * Returns the messages of the errors that have prevented it, if any.
   */
  const tryCatchUp = async (): Promise<string[]> => {
    if (replica.leader === null) return [etcdError("noLeader").message];
    try {
      await withDeadline(clock, "catching up", PROBE_DEADLINE, replica.catchUp());
      return [];
    } catch (error) {
      if (!(error instanceof KvraftError)) throw error;
      return [(error instanceof EtcdError ? error : etcdError("timeout")).message];
    }
  };

  const status = async (): Promise<StatusResponse> => {
    await replica.untilClusterIdIsKnown();
    const errors = await tryCatchUp();
    // This is etcd's text for an alarm, including the space at its end.
    if (isFull()) errors.push(`memberID:${memberId} alarm:NOSPACE `);

    const usage = server.status();
    const { bytes, historyBytes, lastApplied } = usage;
    const { storage: storageVersion } = versionsOf(host.version);
    const dbSize = Math.max(bytes + historyBytes, MIN_DB_BYTES);
    const { commitIndex, term } = server.raft.status();
    const { leader } = replica;
    return {
      header: replica.header(),
      version: host.version,
      errors,
      leader: leader === null ? 0 : memberIdOf(leader),
      dbSize,
      dbSizeInUse: dbSize,
      raftIndex: commitIndex,
      raftTerm: term,
      raftAppliedIndex: lastApplied,
      isLearner: (await host.members()).some(({ id, isVoter }) => id === host.id && !isVoter),
      ...(storageVersion !== undefined && {
        storageVersion,
        // The history is part of `dbSize` but takes no room from the keys, so the quota includes it too.
        dbSizeQuota: Math.min(Math.floor(maxBytesOf(usage) + historyBytes), Number.MAX_SAFE_INTEGER),
        downgradeInfo: { enabled: false },
      }),
    };
  };

  const moveLeader = async (targetId: Int64, { signal, deadlineMs = Infinity }: Call): Promise<void> => {
    const target = (await host.members()).find(({ id }) => memberIdOf(id) === targetId);
    if (replica.leader !== host.id) throw etcdError("notLeader");
    if (target?.isVoter !== true) throw etcdError("badLeaderTransferee");
    await host.transfer(target.id, signal, deadlineMs - REPLY_MARGIN_MS).catch(rethrowAsEtcd);
    // The transfer ends when this node steps down. As in etcd, the response waits until the target has won its
    // election.
    const hasWon = (): boolean => replica.leader === target.id;
    const isOver = (): boolean => hasWon() || server.raft.status().killed;
    await poll(clock, { intervalMs: POLL_MS, timeoutMs: REQUEST_TIMEOUT_MS }, isOver);
    if (!hasWon()) throw etcdError("timeout");
  };

  /** Asks the leader for its read index. Unlike a read, this writes nothing to an empty store. */
  const checkHealth = async (): Promise<boolean> => {
    if (replica.leader === null) return false;
    const answered = withDeadline(clock, "health", PROBE_DEADLINE, replica.query([QueryKind.readIndex]));
    return answered.then(
      () => server.replica.state.isServing && server.replica.isCaughtUp && host.isReady?.() !== false,
      () => false,
    );
  };

  return {
    status,
    health: () => {
      checking ??= checkHealth().finally(() => {
        checking = undefined;
      });
      return checking;
    },
    memberList: async () => {
      await replica.untilClusterIdIsKnown();
      const members = (await host.members()).map(({ id, isVoter, peerUrl, clientUrl }) => ({
        id: memberIdOf(id),
        name: `node-${id}`,
        peerUrls: peerUrl === undefined ? [] : [peerUrl],
        clientUrls: clientUrl === undefined ? [] : [clientUrl],
        isLearner: !isVoter,
      }));
      // A joining node has no list yet, and a client would replace its endpoints with an empty one.
      if (members.length === 0) throw etcdError("noLeader");
      // As in etcd, this header has no revision.
      return { header: replica.header(0), members };
    },
    alarm: async ({ action, alarm }) => {
      if (action === AlarmAction.activate) {
        const why = "an alarm cannot be activated; NOSPACE is on while the store is full, as `kvraft status` shows";
        throw new EtcdError(Status.unimplemented, `kvraft: ${why}`);
      }
      if (action !== AlarmAction.get && action !== AlarmAction.deactivate) {
        throw new EtcdError(Status.invalidArgument, `kvraft: unknown alarm action ${action}; use GET or DEACTIVATE`);
      }

      // DEACTIVATE succeeds but does nothing, and lists no alarm: NOSPACE clears by itself when space is freed.
      const listsNoSpace = action === AlarmAction.get && (alarm === AlarmType.none || alarm === AlarmType.noSpace);
      await replica.untilClusterIdIsKnown();
      // The alarm follows the store's size, so catch up with the writes that this node has answered. If that fails,
      // the reply uses the state that the replica has.
      await tryCatchUp();
      return {
        header: replica.header(),
        alarms: listsNoSpace && isFull() ? [{ memberId, alarm: AlarmType.noSpace }] : [],
      };
    },
    // The store has no fragments. A snapshot compacts the log, which is what frees disk space here.
    defragment: async (_request, { rights }) => {
      await rights.operate("take a snapshot (defragment)", () => server.snapshot().catch(rethrowAsEtcd));
      return { header: replica.header() };
    },
    moveLeader: async ({ targetId }, call) => {
      await call.rights.operate(`transfer leadership to member ${targetId}`, () => moveLeader(targetId, call));
      return { header: replica.header() };
    },
  };
}

function rethrowAsEtcd(error: unknown): never {
  if (!(error instanceof KvraftError)) throw error;
  if (error.code === "NOT_LEADER") throw etcdError("notLeader");
  throw new EtcdError(Status.unavailable, `kvraft: ${error.message}`);
}
