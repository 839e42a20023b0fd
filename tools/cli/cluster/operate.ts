import type { Command } from "commander";

import { InvalidArgumentError, readText, realRuntime, setting, integer, boolean } from "../../../runtime/index.js";
import { CLUSTER_VERSION, RELEASE, UNREPORTED_RELEASE } from "../../../server/config/release.js";
import { USERS_GROUP } from "../../../server/config/settings.js";
import { healthOf } from "../../../server/monitoring/health.js";
import type { Sample } from "../../../server/monitoring/rates.js";
import { checkReadiness } from "../../../server/monitoring/readiness.js";
import { fullness, NEARLY_FULL, type GroupStatus, type NodeStatus } from "../../../server/protocol/status.js";
import { readFlags, warn, type Texts } from "../command.js";
import { addActions, forThisCluster, type CommandResult, type ClientContext } from "../options.js";
import type { Outside } from "../outside.js";
import { bytes, table } from "../table.js";
import { watch } from "./live-status.js";
import { reportOn, reportOnShardGroups } from "./status-report.js";

/** Parses the optional node id argument. */
const idOf = (text: string | undefined): number | undefined =>
  text === undefined ? undefined : readText(integer(), text, "[node]");

const statusFlags = {
  watch: setting(boolean, false, "", "refresh every second, with throughput and latencies, until Ctrl-C"),
  canStop: setting(
    integer(),
    undefined,
    "<id>",
    "check whether every group keeps a caught-up majority without this node",
  ),
};

/** Adds the operator commands: status, transfer and snapshot. */
export function operateCommands(program: Command, outside: Outside): void {
  const add = addActions(program, outside, outside.out);
  const status = async (context: ClientContext, _args: unknown, texts: Texts): Promise<CommandResult> => {
    const { client, group, limits } = context;
    const json = texts["json"] !== undefined;
    const { watch: isWatching, canStop: node } = readFlags(statusFlags, texts);
    if (node !== undefined) {
      if (isWatching) throw new InvalidArgumentError("--can-stop and --watch are mutually exclusive; give only one");
      const { canStop, reasons } = await client.canStop(node, limits);
      const verdict = canStop ? "can be stopped: every group keeps a caught-up majority" : "must not be stopped now:";
      return {
        json: { node, canStop, reasons },
        text: [`node ${node} ${verdict}`, ...reasons].join("\n"),
        isNo: !canStop,
      };
    }
    if (isWatching) {
      const last = await watch({ client, group, ...limits, json, tableOf: describe }, outside);
      return { json: last, text: describe(last), isNo: !reportOn(healthOf(last)).isWell };
    }
    const { clock } = outside.runtime ?? realRuntime();
    const health = await checkReadiness(() => client.status(limits), clock);
    const own = reportOn(health);
    const others = await reportOnShardGroups(context, health, clock);
    // The JSON has only this cluster's nodes, so it would not explain the exit code.
    if (json && !others.isWell) for (const line of others.lines) warn(outside, line);
    const lines = new Set([...describe(health.samples).split("\n"), ...own.lines, ...others.lines]);
    const text = forThisCluster([...lines].join("\n"), texts);
    return { json: health.samples, text, isNo: !own.isWell || !others.isWell };
  };
  add("status", "show the state of each node", status, statusFlags);
  add(
    "transfer [node]",
    "transfer leadership to this node (default: the most up-to-date one)",
    async ({ client, limits }, [node]) => {
      const leader = await client.transferLeadership(idOf(node), limits);
      return { json: { leader }, text: `node ${leader} leads` };
    },
  );
  add(
    "snapshot [node]",
    "take a snapshot on this node (default: on all nodes)",
    async ({ client, group, slowLimits }, [text]) => {
      const node = idOf(text);
      const taken: { node: number; index: number }[] = [];
      for (const id of node === undefined ? client.nodes : [node]) {
        const { groups } = await client.snapshot(id, slowLimits);
        taken.push({ node: id, index: groups[group]?.snapshotIndex ?? 0 });
      }
      const lines = taken.map((each) => `node ${each.node} has a snapshot up to entry ${each.index}`);
      return { json: taken, text: lines.join("\n") };
    },
  );
}

/** The columns of the status table that follow node, address, engine and group. */
const COLUMNS: readonly (readonly [heading: string, cell: (group: GroupStatus, node: NodeStatus) => string])[] = [
  ["role", roleOf],
  ["term", ({ term }) => String(term)],
  ["leader", ({ leader }) => String(leader ?? "-")],
  ["commit", ({ commitIndex }) => String(commitIndex)],
  ["applied", ({ appliedIndex }) => String(appliedIndex)],
  ["log", ({ firstIndex: first, lastIndex: last, logBytes }) => `${rangeOf(first, last)}, ${bytes(logBytes)}`],
  ["snapshot", ({ snapshotIndex: to, snapshotBytes }) => (to === 0 ? "none" : `${to}, ${bytes(snapshotBytes)}`)],
  ["disk", ({ disk }) => (disk === null ? "memory" : diskText(disk))],
  ["queue", ({ disk }, { queuedBytes }) => `${bytes(queuedBytes)}, ${disk?.waitingWrites ?? 0} writes`],
  ["release", (_, { release = UNREPORTED_RELEASE }) => release],
  ["version", ({ clusterVersion = 1 }) => String(clusterVersion)],
];

function roleOf({ failure, members, role }: GroupStatus, { id }: NodeStatus): string {
  if (failure !== null) return "failed";
  return members?.members.some((member) => member.id === id && !member.isVoter) ? "learner" : role;
}

const rangeOf = (first: number, last: number): string => (last < first ? "empty" : `${first}-${last}`);

const diskText = ({ health, logBytes, lastSyncMs }: NonNullable<GroupStatus["disk"]>): string =>
  `${health}, ${bytes(logBytes)}, sync ${lastSyncMs.toFixed(1)} ms`;

/** The columns that remain if the terminal is too narrow for the full table. */
const NARROW: ReadonlySet<string> = new Set(["node", "group", "role", "term", "commit", "applied", "log"]);

/** Formats the status table and its notes. `columns` is the width of the terminal. */
export function describe(samples: readonly Sample[], columns = Infinity): string {
  const rows = [["node", "address", "engine", "group", ...COLUMNS.map(([heading]) => heading)]];
  const notes: string[] = [];
  for (const { id, address, status, error } of samples) {
    if (status === null) {
      rows.push([String(id), address, "-", "-", "unreachable"]);
      notes.push(`node ${id}: ${error}`);
      continue;
    }
    if (!status.persistent) notes.push(`node ${id} keeps its data in memory only`);
    if (status.etcd !== undefined) {
      const { group, url, connections, watches } = status.etcd;
      notes.push(
        `node ${id}: etcd's API for group ${group} at ${url} (connections ${connections}, watches ${watches})`,
      );
    }
    const { clusterVersion = 1, maxClusterVersion = 1, release = UNREPORTED_RELEASE } = status;
    if (maxClusterVersion < CLUSTER_VERSION && clusterVersion < CLUSTER_VERSION) {
      const why = release === RELEASE ? "its setting maxClusterVersion" : `its release ${release}`;
      notes.push(`node ${id} holds the cluster version at ${maxClusterVersion}, because of ${why}`);
    }
    if (maxClusterVersion < clusterVersion) {
      notes.push(
        `node ${id}: maxClusterVersion ${maxClusterVersion} has no effect, the cluster version is already ${clusterVersion}`,
      );
    }
    for (const [name, group] of Object.entries(status.groups)) {
      if (name === USERS_GROUP && group.failure === null && group.leader !== null) continue;
      rows.push([String(id), address, status.engine, name, ...COLUMNS.map(([, cell]) => cell(group, status))]);
      const full = group.store === null ? 0 : fullness(group.store);
      if (full >= NEARLY_FULL) notes.push(`node ${id}, group ${name}: the store is ${Math.floor(full * 100)} % full`);
      if (group.failure !== null) notes.push(`node ${id}: group ${name} has stopped: ${group.failure}`);
    }
  }
  notes.push(...shardingNotes(samples));
  const wide = table(rows);
  if (wide.split("\n").every(({ length }) => length <= columns)) return [wide, ...notes].join("\n");
  const [headings = []] = rows;
  const narrow = rows.map((row) => row.filter((_, i) => NARROW.has(headings[i] as string)));
  return [table(narrow), ...notes].join("\n");
}

/** The table shows one cluster, which a reader could take for the whole of a sharded store. */
function shardingNotes(samples: readonly Sample[]): Set<string> {
  const parts = samples.flatMap(({ status }) => Object.values(status?.groups ?? {}).flatMap((g) => g.sharding ?? []));
  return new Set(
    parts.map(({ hasMap, name }) =>
      hasMap
        ? 'this cluster holds a shard map; "kvraft shards" shows the whole store'
        : `this cluster is group ${name} of a sharded store; see "kvraft shards" at its map`,
    ),
  );
}
