// Builds the demo's plan, the schedule of faults and client calls for its simulated run, unless the user gives a
// script. The plan has the random faults and steady load of tools/sweep, plus one Clerk whose calls the demo shows.
//
// A random fault rarely hits the few milliseconds in which a call is in flight. So the first partition is aimed: it
// cuts off the leader just after the Clerk's first Append has arrived there. What then becomes of the Append is up to
// the servers.

import { generateShow, NETWORK_FAULTS, runPlan } from "../sweep/index.js";
import type { ClusterObserver, Fault, FaultKind, Operation, Plan } from "../sweep/index.js";
import { CLERK_KEY } from "./followed-clerk.js";
import type { DemoOptions } from "./options.js";

const LINK_FAULTS: readonly FaultKind[] = ["partition", "isolateLeader", "cut", "flap"];
const PROCESS_FAULTS: readonly FaultKind[] = ["crash", "crashLeader", "pause", "pauseLeader"];

/** The Clerk repeats these calls. Each Put starts the value anew, which keeps it short. */
const ROUND = ["put", "append", "get", "append", "append", "get"] as const;
/** Each write takes the next letter. These last for a whole number of rounds. */
const LETTERS = "abcdefghijklmnopqrst";
const FIRST_CALL_MS = 1000;
const CALL_EVERY_MS = 2000;
/** The Clerk pauses at least this long after a call, even if that call was slow. */
const LEAST_PAUSE_MS = 500;
/** The longest that a request takes to reach a server while there is no fault. */
const ARRIVAL_MS = 5;
/** This is less than any sync takes, so no follower can acknowledge the Append before the partition. */
const AIM_MS = 0.25;
/** The Clerk keeps its session between calls, so that an Append is sent at once. */
const SESSION_IDLE_MS = 60_000;

/** Returns the plan before its first partition is aimed. The followed Clerk is the last client. */
export function planOf({ seed, servers, clients, seconds, faults: kinds }: DemoOptions): Plan {
  const show = { seed, servers, clients, chaosMs: seconds * 1000 };
  const plan = generateShow({ ...show, faults: kinds });
  let faults = [...plan.faults];
  // Turns the first fault of a related kind into one of `kind`, if the user allows that, so that the run shows it.
  const replaceFirst = (related: readonly FaultKind[], kind: FaultKind): void => {
    const replaced = faults.find((fault) => related.includes(fault.kind));
    if (replaced === undefined || !kinds.includes(kind)) return;
    const [fault = replaced] = generateShow({ ...show, clients: 0, faults: [kind] }).faults;
    faults[faults.indexOf(replaced)] = { ...fault, atMs: replaced.atMs, forMs: replaced.forMs };
  };
  replaceFirst(LINK_FAULTS, "partition");
  // A "hook" fault is a crash at a chosen point in the code.
  if (!faults.some(({ kind }) => kind === "crash")) replaceFirst([...PROCESS_FAULTS, "hook"], "crash");

  const partition = firstPartition(faults);
  if (partition !== undefined) {
    // The Clerk is easier to follow if the network is otherwise sound during that partition, and for most of the time
    // after it.
    const later = faults.filter(
      ({ kind, atMs }) => NETWORK_FAULTS.includes(kind) && atMs > partition.atMs + partition.forMs,
    );
    faults = faults.filter((fault) => !NETWORK_FAULTS.includes(fault.kind) || later.indexOf(fault) % 2 === 0);
  }

  const appendAtMs = partition === undefined ? FIRST_CALL_MS + CALL_EVERY_MS : partition.atMs - ARRIVAL_MS;
  const clerk = { operations: clerkCalls(appendAtMs, plan.chaosMs), untilMs: plan.chaosMs - 1 };
  return { ...plan, kv: { ...plan.kv, sessionIdleMs: SESSION_IDLE_MS }, clients: [...plan.clients, clerk], faults };
}

function firstPartition(faults: readonly Fault[]): Extract<Fault, { kind: "partition" }> | undefined {
  return faults.find((fault) => fault.kind === "partition");
}

/**
 * Returns the Clerk's calls. It plans whole rounds only, because the checks of tools/sweep expect the letters of a
 * value in the order of their last use in the plan.
 */
function clerkCalls(firstAppendAtMs: number, untilMs: number): Operation[] {
  const rounds = Math.ceil(untilMs / CALL_EVERY_MS / ROUND.length) + 1;
  const kinds = Array.from({ length: rounds }, () => ROUND).flat();
  let writes = 0;
  return kinds.map((kind, i) => ({
    kind,
    key: CLERK_KEY,
    value: kind === "get" ? "" : LETTERS.charAt(writes++ % LETTERS.length),
    notBeforeMs: i === 0 ? FIRST_CALL_MS : firstAppendAtMs + (i - 1) * CALL_EVERY_MS,
    thinkMs: LEAST_PAUSE_MS,
    timeoutMs: 0,
    byAbort: false,
    pipelined: false,
  }));
}

/**
 * Moves the first partition to the moment after the Clerk's Append has reached a server, and puts that server into the
 * minority. A plan always gives the same run, so a rehearsal of the first seconds finds both.
 */
export async function aimPartition(plan: Plan): Promise<Plan> {
  const partition = firstPartition(plan.faults);
  if (partition === undefined) return plan;
  const clerk = `c${plan.clients.length - 1}`;
  let aimed = partition;
  const observer: ClusterObserver = {
    delivered: ({ atMs, message }) => {
      if (message.from !== clerk || atMs < partition.atMs - ARRIVAL_MS || atMs > partition.atMs) return;
      const leader = Number(message.to.slice(1));
      const others = partition.groups.flat().filter((server) => server !== leader);
      const companions = others.splice(0, Math.max(0, Math.ceil(plan.servers / 2) - 2));
      aimed = { ...partition, atMs: atMs + AIM_MS, groups: [[leader, ...companions], others], clients: [] };
    },
  };
  const rehearsal = new AbortController();
  const pause = async (nowMs: number): Promise<void> => {
    if (nowMs >= partition.atMs) rehearsal.abort();
  };
  const pace = { everyMs: partition.atMs, pause };
  await runPlan(plan, { observers: [observer], oracles: false, pace, signal: rehearsal.signal });
  return { ...plan, faults: plan.faults.map((fault) => (fault === partition ? aimed : fault)) };
}
