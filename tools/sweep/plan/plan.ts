// The format of a plan: the JSON description of one simulated run, with its servers, clients and faults. Each constant
// validates one part, and the types are derived from the validators. `requiredFields(required, optional)` validates an
// object with these fields. Begin with `plan`, further down.
//
// A run has a chaos phase, in which faults strike. Then a majority, the `core`, is healed and must finish all work. Its
// servers are either bare key/value servers, or whole nodes, as `kvraft serve` runs them.

import {
  requiredFields,
  InvalidArgumentError,
  listOf,
  mustBe,
  number,
  oneOf,
  positive,
} from "../../../runtime/index.js";
import { integer, boolean, nonEmpty, type Check } from "../../../runtime/index.js";
import { resolveReplicaConfig, type ReplicaConfig } from "../../../consensus/index.js";
import { checkOperation, intervention } from "./actions.js";
import { dnsPlan } from "./dns.js";
import { faultPlan } from "./faults.js";
import { clockPlan } from "./clocks.js";
import { heapsPlan } from "./memory.js";
import { clientPlan, REVISED_KINDS, type OperationKind } from "./load.js";
import { membersPlan } from "./members.js";
import { proxiesPlan } from "./proxy-format.js";
import { hasFurtherClients, scaleLoads } from "./scale.js";
import { shardsPlan } from "./shards.js";
import { watcher, worker } from "./workers.js";
import { MOST_SERVERS, ms, range, rate, server, type Of } from "./shape.js";
import { storageLimits } from "../../../storage/index.js";

/** The consensus engines. */
export const ENGINE_NAMES = ["raft", "paxos"] as const;
export type EngineName = (typeof ENGINE_NAMES)[number];

/** Validation is left to the engine, which knows the settings that it supports. */
const settings: Check<Partial<ReplicaConfig>> = (value, field) => {
  if (typeof value !== "object" || value === null) throw mustBe(field, "an object with settings of the engine", value);
  resolveReplicaConfig(value, field);
  return value;
};

const stateLimits = requiredFields({ valueBytes: integer(1), stateBytes: integer(1), keys: integer(1) });

const kv = requiredFields(
  {
    /** -1: never snapshot. */
    maxRaftState: integer(-1),
    maxSessions: integer(1),
    readMode: oneOf(["barrier", "log"]),
  },
  {
    /**
     * The leader polls no versions, and logs the cluster version only with the first call. A picture of the cluster
     * then shows nothing but Raft until a client begins.
     */
    beginsAtFirstCall: boolean,
    /** A server refuses writes when more than this many bytes are waiting to be applied. */
    maxPendingBytes: integer(1),
    /** How large the store may get, by server. The current leader's limits apply. Default: no limits. */
    limits: listOf(stateLimits, "limits of each server"),
    /**
     * The session of a client that has not written for this long may be evicted. Default: a quarter of the chaos phase.
     */
    sessionIdleMs: positive(),
    /** The size of the store's history of earlier revisions. Default: no history. */
    historyBytes: integer(),
    /**
     * The maximum size of a reply, and of a log entry that expires leases. Whole nodes ignore it, because their
     * transport sets that limit. Default: no limit.
     */
    maxReplyBytes: integer(100),
    /** If set, small snapshots are taken and restored in chunks like large ones, and each chunk takes this long. */
    snapshotPartMs: positive(),
    /**
     * If set, a server keeps only this many bytes of entries in memory, spools larger snapshots, and bounds its log, as
     * a node does.
     */
    logMemoryBytes: integer(1),
  },
);

const { segmentBytes, recordBytes, diskFullRetryMs } = storageLimits;
const storage = requiredFields({ segmentBytes, recordBytes, diskFullRetryMs });

/** Bandwidth. 1 Mbit/s is 125 bytes a millisecond. */
const bytesPerMs = positive();

export const disk = requiredFields(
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

/** The network conditions: see `LinkConditions`. */
export const network = requiredFields(
  {
    delayMs: range,
    loss: rate,
    /** The fraction of messages that are delayed by `slowMs`. */
    slow: rate,
    slowMs: range,
    late: rate,
    lateMs: range,
    duplicate: rate,
    duplicateMs: range,
    noticeMs: range,
  },
  { bytesPerMs },
);

/** A distant server: every message to or from it, including those of clients, is delayed by `delayMs`. */
const farServer = requiredFields({ server, delayMs: ms }, { bytesPerMs });

/** The server starts an election at this time, regardless of its randomized timeout; a leader does not. */
const electionTimeout = requiredFields({ server, atMs: ms });

/** The server is pinned to this release's cluster version until this time. Then it restarts and supports the next. */
const upgrade = requiredFields({ server, atMs: ms });

const processor = requiredFields({
  /** Bytes that a server encodes, decodes or copies in a millisecond. */
  bytesPerMs,
  /** Time that it takes to apply an entry, beside that for its bytes. */
  entryMs: ms,
});

/**
 * The final state of a server outside the healed majority. A "deaf" one can only send, and a "mute" one only receive.
 */
export const FATES = ["dead", "cut", "deaf", "mute"] as const;
const fate = oneOf(FATES);
export type Fate = Of<typeof fate>;

const core = requiredFields({
  servers: listOf(server, "servers"),
  others: listOf(requiredFields({ server, fate }), "servers"),
});
export type CorePlan = Of<typeof core>;

/** Each optional limit is an invariant that holds only in some scenarios, and is checked if it is set. */
const limits = requiredFields(
  {
    /**
     * All operations must finish within this time after the majority is healed. In a plan with `slow`, the time starts
     * anew whenever an operation finishes.
     */
    livenessMs: ms,
    /** More events in a simulated second than this are a storm. */
    eventsPerSecond: number(1, 1e9),
  },
  {
    /** Maximum time from healing the majority to the first reply. */
    firstAnswerMs: ms,
    /** Maximum number of leaders elected after the first reply, not counting leadership transfers. */
    elections: integer(),
    /** Maximum latency of an operation, after the first reply. */
    slowestMs: ms,
    /** Maximum messages per completed operation, not counting heartbeats. */
    messagesPerOperation: positive(),
    /** Maximum bytes sent to each follower per byte of acknowledged writes, not counting snapshots. */
    sentPerByte: positive(),
    /** Minimum bytes acknowledged per millisecond, from the first reply to the end of the chaos phase. */
    leastBytesPerMs: positive(),
    /**
     * Maximum replication lag of each server of the healed majority, at the end of the chaos phase and under full load.
     */
    lagMs: ms,
  },
);
export type Limits = Of<typeof limits>;

/** The fields in which the groups of a sharded store differ. */
const groupFields = {
  servers: integer(1, MOST_SERVERS),
  /** Settings of the engine, whichever it is. */
  raft: settings,
  kv,
  storage,
  disk,
  network,
  /**
   * The majority that is healed permanently after the chaos phase, and the final state (`fate`) of each other server.
   */
  core,
  /** In any order; times count from the start of the chaos phase. */
  faults: listOf(faultPlan, "faults"),
};
/** After the chaos phase, each server's syncs and all messages take this much longer, for good. */
const lastingSlowness = requiredFields({ syncMs: listOf(ms, "times of each server"), delayMs: ms });
const group = requiredFields(groupFields, { slow: lastingSlowness });
export type GroupPlan = Of<typeof group>;

const plan = requiredFields(
  {
    seed: integer(),
    ...groupFields,
    /** After `chaosMs` all faults end. */
    chaosMs: ms,
    limits,
    clients: listOf(clientPlan, "clients"),
    /** The user's actions on this run, each tied to an event. Usually empty. */
    interventions: listOf(intervention, "interventions"),
  },
  {
    /** A sentence that says what a stored plan exercises. It does not affect the run. */
    about: nonEmpty,
    /** Default "raft". */
    engine: oneOf(ENGINE_NAMES),
    /** If true, servers are whole nodes on TCP. Default: bare key/value servers on a lossy message network. */
    nodes: boolean,
    /**
     * If true, no client reaches the leader after the chaos phase, so the other nodes must forward. It needs `nodes`.
     */
    hidesLeader: boolean,
    /** If set, nodes and clients look up the names of the servers. It needs `nodes`. */
    dns: dnsPlan,
    /** If set, each server is behind a TCP proxy. It needs `nodes`. */
    proxies: proxiesPlan,
    /** If true, results include revisions, and the history is checked in revision order. */
    hasRevisions: boolean,
    /** Additional clients that use locks, leases and transactions. With them, the store has no limits. */
    workers: listOf(worker, "workers"),
    watchers: listOf(watcher, "watchers"),
    ...scaleLoads,
    /** If set, the servers have wall clocks, which may be wrong, and their machines may be suspended. */
    clocks: clockPlan,
    /** If set, this is a "slow plan": its disks and links stay slow after the chaos phase. */
    slow: lastingSlowness,
    /**
     * After the other loads, calls arrive at this interval. Each must finish within the time of a few disk syncs and
     * round trips.
     */
    steadyLoad: requiredFields({ everyMs: positive(), rounds: integer(1, 10_000) }),
    /**
     * If true, whole nodes ignore `kv.maxRaftState`. Every few writes they take an early snapshot instead: one that is
     * meant to shorten the next restart, although the log is still small.
     */
    earlySnapshots: boolean,
    far: listOf(farServer, "servers"),
    /** Lets a handwritten plan choose which server starts an election, without searching for a seed. */
    electionTimeouts: listOf(electionTimeout, "election timeouts"),
    /**
     * If the list is not empty, the run is a rolling upgrade to a cluster version that only tests have. The servers
     * that are not listed support that version from the start.
     */
    upgrades: listOf(upgrade, "upgrades"),
    /** If set, `servers` is a pool of machines, and the members change. `core` then applies to the final members. */
    members: membersPlan,
    /** The heaps of whole nodes. Default: no limit. */
    heapsMib: heapsPlan,
    /** The CPU speed. Default: computation takes no time. */
    processor,
    /** If set, the apply loop pauses after this little work, for this long. */
    applySlice: requiredFields({ work: integer(1), pauseMs: ms }),
    /** If set, the store is sharded. The plan's own servers are group 0, which holds the shard map. */
    shards: shardsPlan(group),
  },
);

/**
 * The complete description of a run. A run is a function of its plan alone, and a plan survives a JSON round trip, so
 * it can be saved, shrunk by removing faults and operations, and edited by hand. Each link, disk, server and client has
 * its own random stream (for delays and torn writes), so removing one part leaves the others unchanged. Times are in
 * simulated milliseconds and sizes in bytes. Servers are numbered from 0.
 */
export type Plan = Of<typeof plan>;

/** Returns a plan that can be run. @throws InvalidArgumentError that names what is wrong */
export function checkPlan(value: unknown): Plan {
  if (typeof value !== "object" || value === null) throw new InvalidArgumentError("it is not an object");
  const checked = plan(value, "");
  checkServerNumbers(checked);
  checkInterventions(checked);
  if (checked.shards !== undefined) checkShards(checked, checked.shards);
  checkLoads(checked);
  checkCore(checked, "core");
  return checked;
}

/** The parts of a plan that refer to servers by number. */
const PARTS_WITH_SERVERS = [
  "core",
  "electionTimeouts",
  "far",
  "faults",
  "interventions",
  "members",
  "proxies",
  "upgrades",
] as const;

function checkServerNumbers(checked: Plan): void {
  const { members, servers } = checked;
  for (const name of PARTS_WITH_SERVERS) checkServers(checked[name], name, integer(0, servers - 1));
  if (members !== undefined) integer(1, servers)(members.first, "members.first");
}

function checkInterventions({ clients, interventions, members }: Plan): void {
  for (const [i, { action }] of interventions.entries()) {
    if (action.type === "operation") checkOperation(action, `interventions[${i}].action`, clients.length);
    if ((action.type === "addServer" || action.type === "removeServer") && members === undefined) {
      throw new InvalidArgumentError(`interventions[${i}] changes the members; give the plan a field \`members\``);
    }
  }
}

const KINDS_NEEDING_REVISIONS: readonly OperationKind[] = REVISED_KINDS;

/** Rejects clients that cannot run, or cannot be checked, with the plan's other settings. */
function checkLoads(checked: Plan): void {
  const groups = [checked, ...(checked.shards?.groups ?? [])];
  if (hasFurtherClients(checked) && groups.some((each) => each.kv.limits !== undefined)) {
    throw new InvalidArgumentError(
      "kv.limits cannot be checked together with workers, watchers or scale loads; remove one of them",
    );
  }
  if (checked.nodes === true && checked.etcdLoad !== undefined) {
    throw new InvalidArgumentError("etcdLoad runs on bare servers only; remove it, or remove nodes");
  }

  if (checked.hasRevisions === true) return;
  for (const { kind } of checked.clients.flatMap(({ operations }) => operations)) {
    if (KINDS_NEEDING_REVISIONS.includes(kind)) {
      throw new InvalidArgumentError(`a client's ${kind} can be checked only with revisions; set hasRevisions to true`);
    }
  }
}

/** Progress is guaranteed only to a majority, and a server cannot be both healed and left faulty. */
function checkCore({ core: healed, servers }: GroupPlan, field: string): void {
  if (healed.servers.length <= servers / 2) {
    throw new InvalidArgumentError(`${field}.servers is not a majority of ${servers}`);
  }
  const named = [...healed.servers, ...healed.others.map((other) => other.server)];
  const twice = named.find((one, i) => named.indexOf(one) < i);
  if (twice !== undefined) throw new InvalidArgumentError(`${field} names server ${twice} twice`);
}

const NOT_SHARDED = ["nodes", "members", "clocks", "far", "electionTimeouts", "etcdLoad"];

function checkShards(whole: Plan, { changes, count, first, groups, map }: NonNullable<Plan["shards"]>): void {
  const other = NOT_SHARDED.find((name) => name in whole);
  if (other !== undefined) throw new InvalidArgumentError(`${other} cannot be used with shards; remove one of them`);
  if (whole.expiryLoad?.downtime !== undefined || whole.expiryLoad?.leaderMs !== undefined) {
    throw new InvalidArgumentError("with shards, expiryLoad can have only bursts; remove its other fields");
  }
  if (whole.upgrades?.length) throw new InvalidArgumentError("upgrades cannot be used with shards; remove one of them");

  for (const [i, each] of groups.entries()) {
    const field = `shards.groups[${i}]`;
    checkServers({ core: each.core, faults: each.faults }, field, integer(0, each.servers - 1));
    checkCore(each, `${field}.core`);
  }

  // Group 0 keeps the shard map. `map: "member"` makes it an ordinary member of the store too, which may own shards.
  const checkOwner = integer(map === "member" ? 0 : 1, groups.length);
  if (first.length === 0) throw mustBe("shards.first", "a list of at least one group", first);
  for (const [i, one] of first.entries()) checkOwner(one, `shards.first[${i}]`);
  for (const [i, change] of changes.entries()) {
    checkOwner(change.group, `shards.changes[${i}].group`);
    if (change.type === "move") integer(0, count - 1)(change.shard, `shards.changes[${i}].shard`);
  }
}

/** The fields whose numbers are servers. `groups` are the sides of a partition, and `by` is a member's replacement. */
const HOLDS_SERVERS = /^(server|servers|groups|links|by)$/;

/** Checks the number of each server that a part of the plan names. */
function checkServers(part: unknown, field: string, known: Check<number>, isServer = false): void {
  if (typeof part === "number" && isServer) known(part, field);
  if (typeof part !== "object" || part === null) return;
  for (const [name, inner] of Object.entries(part)) {
    if (Array.isArray(part)) {
      checkServers(inner, `${field}[${name}]`, known, isServer);
    } else {
      checkServers(inner, field === "" ? name : `${field}.${name}`, known, HOLDS_SERVERS.test(name));
    }
  }
}
