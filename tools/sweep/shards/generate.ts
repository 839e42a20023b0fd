// Turns a seed into a plan for `kvraft sweep --shards`. plan/shards.ts has the format. "Ordinary" means unsharded.
//
// Group 0 keeps the shard map, and the other groups join, leave and exchange shards. Movers are the processes that copy
// a shard, in parts. Strikes are faults that are aimed at a step of a move. A key's folder, such as "f0/", decides its
// shard. Beside the ordinary clients there may be workers, whose tasks (`errands`) use locks, leases and transactions.
//
// A move's steps are: "recorded" in the map, each "part" copied, "frozen" at the source, and "installed" at the target.

import { forkRandom, SeededRandom, type Random } from "../../../runtime/index.js";
import { firstConfig, joinGroups, leaveGroups, moveShard } from "../../../shards/internal.js";
import { generateFaults, isClockFault, type Fault } from "../plan/faults.js";
import { generateCore, generateDisk, generateNetwork, generateRaft, generateStorage } from "../plan/generate.js";
import { generateClient, MARK, MIXES, withRevisedKinds, type ClientPlan, type Operation } from "../plan/load.js";
import { withPauses } from "../plan/pauses.js";
import type { EngineName, GroupPlan, Plan } from "../plan/plan.js";
import { chance, pick, shuffled } from "../plan/random.js";
import { faultContextOf } from "../plan/scenarios.js";
import { RangeAt, type Range } from "../plan/shape.js";
import { withSales } from "../plan/sales.js";
import { ACCOUNTS, generateWatchers, generateWorkers, EPHEMERAL_KEYS } from "../plan/workers.js";
import { groupName, MOVE_STEPS } from "../plan/shards.js";
import type { MoverFault, MoverPlan, ShardChange, ShardsPlan, Strike } from "../plan/shards.js";

/** The ranges and lists from which the dimensions of a run are drawn. */
interface Size {
  readonly chaosMs: Range;
  readonly shards: readonly number[];
  /** The groups besides the map's. */
  readonly groups: readonly number[];
  readonly servers: readonly number[];
  readonly mapServers: readonly number[];
  readonly movers: readonly number[];
  /** The number of changes of the configuration: joins, leaves and moves. */
  readonly changes: Range;
  /** The operations of each ordinary client. */
  readonly operations: Range;
  /** The most workers, and the most tasks of each. */
  readonly workers: number;
  readonly tasks: number;
}

/**
 * Most runs are small: nearly every bug shows with two groups and one moving shard, and a large run costs four times as
 * much.
 */
const SMALL: Size = {
  chaosMs: [1500, 2500],
  shards: [1, 1, 2, 2, 3],
  groups: [2, 2, 2, 3],
  servers: [1, 1, 1, 1, 2, 3, 3, 3],
  mapServers: [1],
  movers: [1, 2, 2],
  changes: [2, 4],
  operations: [6, 16],
  workers: 2,
  tasks: 3,
};
const LARGE: Size = {
  chaosMs: [3000, 5000],
  shards: [2, 3, 4, 6],
  groups: [2, 3, 4],
  servers: [1, 3, 3, 3, 4, 5],
  mapServers: [2, 3, 3, 5],
  movers: [2, 3],
  changes: [3, 7],
  operations: [8, 24],
  workers: 4,
  tasks: 7,
};
const LARGE_SHARE = 0.06;
/** The appends that follow each change of the configuration. */
const BURST = 5;

/** The choices that all groups of a run share. */
interface RunTraits {
  readonly size: Size;
  readonly chaosMs: number;
  /**
   * The fraction of an ordinary plan's faults that each group gets. With all those faults in every group, few moves
   * would finish.
   */
  readonly faultRate: number;
  readonly hasClockFaults: boolean;
  readonly hasLimits: boolean;
  readonly historyBytes: number | undefined;
}

/** A copy in parts of 50 bytes over slow links takes seconds, and a run may need a dozen in a row. */
const LIVENESS_MS = 120_000;

/** Generates the plan of a sharded store from `seed`. It is the same for each engine. */
export function generateShardedPlan(seed: number, engine: EngineName = "raft"): Plan {
  const root = forkRandom(new SeededRandom(seed), "shards");
  const shape = forkRandom(root, "shape");
  const size = chance(shape, LARGE_SHARE) ? LARGE : SMALL;
  const chaosMs = shape.int(...size.chaosMs);
  const shardCount = pick(shape, size.shards);
  const otherGroupCount = pick(shape, size.groups);
  // How group 0 keeps the map:
  //   plain    in an unsharded store
  //   own      in a shard, which is its only one
  //   member   in a shard, and it may own data shards too
  const map = pick(shape, ["plain", "own", "own", "member"] as const);
  // "coordinated" adds workers and watchers to the clients. "full" gives the groups tiny size limits.
  const load = pick(shape, ["ordinary", "ordinary", "ordinary", "coordinated", "coordinated", "full"] as const);
  const traits = {
    size,
    chaosMs,
    faultRate: pick(shape, [0, 0.05, 0.1, 0.1, 0.2, 0.5]),
    hasClockFaults: chance(shape, 0.3),
    hasLimits: load === "full",
    historyBytes: pick(shape, [undefined, undefined, undefined, 3000, 1 << 20]),
  };

  const mayOwnShards = (number: number): boolean => number > 0 || map === "member";
  const groupOf = (number: number): GroupPlan =>
    generateGroup(forkRandom(root, groupName(number)), traits, mayOwnShards(number));
  const groups = Array.from({ length: otherGroupCount }, (_, i) => groupOf(i + 1));
  const candidates = [...Array(otherGroupCount + 1).keys()].filter(mayOwnShards);
  // One or two of the candidates own all shards at the start.
  const order = shuffled(shape, candidates.length).map((i) => candidates[i] as number);
  const firstOwners = order.slice(0, shape.int(1, 2));

  const folders = Array.from({ length: shape.int(1, 4) }, (_, i) => `f${i}/`);
  const moverStream = forkRandom(root, "movers");
  const changes = generateChanges(forkRandom(root, "changes"), traits, shardCount, candidates, firstOwners);
  const clients = generateLoad(forkRandom(root, "load"), traits, folders);
  const plan: Plan = {
    seed,
    ...(engine !== "raft" && { engine }),
    ...groupOf(0),
    chaosMs,
    hasRevisions: true,
    interventions: [],
    limits: { livenessMs: LIVENESS_MS, eventsPerSecond: 100_000 },
    clients: [...clients, generateBursts(forkRandom(root, "bursts"), clients.length, changes, folders)],
    ...(load === "coordinated" && generateCoordination(forkRandom(root, "coordination"), traits, folders)),
    shards: {
      count: shardCount,
      map,
      first: firstOwners,
      groups,
      changes,
      movers: Array.from({ length: pick(moverStream, size.movers) }, () => generateMover(moverStream)),
      strikes: generateStrikes(forkRandom(root, "strikes")),
      // The times at which a further client reads all shards.
      scans: Array.from({ length: shape.int(0, 2) }, () => shape.int(0, chaosMs)).sort((a, b) => a - b),
      // How long a write waits for the reply of a group that has left.
      inDoubtMs: pick(shape, [0, 0, 300, 2000]),
      ...generateDisasters(forkRandom(root, "disasters")),
    },
  };
  // Some plans also get transactions that increment counters ("sales"), or servers that pause midway through
  // applying a log entry.
  return withPauses(withSales(root, plan));
}

function generateGroup(random: Random, traits: RunTraits, holdsShards: boolean): GroupPlan {
  const { chaosMs, faultRate, hasClockFaults, hasLimits, historyBytes } = traits;
  const servers = pick(random, holdsShards ? traits.size.servers : traits.size.mapServers);
  // The snapshots of a group with shards take kilobytes, which would need hundreds of the ordinary sweep's tiny chunks.
  const raft = { ...generateRaft(forkRandom(random, "raft")), snapshotChunkBytes: pick(random, [300, 64 << 10]) };
  const core = generateCore(forkRandom(random, "core"), servers, raft.checkQuorum && raft.preVote);
  const limits = Array.from({ length: servers }, () => ({
    valueBytes: random.int(20, 200),
    stateBytes: random.int(300, 1000),
    keys: random.int(1, 4),
  }));
  const kv: GroupPlan["kv"] = {
    maxRaftState: pick(random, [-1, 200, 400, 2000, 5000]),
    maxSessions: 10_000,
    readMode: chance(random, 0.15) ? "log" : "barrier",
    ...(chance(random, 0.2) && { snapshotPartMs: pick(random, [1, 10]) }),
    ...(historyBytes !== undefined && { historyBytes }),
    // A shard is copied in parts of half `maxReplyBytes`, so a small limit gives many parts.
    ...(holdsShards && chance(random, 0.7) && { maxReplyBytes: pick(random, [100, 200, 600]) }),
    ...(holdsShards && hasLimits && { limits }),
  };

  const allFaults = generateFaults(forkRandom(random, "faults"), faultContextOf({ servers, chaosMs, raft, core }));
  const faults = allFaults
    .filter(() => chance(random, faultRate))
    .filter((fault) => hasClockFaults || !isClockFault(fault));
  const network = generateNetwork(forkRandom(random, "network"));
  return {
    servers,
    raft,
    kv,
    core,
    faults,
    storage: generateStorage(forkRandom(random, "storage")),
    disk: generateDisk(forkRandom(random, "disk")),
    // A move takes dozens of round trips in a row, so on the ordinary sweep's slowest networks none would end in time.
    network: {
      ...network,
      delayMs: [network.delayMs[RangeAt.min], Math.min(network.delayMs[RangeAt.max], 10)],
      slow: Math.min(network.slow, 0.05),
    },
  };
}

/** Generates the ordinary sweep's clients, with their keys spread over the folders. */
function generateLoad(random: Random, { chaosMs, size }: RunTraits, folders: readonly string[]): ClientPlan[] {
  const count = pick(random, [1, 2, 2]);
  const settings = {
    chaosMs,
    keys: random.int(1, 2),
    each: random.int(...size.operations),
    mix: pick(random, [...MIXES, { append: 6, get: 1 }]),
    gaveUpRate: pick(random, [0, 0.15]),
    renewRate: pick(random, [0, 0.05]),
    pipelinedRate: pick(random, [0, 0.5, 0.9, 0.9]),
    readerRate: 0.1,
  };
  const clients = Array.from({ length: count }, (_, c) =>
    generateClient(forkRandom(random, `client ${c}`), c, settings),
  );
  const mixed = chance(random, 0.6) ? withRevisedKinds(random, clients) : clients;
  return mixed.map(({ operations }) => ({ operations: spreadOverFolders(random, operations, folders) }));
}

/**
 * Moves each operation into a folder, and enlarges a few values. An operation often keeps the folder of the previous
 * one, so that pipelined operations share a shard.
 */
function spreadOverFolders(random: Random, operations: readonly Operation[], folders: readonly string[]): Operation[] {
  let folder = pick(random, folders);
  // `to` (a transaction's destination) and `before` (the end of a range) are keys too.
  return operations.map(({ key, to, before, ...rest }) => {
    if (chance(random, 0.5)) folder = pick(random, folders);
    return {
      ...rest,
      key: folder + key,
      ...(to && { to: folder + to }),
      ...(before && { before: folder + before }),
      ...(chance(random, 0.03) && { bytes: random.int(20, 300) }),
    };
  });
}

/**
 * Generates a client that pipelines appends just after each change of the configuration, so that some are in flight
 * when the old owner freezes a shard, that is, stops serving it.
 */
function generateBursts(
  random: Random,
  client: number,
  changes: readonly ShardChange[],
  folders: readonly string[],
): ClientPlan {
  const operations: Operation[] = [];
  let nowMs = 0;
  for (const atMs of new Set(changes.map((change) => change.atMs))) {
    const paceMs = pick(random, [5, 20, 50]);
    const key = `${pick(random, folders)}k0`;
    for (let i = 0; i < BURST; i++) {
      const thinkMs = Math.max(0, atMs - nowMs) + random.int(0, paceMs);
      nowMs += thinkMs;
      operations.push({
        kind: "append",
        key: chance(random, 0.7) ? key : `${pick(random, folders)}k0`,
        value: `${client}.${operations.length}${MARK}`,
        thinkMs,
        timeoutMs: 0,
        byAbort: false,
        pipelined: true,
      });
    }
  }
  return { operations };
}

/** Generates the ordinary sweep's workers and watchers, with prefixes that stay within one folder. */
function generateCoordination(
  random: Random,
  { chaosMs, size }: RunTraits,
  folders: readonly string[],
): Pick<Plan, "workers" | "watchers"> {
  const prefixes = [...folders, ...folders, ACCOUNTS, EPHEMERAL_KEYS, "locks/l1/"];
  return {
    workers: generateWorkers(random, chaosMs)
      .slice(0, size.workers)
      .map(({ rate, errands }) => ({
        rate,
        errands: errands
          .slice(0, size.tasks)
          .map((task) => (task.kind === "list" ? { ...task, prefix: pick(random, prefixes) } : task)),
      })),
    watchers: generateWatchers(random, chaosMs)
      .slice(0, size.workers)
      .map((watcher) => ({ ...watcher, prefix: pick(random, prefixes) })),
  };
}

/** A configuration says which groups have joined, and which of them owns each shard. */
type Config = ReturnType<typeof firstConfig>;

/**
 * Generates joins, leaves and moves among the `candidates`. It follows the configuration, so that each change applies.
 */
function generateChanges(
  random: Random,
  { chaosMs, size }: RunTraits,
  shardCount: number,
  candidates: readonly number[],
  firstOwners: readonly number[],
): ShardChange[] {
  const times = Array.from({ length: random.int(...size.changes) }, () => random.int(200, chaosMs));
  times.sort((a, b) => a - b);

  let config = joinGroups(firstConfig(shardCount), firstOwners.map(configGroupOf));
  let previous = config;
  const changes: ShardChange[] = [];
  for (const atMs of times) {
    // A join or a leave that moves no shard is followed at once by a further change, up to three in all.
    for (let i = 0; i < 3; i++) {
      const change = generateChange(random, atMs, candidates, config, previous);
      changes.push(change);
      previous = config;
      config = applyChange(config, change);
      const hasMovedShards = config.shards.join() !== previous.shards.join();
      if (hasMovedShards) break;
    }
  }
  return changes;
}

/** Generates a change of `config`. `previous` is the configuration before the last change. */
function generateChange(
  random: Random,
  atMs: number,
  candidates: readonly number[],
  config: Config,
  previous: Config,
): ShardChange {
  const joined = candidates.filter((number) => config.groups.some(({ name }) => name === groupName(number)));
  const absent = candidates.filter((number) => !joined.includes(number));

  // One roll selects a join (20%), a leave (30%), a move back (25%) or any move (25%). If a join or a move back is
  // impossible, the next kind is taken. While only one group has joined, only a join is possible.
  const roll = random.next();
  if (joined.length === 1 || (absent.length > 0 && roll < 0.2)) {
    return { type: "join", atMs, group: pick(random, absent) };
  }
  if (roll < 0.5) return { type: "leave", atMs, group: pick(random, joined), switchesOff: chance(random, 0.6) };

  // A move back returns a shard to the group that the last change took it from.
  if (roll < 0.75) {
    for (const [shard, formerOwner] of previous.shards.entries()) {
      const targets = joined.filter((number) => groupName(number) === formerOwner);
      const canMoveBack = formerOwner !== config.shards[shard] && targets.length > 0;
      if (canMoveBack) return { type: "move", atMs, shard, group: pick(random, targets) };
    }
  }

  const shard = random.int(0, config.shards.length - 1);
  const targets = joined.filter((number) => groupName(number) !== config.shards[shard]);
  return { type: "move", atMs, shard, group: pick(random, targets) };
}

function applyChange(config: Config, change: ShardChange): Config {
  switch (change.type) {
    case "join":
      return joinGroups(config, [configGroupOf(change.group)]);
    case "leave":
      return leaveGroups(config, [groupName(change.group)]);
    case "move":
      return moveShard(config, change.shard, groupName(change.group));
  }
}

function configGroupOf(number: number): { name: string; servers: string[] } {
  return { name: groupName(number), servers: [groupName(number)] };
}

/** Generates a fault that hits a mover the `nth` time that it reaches a step of a move, or sends a request. */
function generateMoverFault(random: Random): MoverFault {
  const kind = pick(random, ["dies", "dies", "dies", "sleeps", "sleeps", "cutOff"] as const);
  const trigger = chance(random, 0.5)
    ? { at: pick(random, MOVE_STEPS), nth: random.int(1, 2) }
    : { at: pick(random, ["request", "inFlight"] as const), nth: random.int(1, 30) };
  const longestMs = kind === "dies" ? 200 : 1000;
  return { kind, ...trigger, forMs: random.int(0, longestMs) };
}

function generateMover(random: Random): MoverPlan {
  const generateFault = (): MoverFault => generateMoverFault(random);
  return { isBackground: chance(random, 0.7), faults: Array.from({ length: random.int(0, 5) }, generateFault) };
}

function generateStrikeFault(random: Random): Fault {
  const times = { atMs: pick(random, [0, 0, 5, 30]), forMs: random.int(0, 600) };
  const power = chance(random, 0.5);
  return pick<Fault>(random, [
    { kind: "crashLeader", ...times, power },
    { kind: "crash", ...times, servers: [0, 1, 2, 3, 4], power },
    { kind: "isolateLeader", ...times, way: "both", clients: [] },
    { kind: "pauseLeader", ...times },
    { kind: "transfer", ...times, forMs: 0, server: null },
    { kind: "loss", ...times, rate: 0.5 },
  ]);
}

function generateStrikes(random: Random): Strike[] {
  return Array.from({ length: random.int(0, 4) }, (): Strike => {
    const at = pick(random, ["recorded", "recorded", "frozen", "part", "part", "part", "installed"] as const);
    const fault = generateStrikeFault(random);
    if (at === "recorded") {
      // At this first step, two strikes in three delay the source's messages instead. Late replies before the freeze
      // leave writes in doubt.
      const late = { kind: "late", atMs: 0, forMs: 100, rate: 0.3, ms: [200, 1000] } as const;
      return { at, nth: random.int(1, 3), side: "source", snapshots: false, fault: pick(random, [late, late, fault]) };
    }
    const side = pick(random, ["source", "target"] as const);
    return { at, nth: random.int(1, at === "part" ? 5 : 2), side, snapshots: chance(random, 0.5), fault };
  });
}

/**
 * Generates the rarer hardships:
 *
 * - `damages` flip bits in parts of a copy.
 * - A `destruction` is the permanent loss of a move's target. With `waits`, the operator removes that group only after
 *   the movers have cancelled its moves.
 */
function generateDisasters(random: Random): Pick<ShardsPlan<GroupPlan>, "damages" | "destruction"> {
  const generateDamage = () => ({ on: pick(random, ["export", "install"] as const), nth: random.int(1, 20) });
  const at = pick(random, ["recorded", "frozen", "frozen", "part"] as const);
  return {
    damages: Array.from({ length: pick(random, [0, 0, 1, 3]) }, generateDamage),
    ...(chance(random, 0.3) && { destruction: { at, nth: random.int(1, 2), waits: chance(random, 0.5) } }),
  };
}

/** Summarizes the sharded part of a plan, if it has one. */
export function describeShards({ shards }: Plan): string[] {
  if (shards === undefined) return [];
  const { changes, count, first, groups, map, movers, strikes } = shards;
  const faults = groups.reduce((sum, group) => sum + group.faults.length, strikes.length);
  return [
    `${count} shards in ${first.map(groupName).join(" and ")} at first`,
    ...changes.map(describeShardChange),
    `${movers.length} movers`,
    `groups of ${groups.map(({ servers }) => servers).join(", ")} servers with ${faults} faults`,
    `${map} map in g0`,
  ];
}

export function describeShardChange(change: ShardChange): string {
  const name = groupName(change.group);
  return change.type === "move" ? `move shard ${change.shard} to ${name}` : `${name} ${change.type}s`;
}

/**
 * Returns the number of client machines that a sharded plan adds: its movers, the operator and the client that scans.
 */
export function shardClientCount({ shards }: Plan): number {
  return shards === undefined ? 0 : shards.movers.length + 2;
}
