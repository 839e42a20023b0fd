import { join, resolve } from "node:path";

import { poll, realRuntime, shell } from "../../../runtime/index.js";
import { addressText } from "../../../server/config/address-text.js";
import { CLUSTER_FILE, findCluster } from "../../../server/config/find-cluster.js";
import { connect, type KvClient } from "../../../server/connect.js";
import { GroupInUseError, joinGroups } from "../../../shards/internal.js";
import { addressesOf, type Plan } from "./plan.js";

const POLL_MS = 50;
/** The nodes have just started, and may be replaying long logs on a busy machine. */
const TIMEOUT_MS = 120_000;

/**
 * Makes the running clusters of `kvraft cluster --shard-groups` one sharded store, and resolves when every shard has an
 * owner. It finishes an interrupted first run, and never undoes a later `kvraft shards leave`.
 */
export async function setUpShards(
  dataDir: string,
  plans: readonly Plan[],
  signal: AbortSignal,
  onProblem: (problem: string) => void,
): Promise<void> {
  const client = connect(findCluster({ environment: {}, flags: { config: join(dataDir, CLUSTER_FILE) } }));
  try {
    await setUp(client, plans, signal, onProblem);
  } catch (error) {
    const hasKeys = error instanceof GroupInUseError && error.message.includes("has keys or leases");
    throw hasKeys ? earlyKeysError(dataDir, plans) : error;
  } finally {
    await client.close();
  }
}

/** Releases up to 0.8.0 let a write reach the first group before it was sharded. That group is then a plain cluster. */
function earlyKeysError(dataDir: string, plans: readonly Plan[]): GroupInUseError {
  const [{ directory, nodes }] = plans as [Plan];
  const size = String(nodes.length);
  const newDir = `${resolve(dataDir)}-new`;
  const file = join(dataDir, "keys.jsonl");
  const lines = [
    `${dataDir} cannot become a sharded store, because keys were written to it before its first start had finished.`,
    "The keys are intact. To copy them to a new store, keep each cluster running during the command after it:",
    shell`  npx kvraft cluster --data-dir ${directory} --size ${size}`,
    shell`  npx kvraft export ${file} --leased --config ${join(directory, CLUSTER_FILE)}`,
    "Stop that cluster, and run:",
    shell`  npx kvraft cluster --data-dir ${newDir} --size ${size} --shard-groups ${String(plans.length)}`,
    shell`  npx kvraft import ${file} --config ${join(newDir, CLUSTER_FILE)}`,
    "Then add your users again, and give your programs the new secrets",
  ];
  return Object.assign(new GroupInUseError(lines.join("\n")), { lines });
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
  // All groups join in one configuration, so that each shard is created in its final place. Configuration 0 is the
  // initial one, which no group has joined.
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
