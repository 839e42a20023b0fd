// The table of nodes in `kvraft status`.

import { USERS_GROUP } from "../../../server/config/settings.js";
import { bytes, count, percent } from "../../../server/health/figures.js";
import { fullness, type GroupStatus, type NodeStatus, type Sample } from "../../../server/protocol/status.js";
import { table } from "../table.js";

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
  ["release", (_, { release }) => release],
  ["version", ({ clusterVersion }) => String(clusterVersion)],
  ["keys", ({ store }) => (store === null ? "-" : count(store.keys))],
  ["full", ({ store }) => (store === null ? "-" : percent(fullness(store)))],
  ["free disk", (_, { freeDiskBytes }) => (freeDiskBytes === null ? "-" : bytes(freeDiskBytes))],
  ["history", ({ store }) => (store === null ? "-" : bytes(store.historyBytes))],
];

function roleOf({ failure, membersInEffect, role }: GroupStatus, { id }: NodeStatus): string {
  if (failure !== null) return "failed";
  return membersInEffect.members.some((member) => member.id === id && !member.isVoter) ? "learner" : role;
}

const rangeOf = (first: number, last: number): string => (last < first ? "empty" : `${first}-${last}`);

const diskText = ({ health, logBytes, lastSyncMs }: NonNullable<GroupStatus["disk"]>): string =>
  `${health}, ${bytes(logBytes)}, sync ${lastSyncMs.toFixed(1)} ms`;

/** If the terminal is too narrow for the full table, it loses these columns in this order. */
const EXPENDABLE = [
  "queue",
  "snapshot",
  "engine",
  "disk",
  "log",
  "leader",
  "commit",
  "address",
  "term",
  "applied",
  "history",
];

/** Formats the status table and its notes. `columns` is the width of the terminal. */
export function describe(samples: readonly Sample[], columns = Infinity): string {
  const rows = [["node", "address", "engine", "group", ...COLUMNS.map(([heading]) => heading)]];
  const notes: string[] = [];
  for (const { id, address, status } of samples) {
    if (status === null) {
      rows.push([String(id), address, "-", "-", "unreachable"]);
      continue;
    }
    if (!status.persistent) notes.push(`node ${id} keeps its data in memory only`);
    if (status.etcd !== undefined) {
      const { group, url, connections, watches } = status.etcd;
      notes.push(
        `node ${id}: etcd's API for group ${group} at ${url} (connections ${connections}, watches ${watches})`,
      );
    }
    for (const [name, group] of Object.entries(status.groups)) {
      // The internal group that replicates the users is shown only if it has failed or has no leader.
      if (name === USERS_GROUP && group.failure === null && group.leader !== null) continue;
      rows.push([String(id), address, status.engine, name, ...COLUMNS.map(([, cell]) => cell(group, status))]);
    }
  }
  notes.push(...shardingNotes(samples));
  return [fitted(rows, columns), ...notes].join("\n");
}

function fitted(rows: readonly (readonly string[])[], columns: number, expendable = EXPENDABLE): string {
  const text = table(rows);
  const [heading, ...rest] = expendable;
  if (heading === undefined || text.split("\n").every(({ length }) => length <= columns)) return text;
  const dropped = rows[0]?.indexOf(heading);
  const narrower = rows.map((row) => row.filter((_, i) => i !== dropped));
  return fitted(narrower, columns, rest);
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
