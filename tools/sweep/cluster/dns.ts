// The DNS of a simulated run: slow lookups, outages, and names that fail while their machine is down.

import { forkRandom } from "../../../runtime/index.js";
import { NameServer, type LinkNetwork, type Machine } from "../../../sim/internal.js";
import type { DnsPlan } from "../plan/dns.js";

/** Gives a network the name server that a plan describes. Call it before any node or client starts. */
export function startDns(dns: DnsPlan, network: LinkNetwork, machines: readonly Machine[]): NameServer {
  const { lookupMs, deadNameMs, changesAddresses = false, outage } = dns;
  const random = forkRandom(network.random, "dns");
  const server = new NameServer(network);
  server.changesAddresses = changesAddresses;
  server.outcomeOf = (name) => {
    const nowMs = network.clock.now();
    if (outage !== undefined && nowMs >= outage.atMs && nowMs < outage.atMs + outage.forMs) {
      return { delayMs: outage.delayMs, ...(outage.fails && { code: "EAI_AGAIN" }) };
    }
    const isRunning = machines.some(({ host, isOn }) => isOn && host.name === name);
    if (deadNameMs !== undefined && !isRunning) return { delayMs: deadNameMs, code: "ENOTFOUND" };
    return { delayMs: random.next() * lookupMs };
  };
  return server;
}
