// The sources that the visualizer's animated view can show, and the plan for each such source.

import { forkRandom, SeededRandom } from "../../../../runtime/index.js";
import { quietConditions } from "../../../../sim/internal.js";
import { type EngineName, type Intervention, type Operation, type Plan } from "../../../sweep/index.js";
import { planOfLesson, type Lesson } from "../../lesson.js";
import { checkStagePlan, type StagePlan } from "../../sharded-plan.js";
import type { Loaded } from "../scene.js";

/** A simulation without an end, whose recording is extended as the user watches. */
export interface Endless {
  readonly type: "endless";
  readonly engine: EngineName;
  readonly servers: number;
  readonly seed: number;
  /** The number of initial members. The other servers can be added. If it is absent, the members are fixed. */
  readonly members?: number | undefined;
}

/** The input of the visualizer: an endless simulation, a lesson, or a run that was recorded elsewhere. */
export type Source =
  | Endless
  | { readonly type: "lesson"; readonly name: string; readonly lesson: Lesson }
  | { readonly type: "recorded"; readonly loaded: Loaded };

export const FIRST_SOURCE: Endless = { type: "endless", engine: "raft", servers: 5, seed: 1 };
/**
 * The clusters on offer: "5" has five fixed members, and "3 of 5" has three members and two servers that can be added.
 */
export const SIZES: readonly string[] = ["3", "5", "7", "3 of 5"];

const CLIENTS = 2;
const KEYS = ["x", "y"] as const;
const PAUSE_MS = [500, 1500] as const;
/** A time that is longer than any viewing. */
const NEVER_MS = 1e8;

/**
 * The protocols as the papers describe them. Timeouts are short relative to the network latency, so that an election
 * takes only seconds even when playback is slow enough to read the messages. Pre-vote is on only if the members can
 * change, because a removed server would otherwise depose the leader.
 */
const SETTINGS: Plan["raft"] = {
  heartbeatMs: 200,
  electionTimeoutMinMs: 600,
  electionTimeoutMaxMs: 1200,
  preVote: false,
  checkQuorum: false,
};

/**
 * Returns the plan that runs a source for `forMs`. A longer plan starts with the same events. A recorded run keeps its
 * own length, and by default its interventions.
 */
export function planOf(source: Source, forMs: number, interventions?: readonly Intervention[]): StagePlan {
  const plan = ownPlanOf(source, forMs);
  if (plan === null) throw new Error("this run was only written down, and cannot be played");
  return checkStagePlan({ ...plan, clients: withPerson(plan.clients), ...(interventions && { interventions }) });
}

function ownPlanOf(source: Source, forMs: number): StagePlan | null {
  if (source.type === "recorded") return source.loaded.run.plan;
  return source.type === "lesson" ? planOfLesson(source.lesson, forMs) : endlessPlan(source, forMs);
}

/**
 * Returns the last time of a plan that the animated view may show. At `chaosMs` the simulator heals all faults for its
 * final checks. Unless the run is a recorded one, the view makes it longer instead, so that healing never comes.
 */
export const lastPlayedMs = (source: Source, plan: StagePlan): number =>
  source.type === "recorded" ? Infinity : plan.chaosMs - 1;

export function titleOf(source: Source): string {
  if (source.type === "recorded") return source.loaded.run.record.title;
  if (source.type === "lesson") return source.lesson.title;
  return `${source.engine === "raft" ? "Raft" : "Multi-Paxos"}, ${source.servers} servers, seed ${source.seed}`;
}

/** Makes sure that the last client has no operations of its own. That client sends the user's requests. */
function withPerson(clients: Plan["clients"]): Plan["clients"] {
  return clients.at(-1)?.operations.length === 0 ? clients : [...clients, { operations: [] }];
}

function endlessPlan({ engine, members, seed, servers }: Endless, chaosMs: number): Plan {
  return {
    seed,
    ...(engine !== "raft" && { engine }),
    servers,
    ...(members !== undefined && { members: { first: members, changes: [] } }),
    raft: members === undefined ? SETTINGS : { ...SETTINGS, preVote: true },
    kv: { maxRaftState: -1, maxSessions: 100, readMode: "barrier", sessionIdleMs: NEVER_MS, beginsAtFirstCall: true },
    storage: { segmentBytes: 1 << 20, recordBytes: 1 << 20, diskFullRetryMs: 50 },
    disk: { writeMs: [0, 0], syncMs: [0, 0], slowRate: 0, slowMs: [0, 0], blockBytes: 4096 },
    network: { ...quietConditions, delayMs: [32, 48], noticeMs: [200, 250] },
    clients: Array.from({ length: CLIENTS }, (_, client) => ({
      operations: operationsOf(seed, client, chaosMs),
      untilMs: chaosMs,
    })),
    faults: [],
    chaosMs,
    core: { servers: Array.from({ length: servers }, (_, server) => server), others: [] },
    limits: { livenessMs: 15_000, eventsPerSecond: 20_000 },
    interventions: [],
  };
}

/** Generates a client's operations. The written values count up, so that the user can see which is newer. */
function operationsOf(seed: number, client: number, forMs: number): Operation[] {
  const random = forkRandom(new SeededRandom(seed), `client ${client}`);
  const defaults = { timeoutMs: 0, byAbort: false, pipelined: false };
  return Array.from({ length: Math.ceil(forMs / PAUSE_MS[0]) }, (_, i) => {
    const thinkMs = random.int(...PAUSE_MS);
    const key = random.int(0, KEYS.length - 1);
    const draw = random.next();
    const value = String(i * CLIENTS + client + 1);
    return { kind: draw < 0.7 ? "put" : "get", key: KEYS[key] as string, value, thinkMs, ...defaults };
  });
}
