import { join } from "node:path";

import { poll, realRuntime } from "../../../runtime/index.js";
import { addressText } from "../../../server/config/address-text.js";
import { CLUSTER_FILE, findCluster } from "../../../server/config/find-cluster.js";
import { connect, type KvClient } from "../../../server/connect.js";
import { joinGroups } from "../../../shards/internal.js";
import { addressesOf, type Plan } from "./plan.js";

const POLL_MS = 50;
/** The nodes have just started, and may be replaying long logs on a busy machine. */
const TIMEOUT_MS = 120_000;

/**
 * Makes the running clusters of `kvraft cluster --shard-groups` one sharded store, and resolves when every shard has an owner.
 * It finishes an interrupted first run, and never undoes a later `kvraft shards leave`.
 */
export async function setUpShards(
  dataDir: string,
  plans: readonly Plan[],
  signal: AbortSignal,
  onProblem: (problem: string) => void,
): Promise<void> {
  const client = connect(findCluster({ environment: {}, flags: { config: join(dataDir, CLUSTER_FILE) } }));
  await setUp(client, plans, signal, onProblem).finally(() => client.close());
}

async function setUp(
  { shards }: KvClient,
  plans: readonly Plan[],
  signal: AbortSignal,
  onProblem: (problem: string) => void,
): Promise<void> {
  const limits = { signal, timeoutMs: TIMEOUT_MS };
  if (!(await shards.isSharded(limits))) await shards.init(limits);
  const controller = shards.controller();
  const config = await controller.query(undefined, limits);
  const groups = plans.map((plan) => ({ name: plan.group as string, servers: addressesOf(plan).map(addressText) }));
  // All groups join in one configuration, so that each shard is created in its final place.
  if (config.number === 0) await controller.propose(joinGroups(config, groups), limits);
  const reported = new Set<string | null>([null]);
  await poll(realRuntime().clock, { intervalMs: POLL_MS, signal }, async () => {
    const missing = (await controller.state(limits)).placements.filter(({ owner }) => owner === null);
    for (const { problem } of missing) {
      if (!reported.has(problem)) onProblem(problem as string);
      reported.add(problem);
    }
    return missing.length === 0;
  });
}
