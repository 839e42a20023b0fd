// The write load of the benchmark `capacity`, which fills a store with large values.

import { randomBytes } from "node:crypto";

import type { Clerk } from "../../../kvraft/index.js";
import { keyOf } from "../stress/steady-load.js";

/** This many puts are in flight, unless their values would exceed IN_FLIGHT_BYTES. */
const MAX_CALLERS = 256;
const IN_FLIGHT_BYTES = 16 << 20;
/** This prime scatters the puts, and reaches each key once before it repeats one. */
const STRIDE = 7_368_787;

/** The contents of a full store. */
export interface Data {
  readonly keys: number;
  readonly valueBytes: number;
  readonly kind: "bytes" | "text";
}

/** Returns the number of puts in flight. */
export const callersOf = ({ valueBytes }: Data): number =>
  Math.min(MAX_CALLERS, Math.ceil(IN_FLIGHT_BYTES / valueBytes));

const keyAt = (i: number, keys: number): string => keyOf((i * STRIDE) % keys);

/**
 * Writes `puts` values, by default one for each key, in a closed loop. Resolves to the duration of the slowest put in
 * milliseconds.
 */
export async function putEach(clerk: Clerk, data: Data, puts = data.keys): Promise<number> {
  const { keys, kind, valueBytes } = data;
  const value = kind === "text" ? "v".repeat(valueBytes) : randomBytes(valueBytes);
  let next = 0;
  let slowestMs = 0;
  const caller = async (): Promise<void> => {
    while (next < puts) {
      const begun = performance.now();
      await clerk.put(keyAt(next++, keys), value);
      slowestMs = Math.max(slowestMs, performance.now() - begun);
    }
  };
  await Promise.all(Array.from({ length: callersOf(data) }, caller));
  return slowestMs;
}
