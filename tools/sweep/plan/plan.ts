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
    /** Beyond so many bytes that wait to be applied a server refuses writes. */
    maxPendingBytes: integer(1),
    /** How large the store may get, by server: the limits of the leader count. Default: no limits. */
    limits: listOf(stateLimits, "limits of each server"),
    /** A client that writes nothing for so long gives way to others. Default: a quarter of the chaos. */
    sessionIdleMs: positive(),
    /** How much the store remembers of earlier revisions. Default: nothing. */
    historyBytes: integer(),
    /** Bounds a reply and a batch of expiries, as the size of a frame does in a node. Whole nodes ignore it. Default: no limit. */
    maxReplyBytes: integer(100),
    /** Small snapshots are taken and restored as large ones are: part by part, each of which takes so long. Default: at once. */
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
    /** So many of all syncs take `slowMs` instead. */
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

/** A server far from all others and from the clients: each message to it or from it takes so much longer. */
const farServer = allOf({ server, delayMs: ms }, { bytesPerMs });

/** The server stands for election at this time, whatever timeout it has drawn; a leader does not. */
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

/** Each of the optional ones is a rule that holds in some worlds only, and is checked where it is given. */
const limits = allOf(
  {
    /** All operations must have ended so long after the core was healed. */
    livenessMs: ms,
    /** More events in a simulated second than this are a storm. */
    eventsPerSecond: number(1, 1e9),
  },
  {
    /** The first answer comes so soon after the core was healed. */
    firstAnswerMs: ms,
    /** Once an operation was answered, so many leaders are elected beside those to whom leadership is handed over. */
    elections: integer(),
    /** No operation takes longer, once the first one was answered. */
    slowestMs: ms,
    /** Messages for each operation that was answered, beside heartbeats. */
    messagesPerOperation: positive(),
    /** Bytes that each follower is sent for each byte of an acknowledged write, snapshots not counted. */
    sentPerByte: positive(),
    /** So many bytes are acknowledged in a millisecond, from the first answer to the end of the chaos. */
    leastBytesPerMs: positive(),
    /** At the end of the chaos, under full load, each server of the core has what was committed so long ago. */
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
    /** After the chaos: this majority is healed for good; each of the others gets its fate. */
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
 * made smaller by leaving out faults and operations, and changed by hand. Each link, disk, server and client draws what
 * is left to chance (delays, torn writes) from a random stream of its own, so removing one part leaves the others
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
      "kv.limits cannot be judged beside workers, watchers or scale loads; leave one of them out",
    );
  }
  const needy = checked.clients
    .flatMap(({ operations }) => operations)
    .find(({ kind }) => NEED_REVISIONS.includes(kind));
  if (needy !== undefined && checked.hasRevisions !== true) {
    throw new InvalidArgumentError(
      `a client's ${needy.kind} can be judged only by revisions; set hasRevisions to true`,
    );
  }
  // Progress is promised to a majority, and a server cannot be healed for good and have another fate.
  if (healed.servers.length <= servers / 2) throw new InvalidArgumentError(`core.servers is no majority of ${servers}`);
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
