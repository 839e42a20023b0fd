import { randomBytes } from "node:crypto";

import type { Clerk } from "../../kvraft/index.js";
import { keyOf } from "../steady-load.js";

export const VALUE_BYTES = 4096;
/** The number of puts in flight. */
export const CALLERS = 256;
/** This prime scatters the puts, and reaches each key once before it repeats one. */
const STRIDE = 7_368_787;

export type ValueKind = "bytes" | "text";

const keyAt = (i: number, keys: number): string => keyOf((i * STRIDE) % keys);

/** Writes `puts` values, by default one for each key, in a closed loop. Resolves to the duration of the slowest put in milliseconds. */
export async function putEach(clerk: Clerk, keys: number, kind: ValueKind, puts = keys): Promise<number> {
  const value = kind === "text" ? "v".repeat(VALUE_BYTES) : randomBytes(VALUE_BYTES);
  let next = 0;
  let slowestMs = 0;
  const caller = async (): Promise<void> => {
    while (next < puts) {
      const begun = performance.now();
      await clerk.put(keyAt(next++, keys), value);
      slowestMs = Math.max(slowestMs, performance.now() - begun);
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, caller));
  return slowestMs;
}
