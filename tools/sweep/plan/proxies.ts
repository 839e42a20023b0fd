// Generates the TCP proxies in front of simulated nodes from a seed.

import { forkRandom, SeededRandom } from "../../../runtime/index.js";
import { PROXY_CLOSINGS } from "../../../sim/internal.js";
import type { Plan } from "./plan.js";
import { PROXY_FAULTS, type ProxiesPlan } from "./proxy-format.js";
import { chance, pick } from "./random.js";

const SHARE = 0.4;

/** Gives some plans proxies, drawn from a random stream of their own. Plans that measure latency or load get none. */
export function withProxies(plan: Plan): Plan {
  const random = forkRandom(new SeededRandom(plan.seed), "proxies");
  const { livenessMs: _liveness, eventsPerSecond: _events, firstAnswerMs: _first, ...measured } = plan.limits;
  if (!chance(random, SHARE) || Object.keys(measured).length > 0) return plan;
  const faults = Array.from({ length: random.int(0, 4) }, () => ({
    kind: pick(random, PROXY_FAULTS),
    server: chance(random, 0.5) ? null : random.int(0, plan.servers - 1),
    atMs: random.int(0, plan.chaosMs),
    forMs: pick(random, [0, 20, 300, 2000]),
  }));
  return { ...plan, proxies: { closing: pick(random, PROXY_CLOSINGS), faults } };
}

export function describeProxies(proxies: ProxiesPlan | undefined): string[] {
  if (proxies === undefined) return [];
  const faults = proxies.faults.map(({ kind, atMs }) => `${kind} at ${atMs} ms`);
  return [[`proxies that ${proxies.closing === "reset" ? "reset" : "hang up"}`, ...faults].join(", ")];
}

/** Helps to minimize a failing plan: returns the plan without its proxies, or null if it has none. */
export function withoutProxies({ proxies, ...plan }: Plan): Plan | null {
  return proxies === undefined ? null : plan;
}
