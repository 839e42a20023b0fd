import { generatePlan, type EngineName, type Plan } from "../../../tools/sweep/index.js";
import type { Operation } from "../../../tools/sweep/plan/load.js";

// What bytes, distance and missing files do to a cluster.

export const KB = 1024;
export const MBIT = 125;

export const operation = (client: number, i: number, more: Partial<Operation>): Operation => ({
  kind: "put",
  key: `k${client}`,
  value: `${client}.${i};`,
  thinkMs: 0,
  timeoutMs: 0,
  byAbort: false,
  pipelined: false,
  ...more,
});

export const times = <T>(count: number, make: (i: number) => T): T[] =>
  Array.from({ length: count }, (_, i) => make(i));

/** A simulation without faults, whose servers have the usual settings. */
export function quiet(engine: EngineName, clients: Plan["clients"]): Plan {
  const { limits, network, ...plan } = generatePlan(1, engine, "busy");
  const { bytesPerMs: _, ...links } = network;
  const { livenessMs, eventsPerSecond } = limits;
  return { ...plan, network: links, clients, limits: { livenessMs, eventsPerSecond } };
}
