// `kvraft cluster --from`, which starts a local cluster with a copy of existing data. The source is a backup, or a
// closed store's directory, of which a backup is made. That backup is restored into the new cluster's directory.

import { existsSync } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";

import { counted, shell, visibleLines } from "../../../runtime/index.js";
import { wholeBackupFromDirectory } from "../../../server/offline/directory-backup.js";
import { restore, type RestoreReport } from "../../../server/offline/restore.js";
import { ConfigError } from "../../../server/config/error.js";
import { CLUSTER_FILE } from "../../../server/config/find-cluster.js";
import { DEFAULT_GROUP, nodeSettings, type NodeAddress } from "../../../server/config/settings.js";
import { read } from "../../../server/node/identity/identity-file.js";
import { nodeDisk } from "../../../storage/index.js";
import { DEFAULT_USER } from "../../../transport/index.js";
import { describeUsers, refuseEtcdDirectory } from "../backup/etcd-report.js";
import { MAY_LACK_WRITES } from "../backup/files.js";
import { fileBytes } from "../input.js";
import { warn } from "../command.js";
import { interruptible } from "../interruption.js";
import type { Outside } from "../outside.js";
import { copyCommand, findNodes, isUnfinished, membersOf } from "./found-data.js";
import { firstAddresses, SECRET_FILE, type ClusterFlags } from "./plan.js";

const NOT_SHARDED =
  '--from does not run a sharded store; use "kvraft backup FILE" and "kvraft restore FILE --shard-groups GROUPS"';

/**
 * Writes the nodes' data, and returns their addresses and the number of keys. @throws ConfigError, and what `restore`
 * throws
 */
export async function copyStore(
  source: string,
  flags: ClusterFlags,
  outside: Outside,
): Promise<{ addresses: NodeAddress[]; keys: number }> {
  const { dataDir, engine } = flags;
  if (flags.shardGroups !== undefined) throw new ConfigError("shardGroups", NOT_SHARDED);
  // `kvraft cluster` keeps the first group of a sharded store in g1/.
  if (existsSync(join(source, "g1", CLUSTER_FILE))) throw new ConfigError("from", NOT_SHARDED);
  await checkUnused(source, flags);
  refuseEtcdDirectory(source);
  const isDirectory = (await stat(source).catch(() => null))?.isDirectory() === true;
  const nodes = await firstAddresses(flags);
  const report = await interruptible((signal) => {
    const backup = isDirectory ? wholeBackupFromDirectory(source, { signal }) : fileBytes(source, outside);
    return restore(backup, { dataDir, nodes, engine, clusterId: nodeSettings.clusterId.defaultValue, signal });
  }).catch((error: unknown) => {
    throw error instanceof ConfigError && error.field === "shardGroups" ? new ConfigError("from", NOT_SHARDED) : error;
  });
  if (report.shardGroups !== undefined) {
    throw new ConfigError("from", `${NOT_SHARDED}, and discard the copy in ${dataDir}`);
  }

  if (isDirectory && !(await isOnlyMember(source))) warn(outside, MAY_LACK_WRITES);
  if (report.replayWarning !== undefined) warn(outside, report.replayWarning);
  for (const loss of report.backup.losses ?? []) warn(outside, loss);
  for (const name of [...report.stores.map(({ group }) => group), ...report.customGroups]) {
    if (name !== DEFAULT_GROUP) warn(outside, `group ${name} is copied, but this command serves only ${DEFAULT_GROUP}`);
  }
  warnOfUsers(report, dataDir, outside);
  return { addresses: nodes, keys: report.stores.reduce((sum, { keys }) => sum + keys, 0) };
}

/** Says what the users of the source need before they can log in to the copy. */
function warnOfUsers({ users, etcd }: RestoreReport, dataDir: string, outside: Outside): void {
  const named = users.filter((name) => name !== DEFAULT_USER);
  if (named.length > 0) {
    const what = `the secrets of the copy's ${counted(named.length, "user")} need the old nodes' secret`;
    const remedy = `unless ${join(dataDir, SECRET_FILE)} has it, stop this command, copy it there, and start again without --from`;
    warn(outside, `${what}; ${remedy}`);
  }

  const [heading, ...commands] = etcd === undefined ? [] : describeUsers(etcd);
  const config = shell`--config ${join(dataDir, CLUSTER_FILE)}`;
  if (heading !== undefined) warn(outside, heading);
  if (commands.length > 0) outside.err(`${visibleLines([...commands, `  # give each command ${config}`])}\n`);
}

async function checkUnused(source: string, flags: ClusterFlags): Promise<void> {
  const { dataDir } = flags;
  const found = [...(await findNodes(dataDir)), ...(await findNodes(join(dataDir, "g1")))];
  // `restore` replaces the remains of an interrupted copy, and nothing else.
  const hasData = found.length > 0 && !found.some(isUnfinished);
  if (!hasData && !existsSync(join(dataDir, CLUSTER_FILE))) return;
  const advice = `leave out --from to resume it, or run "${copyCommand(source, flags)}"`;
  throw new ConfigError(
    "dataDir",
    `${dataDir} already holds a cluster or a store, which --from never overwrites; ${advice}`,
  );
}

/** The only member of a cluster has every acknowledged write. `source` is its directory, or the one above. */
async function isOnlyMember(source: string): Promise<boolean> {
  const [node] = await findNodes(source);
  return membersOf(node ?? { identity: await read(source, nodeDisk) })?.length === 1;
}
