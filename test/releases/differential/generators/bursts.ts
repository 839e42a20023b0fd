// Generates bursts of overlapping calls on two keys, before, during and after an outage.
//
// One Clerk makes all calls, which orders those of each key, and every deadline is at least 15 seconds from the end of
// the outage.

import { SeededRandom, type Random } from "../../../../runtime/index.js";
import { METHODS, namesOf } from "../methods/index.js";
import { targetOf } from "../methods/method.js";
import { TIMEOUT_MS, type Call, type Program } from "../program.js";
import { pick } from "./pick.js";

const SHORT_MS = 2000;
const BURSTS_AT_MS = [0, 5000, 11_000, 15_000, 49_000, 60_000, 120_000, 125_000];
/** No other call is pending at these times. */
const RANGE_READS_AT_MS = [8000, 110_000];
const TARGETS = ["clerk", "clerk", "clerk", "keyv", "unstorage", "sessions", "limiter"];

export function bursts(seed: number, host: Program["host"]): Program {
  const random = new SeededRandom(seed);
  const methods = [pick(random, TARGETS), pick(random, TARGETS)].map((target) => pickMethods(random, target));
  const isSimulated = host !== "openStore";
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
        ...(isSimulated && targetOf(method) === "clerk" && random.next() < 0.2 && pickLimit(random)),
      });
    }
  }
  const ranges = namesOf("range");
  for (const atMs of RANGE_READS_AT_MS) {
    calls.push({ atMs, method: pick(random, ranges), key: "a", value: "", awaits: 0 });
  }
  return {
    seed,
    host,
    servers: random.next() < 0.1 ? 3 : 1,
    wrapper: pick(random, ["none", "none", "none", "proxy", "heir", "replaced methods"] as const),
    outage: isSimulated ? pick(random, ["none", "cut links", "crashed servers"] as const) : "none",
    calls: calls.toSorted((a, b) => a.atMs! - b.atMs!),
    closeBefore: calls.length - random.int(0, 2),
    closeBy: "clerk.close",
    isTraced: random.next() < 0.3,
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
