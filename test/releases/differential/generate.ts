// Generates a program of overlapping calls from a seed.
//
// Two releases never have the same timing, so no outcome may depend on it. One Clerk makes all calls, which orders
// those of each key, and every deadline is at least 15 seconds from the end of the outage.

import { SeededRandom, type Random } from "../../../runtime/index.js";
import { METHODS, targetOf } from "./calls.js";

export interface Call {
  readonly atMs: number;
  readonly method: string;
  readonly key: string;
  readonly value: string;
  /** The caller awaits this many microtasks before it uses the result, as a library around the Clerk does. */
  readonly awaits: number;
  readonly timeoutMs?: number;
  /** With 0, the caller aborts directly after the call. */
  readonly abortAfterMs?: number;
}

export interface Program {
  readonly seed: number;
  /** Most programs have one server, because the heartbeats of three take most of the time of a run. */
  readonly servers: number;
  /** How the program wraps the Clerk that it gives to the adapters. */
  readonly wrapper: "none" | "proxy" | "heir" | "replaced methods";
  readonly outage: "none" | "cut links" | "crashed servers";
  /** The calls, in the order of their times. */
  readonly calls: readonly Call[];
  /** The program closes its Clerk directly before the call with this index. */
  readonly closeBefore: number;
}

export const OUTAGE = { fromMs: 10_000, untilMs: 70_000 };
/** The timeout of the adapters, and of some calls of the Clerk. It ends only the first two bursts of the outage. */
export const TIMEOUT_MS = 40_000;
const SHORT_MS = 2000;
const BURSTS_AT_MS = [0, 5000, 11_000, 15_000, 49_000, 60_000, 120_000, 125_000];
/** No other call is pending at these times. */
const RANGE_READS_AT_MS = [8000, 110_000];
const TARGETS = ["clerk", "clerk", "clerk", "keyv", "unstorage", "sessions", "limiter"];

const pick = <T>(random: Random, choices: readonly T[]): T => choices[random.int(0, choices.length - 1)];

export function generateProgram(seed: number): Program {
  const random = new SeededRandom(seed);
  const methods = [pick(random, TARGETS), pick(random, TARGETS)].map((target) => pickMethods(random, target));
  const calls: Call[] = [];
  for (let atMs of BURSTS_AT_MS) {
    const ofTarget = pick(random, methods);
    for (let left = random.int(2, 12); left > 0; left--) {
      atMs += pick(random, [0, 0, 0, 0, 1, 4]);
      const method = pick(random, ofTarget);
      calls.push({
        atMs,
        method,
        key: pick(random, ["a", "a", "a", "b"]),
        value: String(calls.length + 1),
        awaits: METHODS[method].kind === "read" ? pick(random, [0, 3, 20]) : 0,
        ...(targetOf(method) === "clerk" && random.next() < 0.2 && pickLimit(random)),
      });
    }
  }
  const ranges = Object.keys(METHODS).filter((method) => METHODS[method].kind === "range");
  for (const atMs of RANGE_READS_AT_MS)
    calls.push({ atMs, method: pick(random, ranges), key: "a", value: "", awaits: 0 });
  return {
    seed,
    servers: random.next() < 0.1 ? 3 : 1,
    wrapper: pick(random, ["none", "none", "none", "proxy", "heir", "replaced methods"] as const),
    outage: pick(random, ["none", "cut links", "crashed servers"] as const),
    calls: calls.toSorted((a, b) => a.atMs - b.atMs),
    closeBefore: calls.length - random.int(0, 2),
  };
}

/** Swarm testing: a program uses only a few methods, because some shortcuts need a run of similar calls. */
function pickMethods(random: Random, target: string): string[] {
  const all = Object.keys(METHODS).filter((method) => targetOf(method) === target);
  const reads = all.filter((method) => METHODS[method].kind === "read");
  const writes = all.filter((method) => ["write", "compound"].includes(METHODS[method].kind));
  return [reads, reads, writes, writes, writes].map((methods) => pick(random, methods));
}

function pickLimit(random: Random): Partial<Call> {
  return pick(random, [
    { timeoutMs: SHORT_MS },
    { timeoutMs: TIMEOUT_MS },
    { abortAfterMs: 0 },
    { abortAfterMs: SHORT_MS },
  ]);
}
