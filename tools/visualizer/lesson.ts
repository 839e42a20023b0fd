// The format of the visualizer's lessons. A lesson scripts a small cluster, as in `[500, "S0 times out"]`, and pauses
// the animation to explain it. This file checks a lesson, turns it into a plan, and finds the events at which it
// pauses.

import {
  requiredFields,
  boolean,
  InvalidArgumentError,
  listOf,
  mustBe,
  nonEmpty,
  oneOf,
  integer,
  type Check,
} from "../../runtime/index.js";
import { quietConditions } from "../../sim/internal.js";
import { ENGINE_NAMES, type Plan } from "../sweep/index.js";
import { SCRIPT_EVENTS, Script } from "./script-events.js";
import { MOMENTS, type Moment } from "./moments.js";
import type { Run } from "./page/run.js";
import { States } from "./page/state.js";
import { checkNames, namesIn, readSentence, type Cast, type Genre } from "./sentences.js";
import { checkStagePlan, type StagePlan } from "./sharded-plan.js";

/** The settings of either engine. A plan stores them under the key `raft` for Paxos too. */
type EngineSettings = Plan["raft"];

/** One stop of a lesson. */
export interface Step {
  /**
   * The condition at which the visualizer stops: a sentence of `MOMENTS` or of this lesson's `happens`, or several such
   * sentences joined by " and ".
   */
  readonly when: string;
  /** The text that describes the picture at this stop. */
  readonly caption: string;
  /** A question for the reader. The lesson reveals `answer` before it continues. */
  readonly question?: string;
  readonly answer?: string;
}

/** A time in ms, and a sentence that matches one of `SCRIPT_EVENTS`. */
export type ScriptEvent = readonly [atMs: number, what: string];

/**
 * A small cluster, a script of events, and the stops at which to explain them. Authors write it as JSON; see
 * docs/learn/write-a-lesson.md.
 */
export interface Lesson {
  readonly title: string;
  /** One sentence for the list of lessons. */
  readonly summary: string;
  /** Default "raft". */
  readonly engine?: "raft" | "paxos";
  readonly servers: number;
  /** The number of initial members, from S0 on. The others wait to be added. Default: all. */
  readonly members?: number;
  /** If true, S0 holds the shard map, and every other server is a shard group. The only shard begins on S1. */
  readonly sharded?: boolean;
  /** Extra latency in ms for every message to or from a server, by server name. */
  readonly far?: Readonly<Record<string, number>>;
  /** Engine settings that override those of `QUIET`. */
  readonly settings?: EngineSettings;
  readonly happens: readonly ScriptEvent[];
  readonly steps: readonly Step[];
}

/** The cluster and the events of a lesson, without its texts. */
export type Scenario = Omit<Lesson, "title" | "summary" | "steps">;

/** The latency of every message. */
const DELAY_MS = 40;
/** How long the run continues after the last scripted event. */
const CALM_MS = 3000;
/** The latest time at which a scripted event may happen. */
export const LATEST_EVENT_MS = 50_000;
export const MOST_SERVERS = 7;
/** The limit on the clients of a demo's script. An event that names a higher client is rejected. */
const MOST_SCRIPT_CLIENTS = 50;
/** The shard groups of a lesson are drawn in one row, which must fit on a phone. */
const MOST_SHARDED_SERVERS = 4;

/**
 * The protocol as the paper has it, without the shipped defaults that add messages (pre-vote) or end a leadership early
 * (check-quorum). Heartbeats are rare enough to see everything else between them.
 */
const QUIET: EngineSettings = {
  heartbeatMs: 250,
  electionTimeoutMinMs: 500,
  electionTimeoutMaxMs: 2000,
  preVote: false,
  checkQuorum: false,
};

/** The value of maxRaftState that turns automatic snapshots off. */
const NO_SNAPSHOTS = -1;

/** A store and a disk that stay out of a lesson's way: no session expires, and writes take no time. */
const STORE: Plan["kv"] = {
  maxRaftState: NO_SNAPSHOTS,
  maxSessions: 100,
  beginsAtFirstCall: true,
  readMode: "barrier",
  sessionIdleMs: 10 * LATEST_EVENT_MS,
};
const STORAGE: Plan["storage"] = { segmentBytes: 1 << 16, recordBytes: 1 << 20, diskFullRetryMs: 50 };
const INSTANT_DISK: Plan["disk"] = { writeMs: [0, 0], syncMs: [0, 0], slowRate: 0, slowMs: [0, 0], blockBytes: 4096 };

const checkEvent: Check<ScriptEvent> = (value, field) => {
  if (!Array.isArray(value) || value.length !== 2) throw mustBe(field, 'a pair like [500, "S0 times out"]', value);
  const [atMs, text] = value as unknown[];
  return [integer(0, LATEST_EVENT_MS, "ms")(atMs, `${field}[0]`), nonEmpty(text, `${field}[1]`)];
};

const checkDistances: Check<Readonly<Record<string, number>>> = (value, field) => {
  if (typeof value !== "object" || value === null) throw mustBe(field, 'an object like { "S2": 60 }', value);
  for (const [name, delayMs] of Object.entries(value)) {
    if (!/^S\d+$/.test(name)) {
      throw new InvalidArgumentError(`${field}: "${name}" is not a server name such as "S2"`, field);
    }
    integer(1, 1000, "ms")(delayMs, `${field}.${name}`);
  }
  return value as Readonly<Record<string, number>>;
};

const checkSettings: Check<EngineSettings> = (value, field) => {
  if (typeof value !== "object" || value === null) throw mustBe(field, "an object with settings of the engine", value);
  return value;
};

// `requiredFields` takes the checks of the required fields, and then those of the optional ones.
const checkStep = requiredFields({ when: nonEmpty, caption: nonEmpty }, { question: nonEmpty, answer: nonEmpty });

const HEADINGS = { title: nonEmpty, summary: nonEmpty };
const STEPS = { steps: listOf(checkStep, "steps") };
const REQUIRED = { servers: integer(1, MOST_SERVERS), happens: listOf(checkEvent, "pairs") };
const OPTIONAL = {
  engine: oneOf(ENGINE_NAMES),
  members: integer(1, MOST_SERVERS),
  sharded: boolean,
  far: checkDistances,
  settings: checkSettings,
};

const checkLessonFields = requiredFields({ ...HEADINGS, ...REQUIRED, ...STEPS }, OPTIONAL);

/** Checks the fields of a lesson whose texts may be missing. */
export const checkScenario: Check<Scenario> = requiredFields(REQUIRED, { ...HEADINGS, ...STEPS, ...OPTIONAL });

/** Returns a lesson that can be run. @throws InvalidArgumentError that names the field and says how to fix it */
export function checkLesson(value: unknown): Lesson {
  if (typeof value !== "object" || value === null) throw new InvalidArgumentError("a lesson is a JSON object");
  const lesson: Lesson = checkLessonFields(value, "");
  if (lesson.steps.length === 0) {
    throw new InvalidArgumentError("steps is empty; a lesson needs at least one step", "steps");
  }
  for (const [i, { answer, question }] of lesson.steps.entries()) {
    if ((question === undefined) === (answer === undefined)) continue;
    const [given, missing] = question === undefined ? ["answer", "question"] : ["question", "answer"];
    throw new InvalidArgumentError(`steps[${i}] has "${given}" but no "${missing}"; give both, or neither`);
  }

  // These two throw if an event or a step's condition is invalid.
  planOfLesson(lesson);
  parseConditions(lesson);
  return lesson;
}

/**
 * Returns the plan that simulates a lesson for at least `forMs`. A fault that the script does not end lasts throughout.
 * @throws InvalidArgumentError if the script is invalid
 */
export function planOfLesson(lesson: Lesson, forMs = 0): StagePlan {
  const plan = planOfScenario(lesson, "lesson", (index) => `happens[${index}]`);
  const chaosMs = Math.max(plan.chaosMs, forMs);
  const faults = plan.faults.map((fault) =>
    fault.atMs + fault.forMs < plan.chaosMs ? fault : { ...fault, forMs: chaosMs - fault.atMs },
  );
  return { ...plan, chaosMs, faults };
}

/**
 * Like `planOfLesson`, but also for the terminal demo's scripts (script-files.ts), which use the same sentences.
 * `genre` says which of the two this is, and `placeOf` names an event of `happens` in errors.
 *
 * A script may say "the leader" in place of a server's name. To find out which server that is, the demo first runs only
 * the earlier events (script-leaders.ts). It leaves out the later ones, except calls, with `isSkipped`, but their
 * grammar is still checked.
 */
export function planOfScenario(
  scenario: Scenario,
  genre: Genre,
  placeOf: (index: number) => string,
  isSkipped: (index: number) => boolean = () => false,
): StagePlan {
  const { engine = "raft", far = {}, happens, servers, members = servers, sharded = false } = scenario;
  integer(1, servers)(members, "members");

  const cast = castOf(scenario, genre);
  const script = new Script(cast);
  // The skipped events go into a script that never runs.
  const skipped = new Script(cast);
  let lastMs = 0;
  for (const [i, [atMs, what]] of happens.entries()) {
    const field = placeOf(i);
    if (atMs < lastMs) throw new InvalidArgumentError(`${field} is at ${atMs} ms; put it before that at ${lastMs} ms`);
    lastMs = atMs;

    const tryToAdd = readSentence(SCRIPT_EVENTS, what, field, cast);
    if (isSkipped(i)) {
      tryToAdd(skipped, atMs);
      continue;
    }
    const problem = tryToAdd(script, atMs);
    if (problem !== undefined) throw new InvalidArgumentError(`${field}: "${what}" at ${atMs} ms, but ${problem}`);
  }
  for (const name of Object.keys(far)) checkNames(name, "far", cast);
  checkSharding(scenario, script);

  // The length of the plan's phase with faults and operations.
  const chaosMs = lastMs + CALM_MS;
  script.finish(chaosMs);
  // Skipped changes count too, so that the beginning of a script runs on the same kind of cluster as the whole.
  const hasMemberChanges = members < servers || script.changes.length + skipped.changes.length > 0;
  return checkStagePlan({
    seed: 1,
    ...(engine !== "raft" && { engine }),
    servers,
    raft: { ...QUIET, ...scenario.settings },
    kv: STORE,
    storage: STORAGE,
    disk: INSTANT_DISK,
    network: { ...quietConditions, delayMs: [DELAY_MS, DELAY_MS], noticeMs: [5 * DELAY_MS, 5 * DELAY_MS] },
    far: Object.entries(far).map(([name, delayMs]) => ({ server: Number(name.slice(1)), delayMs })),
    // A sharded lesson has two more clients without scripted operations: the mover, which moves the shard, and the
    // page's viewer.
    clients: script.clients(cast.clients + (sharded ? 2 : 0)),
    ...(sharded && { sharding: { mover: cast.clients, moves: script.moves } }),
    faults: script.faults,
    ...(hasMemberChanges && { members: { first: members, changes: script.changes } }),
    electionTimeouts: script.electionTimeouts,
    chaosMs,
    // After the script, the `core` servers are healed and must make progress. That is all of them here.
    core: { servers: Array.from({ length: servers }, (_, server) => server), others: [] },
    limits: { livenessMs: 10_000, eventsPerSecond: 20_000 },
    interventions: [],
  });
}

/** @throws InvalidArgumentError if the script does not fit the kind of store. */
function checkSharding({ engine, members, servers, sharded }: Scenario, { changes, faults, moves }: Script): void {
  if (sharded !== true) {
    if (moves.length > 0) throw new InvalidArgumentError('this lesson moves a shard; add "sharded": true', "sharded");
    return;
  }
  integer(3, MOST_SHARDED_SERVERS)(servers, "servers of a sharded lesson");
  if (engine === "paxos") throw new InvalidArgumentError("a sharded lesson runs on Raft; leave out engine", "engine");
  if (members !== undefined || changes.length > 0 || faults.some(({ kind }) => kind === "transfer")) {
    throw new InvalidArgumentError(
      "each group of a sharded lesson has one server; leave out members, changes of members and handovers",
      "sharded",
    );
  }
}

/** Counts a lesson's servers and clients. The highest client number in the script gives the number of clients. */
function castOf({ happens, servers }: Scenario, genre: Genre): Cast {
  const named = happens.flatMap(([, what]) => namesIn(what)).filter((name) => name.startsWith("c"));
  const clients = named.reduce((count, name) => Math.max(count, Number(name.slice(1)) + 1), 0);
  return { servers, clients: genre === "script" ? Math.min(clients, MOST_SCRIPT_CLIENTS) : clients, genre };
}

/** One sentence of a step's condition. */
interface Clause {
  readonly text: string;
  /** Whether the sentence is true of the cluster at one event. */
  readonly holdsIn: Moment;
}

/** Parses each step's condition into clauses, all of which must hold. */
function parseConditions(lesson: Lesson): Clause[][] {
  const cast = castOf(lesson, "lesson");
  return lesson.steps.map(({ when }, i) => {
    const read = (text: string): Clause => {
      const times = lesson.happens.filter(([, what]) => what === text).map(([atMs]) => atMs);
      if (times.length === 0) return { text, holdsIn: readSentence(MOMENTS, text, `steps[${i}].when`, cast) };
      // A sentence of the lesson's own script holds at the times for which it is scripted.
      const isAtScriptedTime: Moment = ({ event, run }) => times.includes(run.timeAt(event));
      return { text, holdsIn: isAtScriptedTime };
    };
    return when.split(" and ").map(read);
  });
}

/** The stops that a run of a lesson reaches. */
export interface Stops {
  /** The event at which each step stops. The list ends before the first step whose condition never holds. */
  readonly events: readonly number[];
  /** The error for the step that was not reached, or null if all were. */
  readonly problem: Error | null;
}

/**
 * Finds the event at which each step stops: the first one after the previous stop at which the step's condition holds.
 */
export function findStops(lesson: Lesson, run: Run): Stops {
  const states = new States(run);
  const events: number[] = [];
  let event = -1;
  for (const [i, clauses] of parseConditions(lesson).entries()) {
    const before = event;
    // The clauses of the condition that have been true at some event, for the error message.
    const held = new Set<Clause>();
    const holdsAt = (at: number): boolean => {
      const scene = { run, event: at, servers: states.at(at) };
      const now = clauses.filter(({ holdsIn }) => holdsIn(scene));
      for (const clause of now) held.add(clause);
      return now.length === clauses.length;
    };

    event++;
    while (event < run.length && !holdsAt(event)) event++;
    if (event >= run.length) {
      return { events, problem: neverComes(i, clauses, held, before < 0 ? 0 : run.timeAt(before)) };
    }
    // Include the events that follow at the same instant, such as the messages that a new candidate sends.
    while (event + 1 < run.length && run.timeAt(event + 1) === run.timeAt(event) && holdsAt(event + 1)) event++;
    events.push(event);
  }
  return { events, problem: null };
}

/** Returns the event at which each step stops. @throws InvalidArgumentError if a step's condition never holds */
export function requireStops(lesson: Lesson, run: Run): readonly number[] {
  const { events, problem } = findStops(lesson, run);
  if (problem !== null) throw problem;
  return events;
}

function neverComes(number: number, clauses: readonly Clause[], held: ReadonlySet<Clause>, afterMs: number): Error {
  const field = `steps[${number}].when`;
  const missing = clauses.find((clause) => !held.has(clause));
  const text = missing?.text ?? clauses.map((clause) => clause.text).join(" and ");
  const why = missing === undefined ? "never holds all at one time" : "never comes";
  const where = number === 0 ? "" : ` after ${Math.round(afterMs)} ms, the moment of the step before`;
  return new InvalidArgumentError(`${field}: "${text}" ${why}${where}; change it, or what happens`, field);
}
