// Generates bursts in which reads wait between the writes of two keys, and a `compare` writes both. Meanwhile another
// client grows one of the keys, which makes a read of it slow.

import { SeededRandom } from "../../../../runtime/index.js";
import type { Call, Program } from "../program.js";
import { pick, shuffled } from "./pick.js";

const KEYS = ["a", "b"];
const READS = ["clerk.get", "clerk.read"];
const WRITES = ["clerk.put", "clerk.append"];

export function popularKeys(seed: number, host: Program["host"]): Program {
  const random = new SeededRandom(seed);
  const calls: Call[] = [];
  const add = (atMs: number, method: string, key: string): void => {
    const otherKey = method === "clerk.compare" ? KEYS.find((each) => each !== key) : undefined;
    calls.push({ atMs, method, key, otherKey, value: String(calls.length + 1) });
  };
  // The first write keeps the disk busy, so the huge value commits after the burst has begun, and before its writes.
  add(0, "clerk.put", "c");
  add(1, "other.put huge", pick(random, KEYS));
  for (const atMs of [2, 5000]) {
    for (const key of shuffled(random, KEYS)) {
      for (const methods of [WRITES, READS, WRITES]) add(atMs, pick(random, methods), key);
    }
    add(atMs, "clerk.compare", pick(random, KEYS));
    for (let left = random.int(2, 6); left > 0; left--) {
      add(atMs, pick(random, [...READS, ...WRITES, "clerk.put", "clerk.compare"]), pick(random, KEYS));
    }
  }
  const isTraced = random.next() < 0.3;
  const closing = { closeBefore: calls.length, closeBy: "clerk.close" };
  return { seed, host, servers: 1, wrapper: "none", outage: "none", isTraced, calls, ...closing };
}
