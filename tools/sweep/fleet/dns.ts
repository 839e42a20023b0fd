// The simulated DNS of a fleet.

import { dnsDelayMs, startDns, type DnsPlan } from "../index.js";
import type { Fleet } from "./fleet.js";

/** Starts the name server of a fleet. Its outage counts as a fault until the lookups that it has delayed are over. */
export function startFleetDns(fleet: Fleet, dns: DnsPlan): void {
  const { clock, network, pool } = fleet;
  const { lookupMs, outage } = dns;
  const server = startDns(dns, network, pool.machines);
  const { outcomeOf } = server;
  server.outcomeOf = (name) => {
    const outcome = outcomeOf(name);
    if (outcome.code !== undefined) {
      fleet.lookupFailsAtMs = Math.max(fleet.lookupFailsAtMs, clock.now() + outcome.delayMs);
    }
    return outcome;
  };
  if (outage === undefined) return;
  clock.setTimeout(() => {
    fleet.note(`fault for ${outage.forMs} ms: DNS ${outage.fails ? "fails" : "answers"} after ${outage.delayMs} ms`);
    // `calmAtMs` is the time at which the last fault ends.
    fleet.calmAtMs = Math.max(fleet.calmAtMs, clock.now() + dnsDelayMs({ lookupMs, outage }, 0));
  }, outage.atMs);
}
