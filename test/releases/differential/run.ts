// Runs a generated program on one build, and records all that the program can observe.

import type { Entry } from "../../../kvraft/index.js";
import type { Clock } from "../../../runtime/index.js";
import { withinRunLimit } from "../../harness/runner/run-limit.js";
import type { Build } from "../build.js";
import { readManifest } from "../directories.js";
import { RUN_WITH, type Store } from "./hosts.js";
import { METHODS } from "./methods/index.js";
import type { Targets } from "./methods/method.js";
import { isSequential, listingOf, LONG_PAUSE_MS, OUTAGE, type Call, type Program } from "./program.js";
import { Subscriber, type Span } from "./subscriber.js";
import { adaptersOf, methodNamesOf, wrap } from "./targets.js";

export interface Outcome {
  /** The call's place in the order in which the callers saw their outcomes. */
  readonly place: number;
  /** The number of calls that had settled when this one began. */
  readonly settledBefore: number;
  readonly tookMs: number;
  readonly result?: unknown;
  readonly error?: { readonly name: string; readonly code?: string; readonly maybeApplied?: boolean };
  /** What the call has passed to its option `callback`. */
  readonly revisions: readonly number[];
}

type Ending = Omit<Outcome, "place" | "settledBefore">;

export interface Run {
  /** The wall-clock time of the start. */
  readonly beganAt: number;
  /** The outcome of each call. One that has never settled has none. */
  readonly outcomes: readonly (Outcome | undefined)[];
  /** The spans that began during each call, or if the calls overlap, before it returned its promise. */
  readonly traces: readonly (readonly Span[])[];
  /** The fields that were missing from an entry which the program's wrapper got. */
  readonly missingFields: readonly string[];
  readonly methodNames: readonly string[];
  readonly hasClosed: boolean;
  /** The store's entries at the end, with their TTLs. */
  readonly contents: readonly Entry[];
  readonly verdict?: string;
}

/** The time that the last calls and `close` get in a simulation. */
const SETTLE_MS = 20_000;
const POLL_MS = 5;
/** A program that takes this much real time hangs. The limit of a test is longer, so it can still list the program. */
const RUN_LIMIT_MS = 60_000;

/** If the program does not finish, the error lists it, and names the first call that has not settled. */
export async function runProgram(build: Build, program: Program, timingSeed = program.seed): Promise<Run> {
  const outcomes: (Outcome | undefined)[] = program.calls.map(() => undefined);
  const subscriber = new Subscriber();
  const body = async (store: Store): Promise<Run> => {
    for (const clerk of [store.other, store.clerk]) await clerk.put("ready", "");
    if (program.isTraced) subscriber.subscribe();
    return await runCalls(build, program, store, subscriber, outcomes).finally(() => subscriber.unsubscribe());
  };

  try {
    const host = RUN_WITH[program.host];
    const { result, verdict } = await withinRunLimit(RUN_LIMIT_MS, () => host(build, program, timingSeed, body));
    return { ...result, verdict };
  } catch (cause) {
    subscriber.unsubscribe();
    const index = outcomes.indexOf(undefined);
    const place = index === -1 ? "after its last call" : `at call ${index}, ${program.calls[index].method}`;
    const headline = `on ${readManifest(build.directory).version}, this program did not finish ${place}:`;
    throw new Error([headline, ...listingOf(program)].join("\n"), { cause });
  }
}

/** Fills `outcomes` as the calls settle. */
async function runCalls(
  build: Build,
  program: Program,
  store: Store,
  subscriber: Subscriber,
  outcomes: (Outcome | undefined)[],
): Promise<Run> {
  const { clock, clerk, other, shortTimeoutMs } = store;
  const isReal = program.host === "openStore";
  const beganAt = Date.now();
  const methodNames = methodNamesOf(clerk).sort();
  const missingFields = new Set<string>();
  const readStore = async () => (await subscriber.muted(() => other.list("", { withTtl: true }))).entries;
  const until: Targets["until"] = async (holds) => {
    for (; ; await clock.sleep(POLL_MS)) {
      const entries = await readStore();
      if (holds(entries)) return entries;
    }
  };
  const sleep: Targets["sleep"] = (ms) => clock.sleep(ms);
  const linger: Targets["linger"] = async () => {
    if (shortTimeoutMs !== undefined) await sleep(2 * shortTimeoutMs);
  };
  const { countKeys } = build.load("kvraft");
  const adapters = adaptersOf(build, wrap(clerk, program.wrapper, missingFields));
  const load: Targets["load"] = (specifier) => build.load(specifier);
  const { limits = {} } = program;
  const targets: Targets = { clerk, other, countKeys, load, limits, until, sleep, linger, ...adapters };
  if (program.outage !== "none") {
    clock.setTimeout(() => clock.setTimeout(store.fail(), OUTAGE.untilMs - OUTAGE.fromMs), OUTAGE.fromMs);
  }

  const traces: Span[][] = [];
  const pending: Promise<unknown>[] = [];
  let contents: Entry[] | undefined;
  let places = 0;
  let hasClosed = false;
  let nowMs = 0;
  for (const [index, call] of program.calls.entries()) {
    const pauseMs = (call.atMs ?? 0) - nowMs;
    // In real time, a program awaits its pending calls instead of sleeping until the next burst.
    if (pauseMs > 0) await (isReal && pauseMs > LONG_PAUSE_MS ? Promise.all(pending) : clock.sleep(pauseMs));
    nowMs += pauseMs;
    const spansBefore = subscriber.spans.length;
    const settledBefore = places;
    const record = (ending: Ending) => (outcomes[index] = { ...ending, settledBefore, place: places++ });
    pending.push(perform(targets, clock, call, record));
    if (isSequential(program)) await pending.at(-1);
    traces.push(subscriber.spans.slice(spansBefore));
    if (index + 1 !== program.closeBefore) continue;
    // A store in memory closes with its Clerk.
    if (other === clerk) contents = await Promise.all(pending).then(readStore);
    pending.push(METHODS[program.closeBy].call(targets, undefined!).then(() => (hasClosed = true)));
    if (isSequential(program)) await pending.at(-1);
  }
  await (isReal ? Promise.all(pending) : Promise.race([Promise.all(pending), clock.sleep(SETTLE_MS)]));
  contents ??= await readStore();
  return { beganAt, outcomes, traces, missingFields: [...missingFields].sort(), methodNames, hasClosed, contents };
}

async function perform(
  targets: Targets,
  clock: Clock,
  { method, key, otherKey = key, value, awaits = 0, timeoutMs, abortAfterMs, callback }: Call,
  record: (ending: Ending) => void,
): Promise<void> {
  const controller = new AbortController();
  const revisions: number[] = [];
  const options = {
    timeoutMs,
    signal: abortAfterMs === undefined ? undefined : controller.signal,
    ...(callback && { [callback]: (revision: number) => revisions.push(revision) }),
  };
  const beganAt = clock.now();
  try {
    const promise = METHODS[method].call(targets, { key, otherKey, value, options });
    if (abortAfterMs === 0) {
      controller.abort();
    } else if (abortAfterMs !== undefined) {
      clock.setTimeout(() => controller.abort(), abortAfterMs);
    }
    const result = await promise;
    for (let i = 0; i < awaits; i++) await Promise.resolve();
    record({ result, revisions, tookMs: clock.now() - beganAt });
  } catch (error) {
    record({ error, revisions, tookMs: clock.now() - beganAt });
  }
}
