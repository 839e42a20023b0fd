// A lasting fault of simulated runs with whole nodes: no client reaches the leader, so the other nodes must forward
// every call.

import type { Link } from "../../../sim/internal.js";
import type { SimulatedCluster } from "./simulated-cluster.js";

/** How often the cuts follow a new leader or a new client. */
const POLL_MS = 20;

/**
 * Keeps the links between all clients and the current leader cut for the rest of the run. The liveness checks still
 * apply. Returns a function that updates the cuts at once, instead of at the next poll.
 */
export function hideLeader(sim: SimulatedCluster): () => void {
  const { clock, core, program } = sim;
  // `core` lists the servers that are healed when the faults end. Changes of members may have left only one, and then
  // no node could forward the calls.
  if (core.servers.length < 2) return () => {};
  let cut: Link[] = [];
  const updateCuts = (): void => {
    for (const link of cut) link.heal();
    const leader = sim.leader()?.host;
    const clients = [...(program?.clientHosts ?? [])];
    cut = leader === undefined ? [] : clients.flatMap((host) => [host.linkTo(leader), leader.linkTo(host)]);
    for (const link of cut) link.cut();
  };
  const poll = (): void => {
    updateCuts();
    clock.setTimeout(poll, POLL_MS);
  };
  poll();
  return updateCuts;
}
