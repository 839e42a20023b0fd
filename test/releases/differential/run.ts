// Runs a generated program on one build, with that build's own simulator, servers, Clerk and adapters.

import { EventEmitter } from "node:events";

import type { Clerk } from "../../../kvraft/index.js";
import type { Clock } from "../../../runtime/index.js";
import type { Cluster, SimRuntime } from "../../../sim/index.js";
import type { Build } from "../build.js";
import { DAY_MS, METHODS, type Targets } from "./calls.js";
import { OUTAGE, TIMEOUT_MS, type Call, type Program } from "./generate.js";

export interface Outcome {
  /** The call's place in the order in which the callers saw their outcomes. */
  readonly place: number;
  readonly tookMs: number;
  readonly result?: unknown;
  readonly error?: { readonly code?: string; readonly maybeApplied?: boolean };
}

export interface Run {
  /** The outcome of each call. One that has never settled has none. */
  readonly outcomes: readonly (Outcome | undefined)[];
  /** The fields that were missing from an entry which the program's wrapper got. */
  readonly missingFields: readonly string[];
  readonly hasClosed: boolean;
}

const ENTRY_FIELDS = ["key", "value", "version", "created", "modified"];
/** The time that the last calls and `close` get. */
const SETTLE_MS = 20_000;

export function runProgram(build: Build, program: Program): Promise<Run> {
  // The adapters read the wall clock, so the globals must be virtual.
  return build.load("kvraft/sim").simulate({ seed: program.seed, globals: "virtual" }, async (runtime: SimRuntime) => {
    const { clock } = runtime;
    const cluster = startStore(build, runtime, program);
    const clerk: Clerk = build.load("kvraft/kvraft").makeClerk(cluster.clientEnds(0), { runtime });
    await clerk.put("ready", "");
    const missingFields = new Set<string>();
    const targets = targetsOf(build, clerk, wrap(clerk, program.wrapper, missingFields));
    scheduleOutage(cluster, clock, program.outage);

    const outcomes: (Outcome | undefined)[] = program.calls.map(() => undefined);
    const pending: Promise<unknown>[] = [];
    let places = 0;
    let hasClosed = false;
    let nowMs = 0;
    for (const [index, call] of program.calls.entries()) {
      if (call.atMs > nowMs) await clock.sleep(call.atMs - nowMs);
      nowMs = call.atMs;
      pending.push(perform(targets, clock, call, (outcome) => (outcomes[index] = { ...outcome, place: places++ })));
      if (index + 1 === program.closeBefore) pending.push(clerk.close().then(() => (hasClosed = true)));
    }
    await Promise.race([Promise.all(pending), clock.sleep(SETTLE_MS)]);
    return { outcomes, missingFields: [...missingFields].sort(), hasClosed };
  });
}

function startStore(build: Build, runtime: SimRuntime, program: Program): Cluster {
  return build.load("kvraft/sim").startCluster(runtime, {
    servers: program.servers,
    disk: { syncMs: [3, 6] },
    conditions: { delayMs: [0.2, 0.5] },
    run: async (process) => {
      const { me, servers, disk } = process;
      const persister = await build.load("kvraft/server").openStorage({ dir: "/data", disk, runtime: process });
      const options = { me, servers, persister, maxRaftState: -1, runtime: process };
      const server = build.load("kvraft/kvraft").startKVServer(options);
      process.serve(server.service, server.raft.service);
    },
  });
}

function scheduleOutage(cluster: Cluster, clock: Clock, outage: Program["outage"]): void {
  if (outage === "none") return;
  const links = cluster.machines.flatMap(({ number }) => cluster.clientLinks(0, number));
  const begin = (): void => {
    if (outage === "cut links") for (const link of links) link.cut();
    else for (const machine of cluster.machines) machine.crash(false);
  };
  const end = (): void => {
    if (outage === "cut links") for (const link of links) link.heal();
    else for (const machine of cluster.machines) machine.start();
  };
  clock.setTimeout(begin, OUTAGE.fromMs);
  clock.setTimeout(end, OUTAGE.untilMs);
}

/** The wrapper changes the keys, so a call that bypasses it gets a different result. */
function wrap(clerk: Clerk, wrapper: Program["wrapper"], missingFields: Set<string>): Clerk {
  if (wrapper === "none") return clerk;
  const methods = {};
  for (const name of ["get", "read", "entry", "put", "delete", "touch", "increment"]) {
    const original = clerk[name].bind(clerk);
    methods[name] = async (key: string, ...rest: unknown[]) => {
      // The Clerk's own keys stay, because `list` and the other methods are not wrapped.
      const result = await original(key.replace("/", "/tenant-"), ...rest);
      if (name !== "entry" || result === null) return result;
      for (const field of ENTRY_FIELDS) if (result[field] === undefined) missingFields.add(field);
      return { ...result, key };
    };
  }
  if (wrapper === "proxy") return new Proxy(clerk, { get: (target, name) => methods[name] ?? target[name] });
  return Object.assign(wrapper === "heir" ? Object.create(clerk) : clerk, methods);
}

function targetsOf(build: Build, clerk: Clerk, wrapped: Clerk): Targets {
  const optionsOf = (prefix: string) => ({ prefix, timeoutMs: TIMEOUT_MS });
  const { KeyvKvraft } = build.load("kvraft/keyv");
  const { kvraftDriver } = build.load("kvraft/unstorage");
  const { sessionStore } = build.load("kvraft/express-session");
  const { RateLimitStore } = build.load("kvraft/express-rate-limit");
  const limiter = new RateLimitStore(wrapped, optionsOf("limiter/"));
  limiter.init({ windowMs: DAY_MS });
  return {
    clerk,
    countKeys: build.load("kvraft").countKeys,
    keyv: new KeyvKvraft(wrapped, optionsOf("keyv/")),
    unstorage: kvraftDriver(wrapped, optionsOf("unstorage/")),
    sessions: sessionStore({ Store: EventEmitter }, wrapped, optionsOf("sessions/")),
    limiter,
  };
}

async function perform(
  targets: Targets,
  clock: Clock,
  { method, key, value, awaits, timeoutMs, abortAfterMs }: Call,
  record: (outcome: Omit<Outcome, "place">) => void,
): Promise<void> {
  const controller = new AbortController();
  const options = { timeoutMs, signal: abortAfterMs === undefined ? undefined : controller.signal };
  const beganAt = clock.now();
  try {
    const promise = METHODS[method].call(targets, { key, value, options });
    if (abortAfterMs === 0) controller.abort();
    else if (abortAfterMs !== undefined) clock.setTimeout(() => controller.abort(), abortAfterMs);
    const result = await promise;
    for (let i = 0; i < awaits; i++) await Promise.resolve();
    record({ result, tookMs: clock.now() - beganAt });
  } catch (error) {
    record({ error, tookMs: clock.now() - beganAt });
  }
}
