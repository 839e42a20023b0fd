// Generates transactions that queue for a key. Two Clerks contend for a key that is absent at first. On a second key, a
// slow batch outlasts its timeout, and the quick transactions behind it still have seconds left.

import { SeededRandom } from "../../../../runtime/index.js";
import { WORK_MS } from "../methods/conflicts.js";
import type { Call, Program } from "../program.js";

/** A quick transaction begins at least this long after the batch, and so has this long after the batch's timeout. */
const SPARE_MS = 1500;

export function busyKeys(seed: number, host: Program["host"]): Program {
  const random = new SeededRandom(seed);
  const timeoutMs = random.int(60, 80) * WORK_MS;
  const quickAtMs = Array.from({ length: random.int(20, 30) }, () => random.int(SPARE_MS, timeoutMs));
  const calls: Call[] = [
    { atMs: 0, method: "clerk.transaction against another Clerk's", key: "a", value: "" },
    { atMs: 0, method: "clerk.transaction in a slow batch", key: "b", value: "", timeoutMs },
    ...quickAtMs
      .toSorted((a, b) => a - b)
      .map((atMs) => ({ atMs, method: "clerk.transaction that counts", key: "b", value: "", timeoutMs })),
    // This keeps the Clerk open until every timeout has passed.
    { atMs: 2 * timeoutMs, method: "clerk.get", key: "c", value: "" },
  ];
  const closing = { closeBefore: calls.length, closeBy: "clerk.close" };
  return { seed, host, servers: 1, wrapper: "none", outage: "none", isTraced: false, calls, ...closing };
}
