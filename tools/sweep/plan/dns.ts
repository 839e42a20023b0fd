// The DNS of simulated nodes: its format in a plan, and its generation from a seed. In a plan without it, hosts are
// reached without a lookup, as by their IP addresses.

import { requiredFields, boolean, forkRandom, SeededRandom, type Random } from "../../../runtime/index.js";
import { chance, pick } from "./random.js";
import { MOST_MS, ms, type Of } from "./shape.js";

/** While it lasts, every lookup takes `delayMs`, and then fails or succeeds. */
const outage = requiredFields({ atMs: ms, forMs: ms, delayMs: ms, fails: boolean });

export const dnsPlan = requiredFields(
  {
    /** An ordinary lookup takes up to this long. */
    lookupMs: ms,
  },
  {
    /** If set, the name of a machine that is down fails after this long. Default: it still resolves. */
    deadNameMs: ms,
    /** If true, a machine gets another address at each crash, often that of another machine. */
    changesAddresses: boolean,
    outage,
  },
);
export type DnsPlan = Of<typeof dnsPlan>;

/**
 * The longest time to reconnect. It adds up the backoff of a failed name, an attempt at an outdated address, and the
 * backoff of the connection.
 */
const REDIAL_MS = 2000 + 3000 + 1000;

export interface DnsBounds {
  /** An outage begins within this time. */
  readonly withinMs: number;
  /** The longest time that a dead name takes to fail. */
  readonly deadNameMs: number;
  /** Whether the resolver may stay slow until the end of the run. */
  readonly mayStaySlow: boolean;
}

/** Draws the DNS of a seed from a random stream of its own. A third of the seeds have none. */
export function generateDns(seed: number, bounds: DnsBounds): DnsPlan | undefined {
  const random = forkRandom(new SeededRandom(seed), "dns");
  if (chance(random, 1 / 3)) return undefined;
  return {
    lookupMs: pick(random, [1, 5, 5, 100]),
    ...(chance(random, 0.4) && { deadNameMs: pick(random, [1, 300, bounds.deadNameMs]) }),
    ...(chance(random, 0.3) && { changesAddresses: true }),
    ...(chance(random, 0.3) && { outage: generateOutage(random, bounds) }),
  };
}

function generateOutage(random: Random, { withinMs, mayStaySlow }: DnsBounds): Of<typeof outage> {
  const atMs = random.int(0, withinMs);
  const fails = chance(random, 0.5);
  const forMs = !fails && mayStaySlow ? MOST_MS : random.int(500, 4000);
  return { atMs, forMs, delayMs: fails ? pick(random, [1, 5000]) : 5000, fails };
}

/**
 * Returns how long DNS may keep a process from a running machine, if the lookups of `names` names come before the right
 * answer.
 */
export function dnsDelayMs(dns: DnsPlan, names: number): number {
  const { lookupMs, deadNameMs, changesAddresses } = dns;
  const slowestMs = Math.max(lookupMs, deadNameMs ?? 0, dns.outage?.delayMs ?? 0);
  const failingMs = dns.outage?.fails ? dns.outage.forMs : 0;
  const mayRedial = deadNameMs !== undefined || changesAddresses === true || dns.outage !== undefined;
  return failingMs + (names + 1) * slowestMs + (mayRedial ? REDIAL_MS : 0);
}

export function describeDns(dns: DnsPlan | undefined): string[] {
  if (dns === undefined) return [];
  const parts = [`DNS: lookups up to ${dns.lookupMs} ms`];
  if (dns.deadNameMs !== undefined) parts.push(`dead names fail after ${dns.deadNameMs} ms`);
  if (dns.changesAddresses) parts.push("changing addresses");
  if (dns.outage !== undefined) parts.push(`${dns.outage.fails ? "down" : "slow"} at ${dns.outage.atMs} ms`);
  return [parts.join(", ")];
}

/** Helps to minimize a failing plan: returns the plan without its DNS, or null if it has none. */
export function withoutDns<P extends { readonly dns?: DnsPlan }>({ dns, ...plan }: P): Omit<P, "dns"> | null {
  return dns === undefined ? null : plan;
}
