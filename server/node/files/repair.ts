// Replaces a node's lost, damaged or outdated files with a fresh copy from its cluster, if `replaceLostData` is set.
//
// node.json (`Identity`) holds the node's incarnation, which is the random id of its data directory. The other nodes
// know it by that id, and it votes only after they have admitted it (../joining/admission-filter.ts). A node that has
// lost data must take a new incarnation, because it may have forgotten votes and acknowledged entries.
//
// A node that finds damage replaces itself in three steps:
//
// 1. It takes a new incarnation in memory, and starts the affected groups empty, on a storage that leaves their files
//    alone. It only looks empty, so it does not help new nodes to a majority that would begin an empty cluster.
// 2. Once a majority with data has answered, it stores the incarnation and asks to be replaced
//    (../joining/joining.ts). Until then, nothing on disk has changed, so a temporary fault that hits most nodes'
//    disks does no harm.
// 3. When a member list names that incarnation, `Identity` moves the files aside, and the groups get new logs and catch
//    up. The node records its admission last, so a crash repeats this step.
//
// A directory is outdated if the cluster has since replaced it with another (../joining/outdated-directory.ts). It goes
// through the same steps, with all its groups.

import type { Runtime } from "../../../runtime/index.js";
import { isDamage, type CorruptLogError } from "../../../storage/index.js";
import { reportTo, type Logger } from "../../../transport/index.js";
import type { ResolvedNode } from "../../config/config.js";
import type { GroupStorage } from "../group/storage.js";
import type { Identity } from "../identity/identity.js";
import { isOutdated } from "../joining/outdated-directory.js";
import type { Peers } from "../peers/peers.js";

const OUTDATED_WARNING =
  "this data directory is outdated, because the cluster has since replaced it by another; this node asks for a fresh copy, " +
  "and keeps the files; check that its volume is mounted before it starts";
const DAMAGE_ADVICE = "this node asks its cluster for a fresh copy, and keeps the files; check the disk";

interface NodeToRepair {
  readonly config: ResolvedNode;
  readonly identity: Identity;
  readonly logger: Logger;
  readonly runtime: Runtime;
}

/** Step 1 for data that is outdated or missing. @throws ConfigError if `replaceLostData` is a mistake. */
export async function beginReplacingLost(node: NodeToRepair, groups: readonly string[], peers: Peers): Promise<void> {
  const { config, identity, logger, runtime } = node;
  const isSuperseded = config.replaceLostData && (await isOutdated(identity, config.address, peers));
  if (isSuperseded) await identity.noteOutdated(runtime);

  // Take a new incarnation if logs are missing.
  if (config.replaceLostData) await identity.replaceLost(groups, runtime);
  if (isSuperseded) {
    logger.warn({ dir: identity.directory }, OUTDATED_WARNING);
  } else if (identity.isDamaged) {
    logger.error({ dir: identity.directory }, `${identity.damage}; ${DAMAGE_ADVICE}`);
  }
}

/** Step 1 for a group whose storage has failed to open. @throws `error` unless it is damage that may be replaced. */
export async function beginReplacingDamaged(node: NodeToRepair, group: string, error: unknown): Promise<void> {
  if (!node.config.replaceLostData || !isDamage(error)) throw error;
  const { file, offset, reason } = error as CorruptLogError;
  const what = error.code === "DATA_LOST" ? `${file} is missing` : `${file} is damaged at byte ${offset}: ${reason}`;
  node.logger.error({ group, file }, `${what}; ${DAMAGE_ADVICE}`);
  await node.identity.noteDamage(group, node.runtime);
}

/** Step 3. It does nothing on a node without damage. @throws DiskFailedError */
export async function finishReplacement(
  node: NodeToRepair,
  storages: readonly GroupStorage[],
  signal: AbortSignal,
): Promise<void> {
  if (!node.identity.isDamaged) return;
  await node.identity.repaired;
  await Promise.all(storages.map((storage) => storage.beginAnew(signal)));
  node.logger.warn({}, 'the cluster has replaced this node; its old files have names that begin with "damaged-"');
}

/** Scrubs node.json now, and then every `verifyInterval` until `signal` is aborted. */
export async function keepScrubbingIdentity(node: NodeToRepair, signal: AbortSignal): Promise<void> {
  const { config, runtime } = node;
  while (!signal.aborted) {
    await scrubIdentity(node);
    if (config.verifyInterval === 0) return;
    await runtime.clock.sleep(config.verifyInterval, signal);
  }
}

/** Checks node.json, and replaces it if it is damaged. Resolves to the number of damaged files, 0 or 1. */
export async function scrubIdentity({ identity, logger }: NodeToRepair): Promise<number> {
  if (!identity.isPersistent || identity.isDamaged) return 0;

  const report = reportTo({ logger }, "a scrub or repair of node.json has failed; retrying");
  const wasReplaced = await identity.scrub().catch(report);
  if (!wasReplaced) return 0;

  logger.error({ dir: identity.directory }, "node.json was damaged and is replaced; check the disk");
  return 1;
}
