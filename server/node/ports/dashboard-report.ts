// Gathers the data for the dashboard on a node's HTTP port: the status of every member, and a diagnosis of the
// cluster's health. For a sharded store, the diagnosis also asks the clusters that hold its shards.

import { onAbort } from "../../../runtime/index.js";
import { ClosedError } from "../../../service/internal.js";
import { diagnose, type StoreProbe } from "../../health/diagnosis.js";
import { GroupClients } from "../../health/group-clients.js";
import { healthOf } from "../../health/health.js";
import type { HttpOptions, Report } from "../monitoring/http.js";
import { clientOf } from "../shards/node-shards.js";
import type { NodeParts } from "../parts.js";
import { clusterStatus } from "../status.js";

/**
 * The timeout of each step of a report, which asks the peers, the shard map and the shard groups in turn. All must fit
 * into the five seconds after which the dashboard gives up.
 */
const TIMEOUT_MS = 1000;

/**
 * Returns the sources of the HTTP port's views of the cluster. Concurrent requests share a report, because any caller
 * may ask.
 */
export function clusterViews(parts: NodeParts): Pick<HttpOptions, "cluster" | "report"> {
  const { runtime, shutdown } = parts;
  const others = new GroupClients((group) => {
    if (shutdown.aborted) throw new ClosedError();
    return clientOf(parts, group);
  }, runtime.clock);
  onAbort(shutdown, () => void others.close());
  const probe: StoreProbe = {
    mapOf: async (name) =>
      await parts.clients.routesOf(parts.group(name)).controller().state({ timeoutMs: TIMEOUT_MS }),
    healthOf: async (group) => healthOf(await others.samplesOf(group, TIMEOUT_MS)),
  };
  const gather = async (): Promise<Report> => {
    const health = healthOf(await clusterStatus(parts));
    return { ...(await diagnose(health, probe)), samples: health.samples };
  };
  let pending: Promise<Report> | undefined;
  return {
    cluster: () => clusterStatus(parts),
    report: () => (pending ??= gather().finally(() => (pending = undefined))),
  };
}
