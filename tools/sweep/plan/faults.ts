// The table of all faults that a plan can contain. For each kind it has the fields, the generator and the description.
// cluster/nemesis.ts injects them during the chaos phase, the first part of a run.
//
// Fields are declared by their validators. `Checks` is an object of validators, `Checked<F>` the type of the object
// that they accept, and `Of<C>` the type that a single validator accepts.

import { forkRandom, listOf, number, oneOf, integer, boolean } from "../../../runtime/index.js";
import type { Checked, Checks, Random } from "../../../runtime/index.js";
import { chance, pick, shuffled } from "./random.js";
import { MOST_CLIENTS } from "./load.js";
import {
  kinds,
  LinkAt,
  links,
  MOST_MS,
  ms,
  range,
  RangeAt,
  rate,
  server,
  serverOrAny,
  type Link,
  type Of,
  type Range,
} from "./shape.js";

/** The facts about a run that fault generation needs. */
export interface FaultContext {
  readonly servers: number;
  readonly chaosMs: number;
  /** If true, clock faults stay within the drift that leases tolerate. */
  readonly leaseReads: boolean;
  /** The servers whose files a fault may destroy, because the run can finish without them. */
  readonly expendable: readonly number[];
}

/** Each fault begins at `atMs`, counted from the start of the run, and is healed `forMs` later. */
const timed = { atMs: ms, forMs: ms };
export type Times = Readonly<Checked<typeof timed>>;

interface FaultClass<F extends Checks> {
  /** The fields of such a fault, beside its kind. */
  readonly fields: F & typeof timed;
  /** Maximum number of faults of this kind in a run. */
  readonly most: number;
  readonly forMs: Range;
  /**
   * If true, half of the seeds inject these faults back to back, hitting the next leader as the previous one recovers.
   */
  readonly isChained: boolean;
  /** Generates the fault's fields. It may override the duration in `when`. */
  readonly generate: (random: Random, context: FaultContext, when: Times) => Checked<F> & Partial<Times>;
  /** Describes the fault briefly. If the run has chosen its targets, `whom` names them after a space: " S1". */
  readonly words: (fault: Checked<F>, whom: string) => string;
}

/** Declares a kind of fault: the type of its fields, their check, how they are generated, and what to call it. */
function declare<F extends Checks>(
  fields: F,
  limits: { readonly most: number; readonly forMs: Range; readonly isChained?: true },
  generate: FaultClass<F>["generate"],
  words: FaultClass<F>["words"],
): FaultClass<F> {
  return { fields: { ...timed, ...fields }, isChained: false, ...limits, generate, words };
}

// ---- generation helpers ---------------------------------------------------------------------------------------------

const anyServer = (random: Random, { servers }: FaultContext): number => random.int(0, servers - 1);

function minority(random: Random, { servers }: FaultContext, least: number): number[] {
  return shuffled(random, servers).slice(0, random.int(least, Math.max(least, servers >> 1)));
}

function generateGroups(random: Random, { servers }: FaultContext): number[][] {
  const count = chance(random, 0.8) ? 2 : 3;
  const groups: number[][] = Array.from({ length: count }, () => []);
  for (const one of shuffled(random, servers)) groups[random.int(0, count - 1)]?.push(one);
  return groups.filter((group) => group.length > 0);
}

/**
 * Assigns the clients to the sides of a partition. Half of the time the list is empty, and all clients reach all
 * servers. Otherwise each client gets a random side, or occasionally -1, which reaches all.
 */
function generateSides(random: Random, groups: number): number[] {
  if (chance(random, 0.5)) return [];
  return Array.from({ length: MOST_CLIENTS }, () => {
    const mayReachAll = chance(random, 0.3);
    return random.int(mayReachAll ? -1 : 0, groups - 1);
  });
}

/** Generates the links to cut: either single directions, or both directions of some links. */
function generateLinks(random: Random, { servers }: FaultContext): Link[] {
  const generated: Link[] = [];
  const share = pick(random, [0.15, 0.3, 0.5]);
  const isBothWays = chance(random, 0.5);
  for (let from = 0; from < servers; from++) {
    for (let to = isBothWays ? from + 1 : 0; to < servers; to++) {
      if (from === to || !chance(random, share)) continue;
      generated.push([from, to]);
      if (isBothWays) generated.push([to, from]);
    }
  }
  return generated;
}

/** Picks the target servers: usually a few, occasionally all. */
function generateVictims(random: Random, context: FaultContext): number[] {
  const roll = random.next();
  if (roll < 0.25) return shuffled(random, context.servers);
  if (roll < 0.45) return shuffled(random, context.servers).slice(0, (context.servers >> 1) + 1);
  return minority(random, context, 1);
}

const upTo = (min: number, max: number): Range => [min, max];

/** Generates a fault whose only field is a server. */
const ofOne = (random: Random, context: FaultContext): { readonly server: number } => ({
  server: anyServer(random, context),
});

// ---- description helpers --------------------------------------------------------------------------------------------

const names = (servers: readonly number[]): string =>
  [...servers]
    .sort((a, b) => a - b)
    .map((one) => `S${one}`)
    .join(" ");

const clientsOf = (sides: readonly number[], group: number): string =>
  sides.flatMap((side, client) => (side === group ? [`c${client}`] : [])).join(" ");

/** Names each side of a partition by its servers. A side that has only clients is named by those. */
function describePartition(groups: readonly (readonly number[])[], clients: readonly number[]): string {
  const sides = groups.map((group, i) => (group.length > 0 ? names(group) : clientsOf(clients, i)));
  return `partition ${sides.join(" | ")}`;
}

const ISOLATION_WORDS = { both: "cut off", out: "cut off, unheard", in: "cut off, deaf" };

/** "S0→S1" for one direction, "S0↔S1" for both. */
export function arrows(cut: readonly Link[]): string {
  const isCut = (from: number, to: number): boolean =>
    cut.some((link) => link[LinkAt.from] === from && link[LinkAt.to] === to);
  const once = cut.filter(([from, to]) => from < to || !isCut(to, from));
  return once.map(([from, to]) => `S${from}${isCut(to, from) ? "↔" : "→"}S${to}`).join(" ");
}

const percent = (share: number): string => `${Math.round(share * 100)}%`;
const powerLost = (power: boolean): string => (power ? ", power lost" : "");

// ---- the table ------------------------------------------------------------------------------------------------------

/** The points at which a crash hook can fire. */
export const HOOK_NAMES = [
  /** The reply that grants a vote, or promises a ballot, has just left. */
  "voteGranted",
  /** A server has just become leader. */
  "leaderElected",
  /** A write has just become durable; the replies that waited for it have not left. */
  "beforeReply",
  /** New entries have reached exactly `count` followers (acceptors); copies in flight to others are lost. */
  "appendReached",
  /** `count` disk operations after a snapshot was handed to the storage. */
  "snapshot",
  /** `count` disk operations after log entries were handed to the storage. */
  "write",
] as const;
const hookName = oneOf(HOOK_NAMES);
export type HookName = Of<typeof hookName>;

/** A hook that is listed twice is picked twice as often. */
const WEIGHTED_HOOKS: readonly HookName[] = [
  ...(["voteGranted", "voteGranted", "leaderElected", "beforeReply", "beforeReply"] as const),
  ...(["appendReached", "appendReached", "snapshot", "write"] as const),
];

/** Generates a hook's `count`: a number of followers for "appendReached", and otherwise of disk operations. */
function generateHookCount(random: Random, { servers }: FaultContext, hook: HookName): number {
  if (hook === "appendReached") return random.int(1, Math.max(1, servers - 1));
  return random.int(0, hook === "snapshot" ? 8 : 2);
}

/** Only full nodes have an identity and parent directories. Bare servers lose their log directory instead. */
export const LOST_PARTS = ["segment", "snapshot", "directory", "identity", "everything"] as const;
const lostPart = oneOf(LOST_PARTS);
export type LostPart = Of<typeof lostPart>;

const LOST_WORDS: Readonly<Record<LostPart, string>> = {
  segment: "its newest segment",
  snapshot: "its snapshot",
  directory: "the directory of its log",
  identity: "the file with its identity",
  everything: "all its files",
};

/** All kinds of faults. */
export const FAULTS = {
  // These faults degrade the conditions of all links.
  loss: declare(
    { rate },
    { most: 2, forMs: [200, 2000] },
    (r) => ({ rate: pick(r, [0.1, 0.3]) }),
    (fault) => `loss of ${percent(fault.rate)}`,
  ),
  delay: declare(
    { rate, ms: range },
    { most: 2, forMs: [200, 2000] },
    (r) => ({ rate: pick(r, [0.2, 0.6]), ms: upTo(5, pick(r, [50, 200])) }),
    (fault) => `${percent(fault.rate)} of messages late by ${fault.ms.join("–")} ms`,
  ),
  /** Delays messages by seconds, so that they arrive in a later term. */
  late: declare(
    { rate, ms: range },
    { most: 2, forMs: [300, 2500] },
    (r) => ({ rate: pick(r, [0.02, 0.1]), ms: upTo(200, pick(r, [800, 2500])) }),
    (fault) => `${percent(fault.rate)} of messages late by ${fault.ms.join("–")} ms`,
  ),
  duplicate: declare(
    { rate, ms: range },
    { most: 2, forMs: [200, 2000] },
    (r) => ({ rate: pick(r, [0.1, 0.5]), ms: upTo(0, pick(r, [20, 300, 1500])) }),
    (fault) => `${percent(fault.rate)} of messages twice`,
  ),

  // Links.
  partition: declare(
    {
      /** Servers in different groups cannot reach each other. */
      groups: listOf(listOf(server, "servers"), "groups"),
      /** For each client, the only group that it can reach. -1 or a missing entry means that it reaches all. */
      clients: listOf(integer(-1), "groups"),
    },
    { most: 3, forMs: [200, 2000] },
    (r, context) => {
      const groups = generateGroups(r, context);
      return { groups, clients: generateSides(r, groups.length) };
    },
    ({ clients, groups }) => describePartition(groups, clients),
  ),
  /** Single directions are cut: partial and one-way partitions. */
  cut: declare(
    { links },
    { most: 2, forMs: [200, 2000] },
    (r, context) => ({ links: generateLinks(r, context) }),
    (fault) => `cut ${arrows(fault.links)}`,
  ),
  isolateLeader: declare(
    {
      /** Isolates the current leader from the other servers: in both directions, outgoing only, or incoming only. */
      way: oneOf(["both", "out", "in"]),
      /** These clients do not reach it either. */
      clients: listOf(integer(), "clients"),
    },
    { most: 4, forMs: [200, 2500], isChained: true },
    (r, _, when) => {
      const way = pick(r, ["both", "both", "both", "out", "in"] as const);
      const clients = shuffled(r, MOST_CLIENTS).slice(0, pick(r, [0, 2, 3, 4]));
      // Often the isolation ends right after the next election, when the two logs have about the same length.
      return { way, clients, forMs: Math.round(when.forMs * pick(r, [0.25, 1])) };
    },
    ({ way }, whom) => `leader${whom} ${ISOLATION_WORDS[way]}`,
  ),
  flap: declare(
    {
      /** The links are cut and healed alternately. */
      links,
      /** A period of zero would leave no time for other events. */
      periodMs: number(1, MOST_MS),
    },
    { most: 1, forMs: [300, 2000] },
    (r, context) => ({ links: generateLinks(r, context), periodMs: r.int(10, 300) }),
    (fault) => `flapping ${arrows(fault.links)}`,
  ),
  /**
   * A follower gets no entries, while heartbeats and its own ReadIndex calls pass. So it can confirm a read that it
   * cannot serve yet.
   */
  appendsHeld: declare(
    { server },
    { most: 3, forMs: [300, 1500] },
    ofOne,
    (fault) => `appends to S${fault.server} are held`,
  ),

  // Processes. `power`: the machine loses its power, and all that was not synced is in danger.
  crash: declare(
    { servers: listOf(server, "servers"), power: boolean },
    { most: 3, forMs: [0, 800] },
    (r, context) => ({ servers: generateVictims(r, context), power: chance(r, 0.6) }),
    ({ servers, power }) => `crash of ${names(servers)}${powerLost(power)}`,
  ),
  crashLeader: declare(
    { power: boolean },
    { most: 4, forMs: [0, 800], isChained: true },
    (r) => ({ power: chance(r, 0.6) }),
    ({ power }, whom) => `crash of leader${whom}${powerLost(power)}`,
  ),
  /** The process is paused: its timers, messages and disk completions are deferred. */
  pause: declare({ server }, { most: 2, forMs: [50, 1500] }, ofOne, (fault) => `pause of S${fault.server}`),
  pauseLeader: declare(
    {},
    { most: 2, forMs: [50, 1500] },
    () => ({}),
    (_, whom) => `pause of leader${whom}`,
  ),
  clockRate: declare(
    { server, rate: number(0.01, 100) },
    { most: 2, forMs: [500, 4000] },
    (r, context) => {
      const generated = context.leaseReads ? 0.97 + r.next() * 0.06 : pick(r, [0.5, 0.9, 1.1, 2, 4]);
      return { rate: generated, server: anyServer(r, context) };
    },
    (fault) => `clock of S${fault.server} at ${percent(fault.rate)}`,
  ),
  /** After a backward jump, the server's clock stands still until it has caught up. */
  clockJump: declare(
    { server, byMs: number(-MOST_MS, MOST_MS) },
    { most: 2, forMs: [0, 0] },
    (r, context) => {
      // Lease reads are not safe if a clock jumps, so with them this fault does nothing.
      const byMs = context.leaseReads ? 0 : pick(r, [-2000, -300, 100, 500, 3000, 60_000]);
      return { byMs, server: anyServer(r, context) };
    },
    (fault) => `clock of S${fault.server} jumps by ${fault.byMs} ms`,
  ),

  // Disks.
  diskSlow: declare(
    { server, factor: number(0, 1e6) },
    { most: 2, forMs: [200, 2000] },
    (r, context) => ({ server: anyServer(r, context), factor: pick(r, [5, 20, 100]) }),
    (fault) => `disk of S${fault.server} ${fault.factor} times as slow`,
  ),
  diskHung: declare({ server }, { most: 1, forMs: [100, 1500] }, ofOne, (fault) => `disk of S${fault.server} hangs`),
  diskFull: declare({ server }, { most: 1, forMs: [100, 1500] }, ofOne, (fault) => `disk of S${fault.server} is full`),
  syncFails: declare(
    { server, rate },
    { most: 1, forMs: [50, 1000] },
    (r, context) => ({ server: anyServer(r, context), rate: pick(r, [0.05, 0.3]) }),
    (fault) => `${percent(fault.rate)} of the syncs of S${fault.server} fail`,
  ),
  writeFails: declare(
    { server, rate },
    { most: 1, forMs: [50, 1000] },
    (r, context) => ({ server: anyServer(r, context), rate: pick(r, [0.05, 0.3]) }),
    (fault) => `${percent(fault.rate)} of the writes of S${fault.server} fail`,
  ),
  shortWrites: declare(
    { server, rate },
    { most: 1, forMs: [200, 2000] },
    (r, context) => ({ server: anyServer(r, context), rate: pick(r, [0.1, 0.5]) }),
    (fault) => `${percent(fault.rate)} of the writes of S${fault.server} end early`,
  ),

  /** From `atMs` on, the server that reaches the hook point for the `nth` time crashes. It restarts after `forMs`. */
  hook: declare(
    {
      hook: hookName,
      nth: integer(1),
      /** Null means any server. */
      server: serverOrAny,
      count: integer(),
      power: boolean,
    },
    { most: 5, forMs: [0, 500] },
    (r, context, when) => {
      const hook = pick(r, WEIGHTED_HOOKS);
      const count = generateHookCount(r, context, hook);
      return {
        hook,
        count,
        // Usually the server restarts quickly, while the exchange that it took part in is still in progress.
        forMs: pick(r, [3, 30, when.forMs]),
        nth: r.int(1, hook === "beforeReply" || hook === "write" ? 20 : 2),
        server: chance(r, 0.3) ? anyServer(r, context) : null,
        power: chance(r, 0.7),
      };
    },
    ({ hook }, whom) => `crash of${whom} at ${hook}`,
  ),

  /**
   * Permanently removes some of a server's files while it is down. The server must detect that and refuse to start. A
   * full node then recovers by following the instructions in its error message.
   */
  lost: declare(
    { server, what: lostPart },
    { most: 2, forMs: [50, 800] },
    (r, context) => ({ server: pick(r, context.expendable), what: pick(r, LOST_PARTS) }),
    (fault) => `S${fault.server} loses ${LOST_WORDS[fault.what]}`,
  ),

  // Operator commands: transfer leadership to a server (null: the best one), step down, or take a snapshot.
  transfer: declare(
    { server: serverOrAny },
    { most: 2, forMs: [0, 0] },
    (r, context) => ({ server: chance(r, 0.3) ? null : anyServer(r, context), forMs: pick(r, [0, 0, 30]) }),
    (fault) => `leadership goes to ${fault.server === null ? "another server" : `S${fault.server}`}`,
  ),
  stepDown: declare(
    {},
    { most: 2, forMs: [0, 0] },
    () => ({}),
    (_, whom) => `leader${whom} steps down`,
  ),
  snapshot: declare({ server }, { most: 2, forMs: [0, 0] }, ofOne, (fault) => `snapshot on S${fault.server}`),
};

export type FaultKind = keyof typeof FAULTS;
export const FAULT_KINDS = Object.keys(FAULTS) as readonly FaultKind[];
/** The fault kinds that matter only if followers serve reads, as they do for etcd's API. */
export const FOLLOWER_READ_FAULTS: readonly FaultKind[] = ["appendsHeld"];
const GENERAL_FAULTS = FAULT_KINDS.filter((kind) => !FOLLOWER_READ_FAULTS.includes(kind));
/** The faults that do no lasting damage to any server. They suit any load. */
export const TRANSIENT_FAULTS = GENERAL_FAULTS.filter((kind) => kind !== "lost");

type FieldsOf = { readonly [K in FaultKind]: (typeof FAULTS)[K]["fields"] };
/** Validates a fault of any kind. */
export const faultPlan = kinds(
  "kind",
  Object.fromEntries(FAULT_KINDS.map((kind) => [kind, FAULTS[kind].fields])) as FieldsOf,
);
export type Fault = Of<typeof faultPlan>;

export const isClockFault = ({ kind }: Fault): boolean => kind === "clockRate" || kind === "clockJump";

/** Generates a fault of this kind. */
export function generateFault(kind: FaultKind, random: Random, context: FaultContext, when: Times): Fault {
  // `kind` stands before the spreads for speed. If an object literal begins with a spread and then adds fields, V8 (of
  // Node 20) gives each such object its own hidden class, which makes reading its fields slow.
  return { kind, ...when, ...FAULTS[kind].generate(random, context, when) } as Fault;
}

export function describeFault(one: Fault, struck: readonly number[]): string {
  const words = FAULTS[one.kind].words as (fault: Fault, whom: string) => string;
  return words(one, struck.length > 0 ? ` ${names(struck)}` : "");
}

/** Each fault class is disabled in about half of the seeds (swarm testing). */
const CLASS_RATE = 0.5;

/** Generates faults of these kinds in time order. Each kind has its own random stream. */
export function generateFaults(
  random: Random,
  context: FaultContext,
  among: readonly FaultKind[] = GENERAL_FAULTS,
): Fault[] {
  const faults: Fault[] = [];
  for (const kind of among) {
    // A bare server never recovers from lost files, so the run must not depend on it.
    if (kind === "lost" && context.expendable.length === 0) continue;
    const { most, forMs, isChained } = FAULTS[kind];
    const stream = forkRandom(random, kind);
    if (!chance(stream, CLASS_RATE)) continue;

    const count = stream.int(1, most);
    const isBackToBack = isChained && chance(stream, 0.5);
    let nextMs = 0;
    for (let i = 0; i < count; i++) {
      const generatedMs = stream.int(100, context.chaosMs - 100);
      const atMs = isBackToBack && i > 0 ? nextMs : generatedMs;
      const generated = generateFault(kind, stream, context, {
        atMs,
        forMs: stream.int(forMs[RangeAt.min], forMs[RangeAt.max]),
      });
      nextMs = atMs + generated.forMs;
      faults.push(generated);
    }
  }
  return faults.sort((a, b) => a.atMs - b.atMs);
}
