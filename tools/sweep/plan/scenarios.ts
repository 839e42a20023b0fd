// A scenario is a variant of a plan that aims at one kind of bug: a long run, a fault-free one with limits on latency,
// an overloaded one, and so on. generate.ts makes the ordinary plan from which each is derived.
//
// Faults strike during the chaos phase, which lasts `chaosMs`. Then the servers in `core` are healed. A plan's `limits`
// are bounds that the run must keep, such as `elections: 0`, whereas `kv.limits` bound the size of the store. plan.ts
// describes each field.

import { forkRandom, type Random } from "../../../runtime/index.js";
import { defaultReplicaConfig } from "../../../consensus/index.js";
import { chance, pick, shuffled } from "./random.js";
import { generateFaults, isClockFault, type Fault, type FaultContext } from "./faults.js";
import { generateClient, generateClients, MARK, MIXES, type ClientPlan, type Operation } from "./load.js";
import { generateWatchers, generateWorkers } from "./workers.js";
import type { Plan } from "./plan.js";
import type { ScaleScenarioName } from "./scale-scenarios.js";
import { addStress } from "./stress.js";

interface ScenarioKind {
  /** The fraction of all seeds that get this scenario. The remaining seeds stay ordinary. */
  readonly share: number;
  readonly make: (random: Random, plan: Plan) => Plan;
}

const KB = 1024;

/** The scenarios that a seed may select. Each is derived from the ordinary plan. */
const SCENARIOS = {
  long: { share: 0.1, make: makeLong },
  calm: { share: 0.15, make: makeCalm },
  heavy: { share: 0.12, make: addStress },
  crowded: { share: 0.005, make: makeCrowded },
  busy: { share: 0.018, make: makeBusy },
  lagging: { share: 0.01, make: makeLagging },
  full: { share: 0.05, make: makeFull },
  coordinated: { share: 0.12, make: makeCoordinated },
  silent: { share: 0.005, make: makeSilent },
  restoring: { share: 0.005, make: makeRestoring },
} satisfies Readonly<Record<string, ScenarioKind>>;

type GeneralScenarioName = keyof typeof SCENARIOS;
export type ScenarioName = GeneralScenarioName | ScaleScenarioName | "changing" | "etcd";

/** Derives a scenario from an ordinary plan. */
export function withNamedScenario(random: Random, plan: Plan, name: GeneralScenarioName): Plan {
  return SCENARIOS[name].make(forkRandom(random, name), plan);
}

/** Derives a scenario that is chosen by the shares, or returns `plan` itself if none is chosen. */
export function withRandomScenario(random: Random, plan: Plan): Plan {
  let roll = random.next();
  for (const name of Object.keys(SCENARIOS) as GeneralScenarioName[]) {
    roll -= SCENARIOS[name].share;
    if (roll < 0) return withNamedScenario(random, plan, name);
  }
  return plan;
}

/**
 * Returns the time allowed for all operations to finish. Each client runs its operations in sequence. If sessions,
 * capacity or windows are scarce, clients also wait for each other. A replaced client's session lingers for a while.
 */
export function livenessMs(clients: readonly ClientPlan[], { kv, raft }: Pick<Plan, "kv" | "raft">): number {
  const isTakingTurns =
    kv.maxSessions <= clients.length || kv.maxPendingBytes !== undefined || raft.maxInflightMessages === 1;
  const counts = clients.map(({ operations }) => operations.length);
  return 10_000 + 200 * (isTakingTurns ? counts.reduce((sum, count) => sum + count, 0) : Math.max(...counts));
}

/**
 * The servers outside the `core` are expendable: the run can finish without them, so a fault may destroy their files.
 */
export function faultContextOf({
  chaosMs,
  core,
  raft,
  servers,
}: Pick<Plan, "chaosMs" | "core" | "raft" | "servers">): FaultContext {
  return {
    servers,
    chaosMs,
    leaseReads: raft.leaseReads ?? false,
    expendable: core.others.map(({ server }) => server),
  };
}

const everybody = (servers: number): Plan["core"] => ({
  servers: Array.from({ length: servers }, (_, server) => server),
  others: [],
});

/** Makes a long run: several rounds of faults and load, one after another. */
function makeLong(random: Random, plan: Plan): Plan {
  const rounds = random.int(4, 8);
  const chaosMs = plan.chaosMs * rounds;
  const clients = generateClients(forkRandom(random, "load"), chaosMs, rounds);
  const faults: Fault[] = [...plan.faults];
  for (let round = 1; round < rounds; round++) {
    // Each fork is a new stream, even under the same name, so the rounds differ.
    const more = generateFaults(forkRandom(random, "faults"), faultContextOf(plan));
    faults.push(...more.map((fault) => ({ ...fault, atMs: fault.atMs + round * plan.chaosMs })));
  }
  return {
    ...plan,
    chaosMs,
    clients,
    faults,
    // Abandoned sessions must become evictable as quickly as in a short run: if sessions are scarce, clients wait for
    // them.
    kv: { ...plan.kv, sessionIdleMs: plan.chaosMs / 4 },
    limits: { ...plan.limits, livenessMs: livenessMs(clients, plan) },
  };
}

/** The budget of a fault-free run: messages per operation and server, not counting heartbeats. */
const CALM_MESSAGES = 11;

/** A fault-free run with up to two leadership transfers, in which everything must be fast and no work may be wasted. */
function makeCalm(random: Random, plan: Plan): Plan {
  const chaosMs = random.int(4000, 5000);
  const { disk, kv, limits, network, servers } = plan;
  // "renew" replaces a client and abandons its calls, which would waste work.
  const keepsClient = ({ kind }: Operation): boolean => kind !== "renew";
  const handOvers = Array.from({ length: random.int(0, 2) }, (_, i): Fault => {
    return { kind: "transfer", atMs: 2500 + 700 * i, forMs: 0, server: random.int(0, servers - 1) };
  });
  return {
    ...plan,
    chaosMs,
    // No session is evicted, so no client needs a new one mid-run.
    kv: { ...kv, maxSessions: 10_000, sessionIdleMs: 4 * chaosMs },
    disk: { ...disk, slowRate: 0 },
    network: { ...network, loss: 0, slow: 0, duplicate: 0 },
    clients: plan.clients.map(({ operations }) => ({
      operations: operations.filter(keepsClient).map((operation) => ({ ...operation, timeoutMs: 0 })),
    })),
    faults: handOvers,
    core: everybody(servers),
    limits: {
      ...limits,
      elections: 0,
      messagesPerOperation: CALM_MESSAGES * servers,
      // With a tiny `maxPendingBytes`, the writes of all clients are serialized.
      slowestMs: kv.maxPendingBytes === undefined ? 700 : 1000,
    },
  };
}

/** A run with hundreds of clients, sometimes more than the servers have sessions for. */
function makeCrowded(random: Random, plan: Plan): Plan {
  const count = random.int(100, 300);
  const settings = {
    chaosMs: plan.chaosMs,
    keys: Math.ceil(count / 4),
    each: 2,
    mix: pick(random, MIXES),
    gaveUpRate: 0,
    renewRate: 0,
    pipelinedRate: 0,
    readerRate: 0,
  };
  const load = forkRandom(random, "load");
  const { limits } = plan;
  const { maxPendingBytes } = plan.kv;
  const maxSessions = pick(random, [count >> 1, 10_000]);
  const isFaultless = chance(random, 0.5);
  return {
    ...(isFaultless ? withoutFaults(plan) : plan),
    // An ordinary plan's replication windows are too small for so many clients.
    raft: withDefaultPacing(plan.raft),
    kv: {
      ...plan.kv,
      maxRaftState: pick(random, [-1, 20 * KB]),
      maxSessions,
      // It is enough that some clients meet backpressure. If hundreds did, the run would take minutes.
      ...(maxPendingBytes !== undefined && { maxPendingBytes: maxPendingBytes * count }),
    },
    limits: {
      ...limits,
      livenessMs: limits.livenessMs + 50 * count,
      eventsPerSecond: 100_000,
      ...(isFaultless && { elections: 0 }),
    },
    clients: Array.from({ length: count }, (_, client) =>
      generateClient(forkRandom(load, `client ${client}`), client, settings),
    ),
  };
}

/** A run in which clients write more than the store's limits allow, and each server has different limits. */
function makeFull(random: Random, plan: Plan): Plan {
  const limits = Array.from({ length: plan.servers }, () => ({
    valueBytes: random.int(10, 60),
    stateBytes: random.int(200, 700),
    keys: random.int(1, 3),
  }));
  return { ...plan, kv: { ...plan.kv, limits } };
}

/** A run in which some clients use locks, watches and transactions, beside a few ordinary clients. */
function makeCoordinated(random: Random, plan: Plan): Plan {
  const { chaosMs, clients, faults, kv, limits } = plan;
  // If a leader's clock runs fast, leases expire early, and few lock invariants can be checked.
  const hasClockFaults = chance(random, 0.3);
  return {
    ...plan,
    // A client cannot keep a short lease alive if only one entry at a time may wait to be applied.
    kv: {
      ...kv,
      maxSessions: 10_000,
      maxPendingBytes: 1000 * KB,
      historyBytes: pick(random, [500, 3000, 1000 * KB]),
    },
    clients: clients.slice(0, 2),
    workers: generateWorkers(forkRandom(random, "workers"), chaosMs),
    watchers: generateWatchers(forkRandom(random, "watchers"), chaosMs),
    faults: faults.filter((fault) => hasClockFaults || !isClockFault(fault)),
    // This drops `firstAnswerMs`, which counts only replies to the two ordinary clients. Both may be waiting for an
    // unreachable server, although the cluster already serves the workers.
    limits: { livenessMs: limits.livenessMs + 30_000, eventsPerSecond: limits.eventsPerSecond },
  };
}

/** Lost messages are reported only after the run, so each sender must notice by itself. */
function makeSilent(_: Random, plan: Plan): Plan {
  const { chaosMs, kv, limits, network, raft } = plan;
  // A client detects a dead server only by a timeout, which doubles each time.
  const healingMs = limits.livenessMs + 120_000;
  const noticeMs = 2 * (chaosMs + healingMs);
  return {
    ...plan,
    raft: { ...raft, lossyNetwork: true },
    kv: { ...kv, maxSessions: 10_000 },
    network: { ...network, noticeMs: [noticeMs, noticeMs] },
    limits: { livenessMs: healingMs, eventsPerSecond: limits.eventsPerSecond },
  };
}

/** All servers restart at once, and one of them leads before it has restored its snapshot and replayed its log. */
function makeRestoring(random: Random, plan: Plan): Plan {
  const faultless = withoutFaults(plan);
  const { chaosMs, core, limits } = faultless;
  const snapshotAtMs = random.int(1000, chaosMs >> 1);
  const snapshots = core.servers.map((server): Fault => ({ kind: "snapshot", atMs: snapshotAtMs, forMs: 0, server }));
  const loadMs = 3 * chaosMs;
  const clients = generateClients(forkRandom(random, "load"), loadMs);
  return {
    ...faultless,
    chaosMs: loadMs,
    clients,
    kv: { ...faultless.kv, snapshotPartMs: random.int(100, 400) },
    // A leader holds all reads until its snapshot is restored. With these pauses, the replay outlasts a read's round
    // trip.
    applySlice: { work: 1, pauseMs: 0.3 },
    faults: [...snapshots, { kind: "crash", atMs: 2 * chaosMs, forMs: 50, servers: core.servers, power: false }],
    limits: { livenessMs: livenessMs(clients, faultless), eventsPerSecond: limits.eventsPerSecond },
  };
}

/**
 * Resets the engine's timers and replication windows to their defaults, and turns retransmission off. The other
 * settings stay, because their defaults depend on whether the plan runs on bare `KVServer`s or on whole nodes.
 */
function withDefaultPacing(raft: Plan["raft"]): Plan["raft"] {
  const { heartbeatMs, electionTimeoutMaxMs, electionTimeoutMinMs } = defaultReplicaConfig;
  const { maxAppendBytes, maxInflightBytes, maxInflightMessages, snapshotChunkBytes } = defaultReplicaConfig;
  const windows = { maxAppendBytes, maxInflightBytes, maxInflightMessages, snapshotChunkBytes };
  return { ...raft, ...windows, heartbeatMs, electionTimeoutMinMs, electionTimeoutMaxMs, lossyNetwork: false };
}

/** The common base of the fault-free scenarios that test behaviour under load. */
function withoutFaults(plan: Plan): Plan {
  const { disk, network, servers } = plan;
  return {
    ...plan,
    raft: withDefaultPacing(plan.raft),
    kv: { maxRaftState: -1, maxSessions: 10_000, readMode: "barrier" },
    storage: { segmentBytes: 1024 * KB, recordBytes: 1024 * KB, diskFullRetryMs: 50 },
    disk: { ...disk, syncMs: [0.1, 1], slowRate: 0 },
    // Messages keep their order, as on a connection, so reordering causes no retransmissions.
    network: { ...network, delayMs: [1, 1], loss: 0, slow: 0, duplicate: 0, noticeMs: [50, 100] },
    faults: [],
    core: everybody(servers),
  };
}

const put = (client: number, i: number, key: string, bytes: number): Operation => ({
  kind: "put",
  key,
  value: `${client}.${i}${MARK}`,
  bytes,
  thinkMs: 0,
  timeoutMs: 0,
  byAbort: false,
  pipelined: false,
});

/** 25 Mbit/s, in bytes a millisecond. */
const FAST = 3125;

/** A large value has 1 MB at the bandwidth `FAST`, and grows in proportion to the bandwidth. */
const largeValueBytes = (bytesPerMs: number): number => (bytesPerMs / FAST) * 1024 * KB;

/** More writes than the links, or the disks, can carry: many on slow ones, or a few large ones on fast ones. */
function makeBusy(random: Random, plan: Plan): Plan {
  // With more servers, copying large values would make the run too expensive.
  const hasLargeValues = chance(forkRandom(random, "large"), 0.1) && plan.servers === 3;
  const chaosMs = random.int(4000, 6000);
  const bytesPerMs = pick(random, hasLargeValues ? [FAST, 4 * FAST] : [250, 500]);
  const isDiskBound = chance(random, 0.3);
  const bytes = hasLargeValues ? largeValueBytes(bytesPerMs) : pick(random, [16, 32]) * KB;
  const clientCount = hasLargeValues ? 4 : pick(random, [4, 16, 32]);
  // Together the clients try to write 1.5 times as much as the bandwidth can carry during the run.
  const putsPerClient = Math.ceil((1.5 * chaosMs * bytesPerMs) / bytes / clientCount);

  const faultless = withoutFaults(plan);
  return {
    ...faultless,
    chaosMs,
    // Writes still in flight at the end do not count towards throughput, so the window must be small.
    raft: { ...faultless.raft, maxInflightBytes: 4 * bytes, maxAppendBytes: bytes },
    ...(isDiskBound ? { disk: { ...faultless.disk, bytesPerMs } } : { network: { ...faultless.network, bytesPerMs } }),
    clients: Array.from({ length: clientCount }, (_, client) => ({
      operations: Array.from({ length: putsPerClient }, (_each, i) => put(client, i, `k${client}`, bytes)),
      untilMs: chaosMs,
    })),
    limits: {
      livenessMs: 60_000,
      eventsPerSecond: plan.limits.eventsPerSecond,
      elections: 0,
      sentPerByte: 3,
      leastBytesPerMs: bytesPerMs / 2,
    },
  };
}

/** A run in which a distant follower must catch up with a large state while clients keep writing. */
function makeLagging(random: Random, plan: Plan): Plan {
  const chaosMs = 14_000;
  const faultless = withoutFaults(plan);
  const [server] = shuffled(random, plan.servers) as [number];
  const filling = Array.from({ length: 100 }, (_, i) => put(0, i, `k${i}`, 2 * KB));
  const writing = Array.from({ length: 250 }, (_, i) => ({ ...put(1, i, `k${i % 100}`, KB), thinkMs: 45 }));
  return {
    ...faultless,
    chaosMs,
    // The snapshot transfer outlasts the interval between snapshots.
    raft: { ...faultless.raft, snapshotChunkBytes: KB, maxInflightMessages: 8 },
    kv: { ...faultless.kv, maxRaftState: 32 * KB },
    far: [{ server, delayMs: random.int(25, 100) }],
    faults: [{ kind: "crash", atMs: 50, forMs: 4000, servers: [server], power: false }],
    clients: [{ operations: filling }, { operations: writing, untilMs: chaosMs }],
    limits: { livenessMs: 30_000, eventsPerSecond: plan.limits.eventsPerSecond, lagMs: 2000 },
  };
}
