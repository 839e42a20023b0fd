// The proxies of a simulated run, with their reloads and restarts. plan/proxies.ts generates the schedule.

import { TcpProxy } from "../../../sim/internal.js";
import type { ProxiesPlan } from "../plan/proxy-format.js";
import type { SimulatedCluster } from "./simulated-cluster.js";

/** Puts a proxy in front of each server, and schedules the faults. None of them outlasts the chaos phase. */
export function startProxies({ closing, faults }: ProxiesPlan, sim: SimulatedCluster): void {
  const { clock, cluster, hub, plan } = sim;
  const proxies = cluster.machines.map(({ host }) => new TcpProxy(host, closing));
  for (const { kind, server, atMs, forMs } of faults) {
    if (atMs >= plan.chaosMs) continue;
    clock.setTimeout(() => {
      const target = server ?? sim.leader()?.number;
      if (target === undefined) return;
      hub.emit("noted", { text: `the proxy of S${target} ${kind}s` });
      hub.emit("reached", { mark: kind === "reload" ? "proxyReloaded" : "proxyRestarted" });
      (proxies[target] as TcpProxy)[kind](Math.min(forMs, plan.chaosMs - atMs));
    }, atMs);
  }
}
