// `kvraft restore`, which turns a backup or a snapshot of etcd into the data directories of a new cluster, offline. The
// library's `restore` does the work. This file reads the flags, and prints the report and the next steps.

import { addAbortSignal, Readable } from "node:stream";

import type { Command } from "commander";

import { boolean, counted, integer, nonEmpty, setting, visibleLines } from "../../../runtime/index.js";
import * as retrying from "../../../runtime/retrying-fs.js";
import { revisionOfClock, SMALL_LIMIT } from "../../../server/backup/floor.js";
import { restore, type RestoredCluster, type RestoreReport } from "../../../server/offline/restore.js";
import { ConfigError } from "../../../server/config/error.js";
import { nodeSettings, type NodeConfig } from "../../../server/config/settings.js";
import { combine, readConfigFile } from "../../../server/config/sources.js";
import { DEFAULT_USER } from "../../../transport/index.js";
import { addCommand, readFlags, warn, type Texts } from "../command.js";
import { interruptible } from "../interruption.js";
import { Exit, type Outside } from "../outside.js";
import { ProgressBar } from "../progress.js";
import { describeHistory, describeMove, listed, nameOfFile, refuseEtcdDirectory, withHints } from "./etcd-report.js";
import { describeLeases, describeShards } from "./files.js";

const ownFlags = {
  config: setting(
    nonEmpty,
    undefined,
    "<file>",
    "the new cluster's configuration file, instead of the next four flags",
  ),
  nodes: setting(
    nodeSettings.nodes,
    undefined,
    "<list>",
    "the new cluster: 1=host:port,2=host:port,... (default: a store for openStore)",
  ),
  dataDir: setting(nonEmpty, undefined, "<dir>", "where to write node-ID for each node"),
  engine: setting(nodeSettings.engine, undefined, "<name>", "raft or paxos (default: as in the backup)"),
  clusterId: setting(nonEmpty, undefined, "<name>", "name of the new cluster (default: as in the backup)"),
  shardGroups: setting(
    nonEmpty,
    undefined,
    "<groups>",
    'for a sharded store, the new nodes of each group: "east=1=host:port,...;west=..."',
  ),
  above: setting(
    integer(0, Number.MAX_SAFE_INTEGER),
    undefined,
    "<n>",
    "begin above this revision, if the clock is behind",
  ),
  skipMissedJobs: setting(boolean, false, "", "do not run the jobs of every() again for the periods since the backup"),
  trial: setting(boolean, false, "", "make a copy for testing, which no client or node of the real cluster follows"),
  keepRevisions: setting(
    boolean,
    false,
    "",
    "keep etcd's revisions and history; only if its writers stopped before the snapshot",
  ),
  etcdGroup: setting(
    nonEmpty,
    undefined,
    "<name>",
    "the group for etcd's keys (default: the one that etcd's API serves)",
  ),
  maxMemoryBytes: setting(
    integer(0, Number.MAX_SAFE_INTEGER, "bytes"),
    undefined,
    "<bytes>",
    "memory of a new node, which bounds etcd's history (default: this machine's)",
  ),
};

const OLD_MACHINES = [
  "an old machine that is off now may boot again, and old nodes that cannot reach a restored one would serve the old data:",
  "  unplug or block each one now, and move its data directory aside before its node starts",
  "  give every program only the new nodes' addresses",
  '  if old nodes have returned, delete nothing, and follow "Old nodes have returned" in docs/operate/recovery.md',
];

/** Adds `kvraft restore`, which writes the data directories of a new cluster. */
export function restoreCommand(program: Command, outside: Outside): void {
  addCommand(program, outside, { name: "restore", flags: ownFlags }, (texts, [file = ""]) => run(file, texts, outside));
}

/** `texts` has the flags as they were typed, and `outside` the process's streams and environment. */
async function run(file: string, texts: Texts, outside: Outside): Promise<number> {
  const { config, above, skipMissedJobs, trial, keepRevisions } = readFlags(ownFlags, texts);
  const shardGroups = texts["shardGroups"] === undefined ? undefined : parseGroups(texts["shardGroups"]);
  const given = readNodeSettings(config, texts, outside);
  if (given.dataDir === undefined) throw new ConfigError("dataDir", "say where to write the nodes with --data-dir DIR");
  refuseEtcdDirectory(file);

  // Without --nodes, the result is an embedded store, and not a cluster. It gets the default engine and cluster id
  // instead of the backup's, because `openStore` expects those.
  const isStore = given.nodes === undefined;
  const options = {
    nodes: given.nodes,
    dataDir: given.dataDir,
    engine: given.engine ?? (isStore ? nodeSettings.engine.defaultValue : undefined),
    clusterId: given.clusterId ?? (isStore ? nodeSettings.clusterId.defaultValue : undefined),
  };
  // etcd's keys go to the group that etcd's API will serve, which by default is a node's first.
  const etcdGroup = given.etcdGroup ?? given.groups?.[0];
  const etcdOptions = { keepRevisions, etcdGroup, maxMemoryBytes: given.maxMemoryBytes };

  const isJson = texts["json"] !== undefined;
  const bar = new ProgressBar({ write: outside.err, isTerminal: outside.isTerminal && !isJson });
  const report = await interruptible((signal) => {
    const bytes = withHints(read(file, outside, bar, signal), file, bar);
    return restore(bytes, { ...options, ...etcdOptions, shardGroups, above, skipMissedJobs, trial, signal });
  }).finally(() => bar.clear());

  if (report.replayWarning !== undefined) warn(outside, report.replayWarning);
  const lines = [...describe(report), ...(isStore ? stepsForStore(given.dataDir) : stepsForCluster(report))];
  outside.out(`${visibleLines(isJson ? [JSON.stringify(report)] : lines)}\n`);
  return Exit.ok;
}

/**
 * Reads those settings of the new nodes that a restore needs. As for a node, the flags override the environment, which
 * overrides the configuration file.
 */
function readNodeSettings(configFlag: string | undefined, texts: Texts, { environment }: Outside): Partial<NodeConfig> {
  const { nodes, dataDir, engine, clusterId, etcdGroup, groups, maxMemoryBytes } = nodeSettings;
  const clusterDefinitions = { nodes, dataDir, engine, clusterId };
  const definitions = { ...clusterDefinitions, etcdGroup, groups, maxMemoryBytes };

  const configFile = configFlag ?? (environment["KVRAFT_CONFIG"] || undefined);
  // The nodes will start with this file, so what it leaves out must get their defaults and not the backup's values.
  const file = configFile === undefined ? {} : { ...defaultsOf(clusterDefinitions), ...readConfigFile(configFile) };
  return combine(definitions, { file, environment, flags: texts });
}

/** Splits "east=LIST;west=LIST". `restore` checks the lists. */
function parseGroups(text: string): Record<string, string> {
  const groups = new Map<string, string>();
  for (const part of text.split(";").filter((each) => each.trim() !== "")) {
    // The first "=" follows the group's name. The list has its own, after each node's id.
    const [, name, nodes] = /^\s*([^=,\s]+)\s*=(.*=.*)$/s.exec(part) ?? [];
    if (name === undefined || nodes === undefined) {
      throw new ConfigError(
        "shardGroups",
        `--shard-groups: ${JSON.stringify(part)} is not NAME=1=host:port,2=host:port,...`,
      );
    }
    if (groups.has(name)) throw new ConfigError("shardGroups", `--shard-groups names ${name} twice; remove one`);
    groups.set(name, nodes);
  }
  return Object.fromEntries(groups);
}

function defaultsOf(settings: Readonly<Record<string, { readonly defaultValue: unknown }>>): Record<string, unknown> {
  const defaults = Object.entries(settings).map(([name, { defaultValue }]) => [name, defaultValue] as const);
  return Object.fromEntries(defaults.filter(([, value]) => value !== undefined));
}

async function* read(
  file: string,
  outside: Outside,
  bar: ProgressBar,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  try {
    const source = file === "-" ? outside.input() : retrying.createReadStream(file, { highWaterMark: 1 << 20 });
    // A pipe that stays open would keep the process alive after Ctrl-C.
    if (source instanceof Readable) addAbortSignal(signal, source);
    for await (const chunk of source) {
      bytes += (chunk as Uint8Array).length;
      bar.update(null, `read ${Math.round(bytes / 2 ** 20)} MiB`);
      yield chunk as Uint8Array;
    }
  } catch (error) {
    throw new ConfigError("file", `the backup ${file} cannot be read (${(error as NodeJS.ErrnoException).code})`);
  }
  bar.update(null, "writing the nodes");
}

function describe(report: RestoreReport): string[] {
  const { backup, etcd, jobs, users, stores, shardClusters = [] } = report;
  const origin = etcd === undefined ? `the backup of ${timeOf(backup.createdAtMs)}` : nameOfFile(etcd);
  const lines = [
    `restored ${origin} as cluster "${report.clusterId}", engine ${report.engine}`,
    ...[report, ...shardClusters].flatMap((cluster) => describeGroups(cluster, etcd !== undefined)),
    ...describeRevisions(report),
  ];
  if (etcd !== undefined) {
    lines.push(...describeMove(etcd, stores[0]?.leases ?? 0));
  } else if (backup.source === "directory") {
    lines.push("the backup is from one node's directory, and may lack acknowledged writes");
  }
  lines.push(...(backup.losses ?? []));

  if (jobs.length > 0) {
    const what = report.areMissedJobsSkipped
      ? "these jobs begin anew"
      : "these jobs run again for the periods since their last run, unless you restore with --skip-missed-jobs";
    lines.push("", `${what}:`, ...listed(jobs.map(({ name, lastRunMs }) => `${name}, last run ${timeOf(lastRunMs)}`)));
  }
  if (users.some((name) => name !== DEFAULT_USER)) {
    // A user's secret contains the public key with which the user verifies the nodes. That key derives from the nodes'
    // own secret, so the new nodes must keep their predecessors'.
    const what =
      "these users exist, even if they were removed after the backup; their secrets need the old nodes' secret";
    lines.push("", `${what}:`, ...listed(users));
  }
  return lines;
}

function stepsForStore(dataDir: string): string[] {
  const open = `openStore({ dataDir: ${JSON.stringify(dataDir)} })`;
  return ["", `open it with ${open}; for a cluster, restore with --nodes 1=host:port,... instead`];
}

function stepsForCluster(report: RestoreReport): string[] {
  const { etcd, shardClusters = [] } = report;
  const settingsOf = ({ engine, clusterId }: RestoredCluster): string =>
    `engine ${engine} and cluster id "${clusterId}"`;
  const directoriesOf = ({ nodes }: RestoredCluster): string[] => nodes.map(({ directory }) => `  ${directory}`);

  const lines = [
    "",
    `${firstStep(report)} copy each directory to its machine and start the node there, with ${settingsOf(report)}:`,
    ...directoriesOf(report),
  ];
  for (const cluster of shardClusters) {
    const names = cluster.shardGroups?.map(({ name }) => name).join(" and ");
    lines.push(`the cluster of ${names}, with ${settingsOf(cluster)}:`, ...directoriesOf(cluster));
  }
  if (etcd !== undefined && report.nodes.length > 1) {
    lines.push("unlike with etcd, do not restore on each machine: every run makes a different cluster");
  }
  if (etcd === undefined && !report.isTrial) lines.push("", ...OLD_MACHINES);
  return lines;
}

/** Returns the words that precede the instruction to start the new nodes. */
function firstStep({ etcd, isTrial, shardClusters }: RestoreReport): string {
  if (isTrial) return "this is a trial, which no client of the real cluster follows;";
  if (etcd !== undefined) return "stop etcd, then";
  if (shardClusters !== undefined) return "stop all old nodes, of the map and of every group, then";
  return "stop all old nodes, then";
}

/**
 * Says where the revisions continue, and warns if a later restore could lower them.
 *
 * A restore computes its first revision from the time of day, so that it exceeds all earlier ones. It counts on one of
 * two scales (floor.ts): a small one, or microseconds once the store's revisions have reached `SMALL_LIMIT`.
 */
function describeRevisions({ etcd, revision, revisionWarning, isTrial }: RestoreReport): string[] {
  if (etcd?.history !== undefined) {
    const kept = `revisions continue from etcd's ${revision}; history: ${describeHistory(etcd)}`;
    return isTrial ? [kept] : [kept, revisionWarning];
  }
  const lines = [`revisions, versions and fencing tokens continue above ${revision}; store them in 64-bit columns`];
  const isAheadOfClock = revision > revisionOfClock(Date.now(), revision);
  const isOnLargeScale = revision >= SMALL_LIMIT;
  if (isAheadOfClock) {
    // The clock would give a later restore too low a number, so the user must name one above the cluster's last
    // revision.
    lines.push("that is ahead of the clock, so a later restore needs --above with a number above all that follow");
  } else if (isOnLargeScale && !isTrial && etcd === undefined) {
    // Restoring an older backup could take the store back to the small scale. That later restore does not warn, because
    // this one has.
    lines.push(revisionWarning);
  }
  if (etcd !== undefined) {
    lines.push(
      "watches end as compacted, and clients list again; if etcd's writers had stopped, --keep-revisions avoids that",
    );
  }
  return lines;
}

function describeGroups(cluster: RestoredCluster, isFromEtcd: boolean): string[] {
  const { stores, customGroups, shardGroups, emptiedGroups } = cluster;
  const lines = stores.map(({ group, keys, leases }) => {
    if (emptiedGroups?.includes(group)) {
      return `group ${group}: left empty, because the backup lacks the rest of its sharded store`;
    }
    // In etcd, no key has its own TTL.
    const content = `${counted(keys, "key")}, ${isFromEtcd ? counted(leases, "lease") : describeLeases(leases)}`;
    const member = shardGroups?.find((each) => each.group === group);
    return member
      ? `shard group ${member.name}: ${content}, ${describeShards(member.shards)}`
      : `group ${group}: ${content}`;
  });
  return [...lines, ...customGroups.map((group) => `group ${group}: a program's own state, unchanged`)];
}

/**
 * Formats a time as in ISO 8601, or as a number if it is no valid date, for which `toJSON` returns null. That can
 * happen because any client may write to a job's progress key.
 */
const timeOf = (ms: number): string => new Date(ms).toJSON() ?? String(ms);
