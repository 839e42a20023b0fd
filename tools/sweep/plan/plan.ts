import { allOf, InvalidArgumentError, listOf, mustBe, number, oneOf, positive } from "../../../runtime/index.js";
import { integer, boolean, type Check } from "../../../runtime/index.js";
import { resolveReplicaConfig, type ReplicaConfig } from "../../../consensus/index.js";
import { checkOperation, intervention } from "../cluster/actions.js";
import { fault } from "./faults.js";
import { clientPlan, REVISED_KINDS, type OperationKind } from "./load.js";
import { hasCoordination, scaleLoads } from "./scale.js";
import { watcher, worker } from "./workers.js";
import { MOST_SERVERS, ms, range, rate, server, type Of } from "./shape.js";
import { storageLimits } from "../../../storage/index.js";

/** What replicates the log. */
export const ENGINE_NAMES = ["raft", "paxos"] as const;
export type EngineName = (typeof ENGINE_NAMES)[number];

/** The engine knows best under which settings it works. */
const settings: Check<Partial<ReplicaConfig>> = (value, field) => {
  if (typeof value !== "object" || value === null) throw mustBe(field, "an object with settings of the engine", value);
  resolveReplicaConfig(value, field);
  return value;
};

const stateLimits = allOf({ valueBytes: integer(1), stateBytes: integer(1), keys: integer(1) });

const kv = allOf(
  {
    /** -1: never snapshot. */
    maxRaftState: integer(-1),
    maxSessions: integer(1),
    readMode: oneOf(["barrier", "log"]),
  },
  {
    /** A server refuses writes when more than this many bytes are waiting to be applied. */
    maxPendingBytes: integer(1),
    /** How large the store may get, by server: the limits of the leader count. Default: no limits. */
    limits: listOf(stateLimits, "limits of each server"),
    /** The session of a client that has not written for this long may be evicted. Default: a quarter of the chaos phase. */
    sessionIdleMs: positive(),
    /** How much the store remembers of earlier revisions. Default: nothing. */
    historyBytes: integer(),
    /** Bounds a reply and a batch of expiries, as the size of a frame does in a node. Whole nodes ignore it. Default: no limit. */
    maxReplyBytes: integer(100),
    /** If set, small snapshots are taken and restored in chunks like large ones, and each chunk takes this long. */
    snapshotPartMs: positive(),
  },
);

const { segmentBytes, recordBytes, diskFullRetryMs } = storageLimits;
const storage = allOf({ segmentBytes, recordBytes, diskFullRetryMs });

/** Bandwidth. 1 Mbit/s is 125 bytes a millisecond. */
const bytesPerMs = positive();

const disk = allOf(
  {
    writeMs: range,
    syncMs: range,
    /** The fraction of syncs that take `slowMs` instead. */
    slowRate: rate,
    slowMs: range,
    blockBytes: integer(1),
  },
  {
    /** Default: no limit. */
    bytesPerMs,
    /** The disk can write and sync in one operation, as those of Linux servers can. */
    writesSynced: boolean,
  },
);
export type DiskPlan = Of<typeof disk>;

/** As `LinkConditions` explains them. */
const network = allOf(
  {
    ...{ delayMs: range, loss: rate, slow: rate, slowMs: range, late: rate, lateMs: range },
    ...{ duplicate: rate, duplicateMs: range, noticeMs: range },
  },
  { bytesPerMs },
);

/** A distant server: every message to or from it, including those of clients, is delayed by `delayMs`. */
const farServer = allOf({ server, delayMs: ms }, { bytesPerMs });

/** The server starts an election at this time, regardless of its randomized timeout; a leader does not. */
const electionTimeout = allOf({ server, atMs: ms });

/** The server is pinned to cluster version 1 until this time. Then it restarts and supports the newest version. */
const upgrade = allOf({ server, atMs: ms });

const processor = allOf({
  /** Bytes that a server encodes, decodes or copies in a millisecond. */
  bytesPerMs,
  /** Time that it takes to apply an entry, beside that for its bytes. */
  entryMs: ms,
});

/** What becomes of a server that is not in the core. */
const fate = oneOf(["dead", "cut", "deaf", "mute"]);
export type MessageOutcome = Of<typeof fate>;

const core = allOf({ servers: listOf(server, "servers"), others: listOf(allOf({ server, fate }), "servers") });
export type CorePlan = Of<typeof core>;

/** Each optional limit is an invariant that holds only in some scenarios, and is checked if it is set. */
const limits = allOf(
  {
    /** All operations must finish within this time after the majority is healed. */
    livenessMs: ms,
    /** More events in a simulated second than this are a storm. */
    eventsPerSecond: number(1, 1e9),
  },
  {
    /** The first answer comes so soon after the core was healed. */
    firstAnswerMs: ms,
    /** Maximum number of leaders elected after the first reply, not counting leadership transfers. */
    elections: integer(),
    /** No operation takes longer, once the first one was answered. */
    slowestMs: ms,
    /** Messages for each operation that was answered, beside heartbeats. */
    messagesPerOperation: positive(),
    /** Bytes that each follower is sent for each byte of an acknowledged write, snapshots not counted. */
    sentPerByte: positive(),
    /** Minimum bytes acknowledged per millisecond, from the first reply to the end of the chaos phase. */
    leastBytesPerMs: positive(),
    /** Maximum replication lag of each server of the healed majority, at the end of the chaos phase and under full load. */
    lagMs: ms,
  },
);
export type Limits = Of<typeof limits>;

const plan = allOf(
  {
    seed: integer(),
    servers: integer(1, MOST_SERVERS),
    /** Settings of the engine, whichever it is. */
    raft: settings,
    kv,
    storage,
    disk,
    network,
    /** After `chaosMs` all faults end. */
    chaosMs: ms,
    /** The majority that is healed permanently after the chaos phase, and the final state (`fate`) of each other server. */
    core,
    limits,
    clients: listOf(clientPlan, "clients"),
    /** In any order; times count from the start of the run. */
    faults: listOf(fault, "faults"),
    /** What people do to this very run, each at its event. Usually nothing. */
    interventions: listOf(intervention, "interventions"),
  },
  {
    /** Default "raft". */
    engine: oneOf(ENGINE_NAMES),
    /** Servers are whole nodes, on connections. Default: the store's server alone, on messages that may get lost. */
    nodes: boolean,
    /** The clients ask for the revision of each answer, and these are the order in which they are judged. */
    hasRevisions: boolean,
    /** Clients that coordinate, beside the others. The store has no limits then. */
    workers: listOf(worker, "workers"),
    watchers: listOf(watcher, "watchers"),
    ...scaleLoads,
    far: listOf(farServer, "servers"),
    /** So that a plan written by hand can say who stands for election, and need not look for a seed. */
    electionTimeouts: listOf(electionTimeout, "election timeouts"),
    /** Servers that are not listed support the newest cluster version from the start. Default: all stay at version 1. */
    upgrades: listOf(upgrade, "upgrades"),
    /** Default: what servers do takes no time. */
    processor,
  },
);

/**
 * All that a run does. A run is a function of this value alone, and it goes through JSON unchanged: so it can be kept,
 * made smaller by leaving out faults and operations, and changed by hand. Each link, disk, server and client takes what
 * is random (delays, torn writes) from its own random stream, so removing one part leaves the others
 * unchanged. Times in milliseconds of simulated time, sizes in bytes. Servers are numbered from 0.
 */
export type Plan = Of<typeof plan>;

/** Returns a plan that can be run. @throws InvalidArgumentError that names what is wrong */
export function checkPlan(value: unknown): Plan {
  if (typeof value !== "object" || value === null) throw new InvalidArgumentError("it is not an object");
  const checked = plan(value, "");
  const { core: healed, electionTimeouts, far, faults, interventions, servers, upgrades } = checked;
  checkServers({ core: healed, electionTimeouts, far, faults, interventions, upgrades }, "", integer(0, servers - 1));
  for (const [i, { action }] of interventions.entries()) {
    if (action.type === "operation") checkOperation(action, `interventions[${i}].action`, checked.clients.length);
  }
  if (checked.kv.limits !== undefined && hasCoordination(checked)) {
    throw new InvalidArgumentError(
      "kv.limits cannot be checked together with workers, watchers or scale loads; remove one of them",
    );
  }
  const needy = checked.clients
    .flatMap(({ operations }) => operations)
    .find(({ kind }) => NEED_REVISIONS.includes(kind));
  if (needy !== undefined && checked.hasRevisions !== true) {
    throw new InvalidArgumentError(
      `a client's ${needy.kind} can be checked only with revisions; set hasRevisions to true`,
    );
  }
  // Progress is guaranteed only to a majority, and a server cannot be both healed and left faulty.
  if (healed.servers.length <= servers / 2)
    throw new InvalidArgumentError(`core.servers is not a majority of ${servers}`);
  const named = [...healed.servers, ...healed.others.map((other) => other.server)];
  const twice = named.find((one, i) => named.indexOf(one) < i);
  if (twice !== undefined) throw new InvalidArgumentError(`core names server ${twice} twice`);
  return checked;
}

const NEED_REVISIONS: readonly OperationKind[] = REVISED_KINDS;
const HOLDS_SERVERS = /^(server|servers|groups|links)$/;

/** Checks the number of each server that a part of the plan names. */
function checkServers(part: unknown, field: string, known: Check<number>, isServer = false): void {
  if (typeof part === "number" && isServer) known(part, field);
  if (typeof part !== "object" || part === null) return;
  for (const [name, inner] of Object.entries(part)) {
    if (Array.isArray(part)) checkServers(inner, `${field}[${name}]`, known, isServer);
    else checkServers(inner, field === "" ? name : `${field}.${name}`, known, HOLDS_SERVERS.test(name));
  }
}
