// Builds the diagnosis that `kvraft status` and the dashboard show: a cluster's problems (findings.ts), and how many
// voters may still fail. If the cluster holds the shard map of a sharded store, the diagnosis also covers its shard
// groups, and the moves between them.

import { KvraftError, shell } from "../../runtime/index.js";
import { groupsOf, lostGroupAdvice, NotShardedError, targetOf } from "../../shards/internal.js";
import type { ShardGroup, ShardMapState } from "../../shards/internal.js";
import { DEFAULT_GROUP } from "../config/settings.js";
import { overviewOf } from "./member-overview.js";
import { fullness } from "../protocol/status.js";
import { OPEN_DEFAULT_NOTICE } from "../system-group/users.js";
import type { ShardGroupSummary } from "./figures.js";
import { findingsOf, historyBytesOf, wereAllVotersAsked, newestStoreStatuses, type Finding } from "./findings.js";
import type { Health } from "./health.js";
import { verdictOf } from "./verdict.js";

export interface Diagnosis {
  /** Errors first, then warnings, then notes. */
  readonly findings: readonly Finding[];
  /** How many more voters may fail. It is null if only some of the members were asked. */
  readonly verdict: string | null;
  /** Empty unless the cluster holds a shard map. */
  readonly shardGroups: readonly ShardGroupSummary[];
}

/** Reaches the rest of a sharded store. Both calls reject with a KvraftError if they get no answer in time. */
export interface StoreProbe {
  /** Reads the shard map that this group of the cluster holds. */
  mapOf(group: string): Promise<ShardMapState>;
  healthOf(group: ShardGroup): Promise<Health>;
}

type StorePart = Omit<Diagnosis, "verdict">;

const SEVERITIES: readonly Finding["severity"][] = ["error", "warning", "note"];

/** If `mapGroups` is given, only the shard maps in the groups with these names are examined. */
export async function diagnose(health: Health, probe: StoreProbe, mapGroups?: readonly string[]): Promise<Diagnosis> {
  const groups = health.samples.flatMap(({ status }) => Object.entries(status?.groups ?? {}));
  const withMap = new Set(groups.flatMap(([name, { sharding }]) => (sharding?.hasMap ? name : [])));
  const readable = [...withMap].filter(
    (name) => (mapGroups?.includes(name) ?? true) && !health.leaderless.includes(name),
  );
  // If the user has named only some nodes, there is no verdict on the cluster, and its sharded stores are left out.
  const stores = wereAllVotersAsked(health)
    ? await Promise.all(readable.map((name) => diagnoseStore(name, health, probe)))
    : [];
  const findings = [...findingsOf(health), ...stores.flatMap((store) => store.findings)];
  return {
    findings: SEVERITIES.flatMap((wanted) => findings.filter(({ severity }) => severity === wanted)),
    verdict: wereAllVotersAsked(health) ? verdictOf(overviewOf(health)) : null,
    shardGroups: stores.flatMap(({ shardGroups }) => shardGroups),
  };
}

export function isWell({ findings }: Pick<Diagnosis, "findings">): boolean {
  return findings.every(({ severity }) => severity !== "error");
}

async function diagnoseStore(mapGroup: string, home: Health, probe: StoreProbe): Promise<StorePart> {
  const state = await probe.mapOf(mapGroup).catch(errorAsResult);
  if (state instanceof NotShardedError) return { findings: [], shardGroups: [] };
  if (state instanceof KvraftError) {
    return { findings: [{ severity: "error", text: `the shard map: ${state.message}` }], shardGroups: [] };
  }
  const parts = await Promise.all(
    Array.from(groupsOf(state).values(), async (group) => {
      const health = await probe.healthOf(group).catch(errorAsResult);
      return { findings: groupFindings(group, health, home), summary: summaryOf(group, health, state) };
    }),
  );
  return {
    findings: [...parts.flatMap(({ findings }) => findings), ...moveFindings(state)],
    shardGroups: parts.map(({ summary }) => summary),
  };
}

/** As a `catch` handler, makes a KvraftError the promise's result. Any other error is thrown again. */
function errorAsResult(error: unknown): KvraftError {
  if (error instanceof KvraftError) return error;
  throw error;
}

/** `home` is the cluster with the map. If it is this shard group too, its findings have been listed already. */
function groupFindings(group: ShardGroup, health: Health | KvraftError, home: Health): Finding[] {
  const label = `shard group ${group.name}`;
  const groups = home.samples.flatMap(({ status }) => Object.values(status?.groups ?? {}));
  const isHome = groups.some(({ sharding }) => sharding?.name === group.name);
  if (health instanceof KvraftError) {
    const advice = isHome ? rejoinAdvice(group, home) : `start its nodes; ${lostGroupAdvice(group.name)}`;
    return [{ severity: "error", text: `${label}: ${health.message}`, advice }];
  }
  if (isHome) return [];
  // All clusters of a store have the same users, so one warning about them is enough.
  const findings = findingsOf(health).filter(({ text }) => text !== OPEN_DEFAULT_NOTICE);
  return findings.map(({ severity, text, advice }) => ({
    severity,
    text: `${label}: ${text}`,
    ...(advice && { advice }),
  }));
}

/**
 * Returns the advice if the map's own cluster does not answer as a shard group. The map may still have its old
 * addresses.
 */
function rejoinAdvice({ name, group }: ShardGroup, { samples }: Health): string {
  const servers = samples.map(({ address, status }) => status?.advertised ?? address).join(",");
  const flags = group === undefined ? [] : ["--group-name", group];
  return `if this cluster has moved, run "${shell`kvraft shards join ${name} ${servers} ${flags}`}"`;
}

function summaryOf(group: ShardGroup, health: Health | KvraftError, state: ShardMapState): ShardGroupSummary {
  const samples = health instanceof KvraftError ? [] : health.samples;
  const statuses = samples.flatMap(({ status }) => status ?? []);
  // A shard group is one key/value group of some cluster. `group.name` is its name in the shard map, and `group.group`
  // is its name within that cluster.
  const kvStatus = newestStoreStatuses(samples).get(group.group ?? DEFAULT_GROUP);
  const free = statuses.flatMap(({ freeDiskBytes }) => freeDiskBytes ?? []);
  return {
    name: group.name,
    shards: state.placements.filter(({ owner }) => owner?.name === group.name).length,
    keys: kvStatus?.keys ?? null,
    fullness: kvStatus === undefined ? null : fullness(kvStatus),
    historyBytes: historyBytesOf(samples, group.group ?? DEFAULT_GROUP),
    freeDiskBytes: free.length === 0 ? null : Math.min(...free),
    releases: [...new Set(statuses.map(({ release }) => release))],
    verdict: health instanceof KvraftError ? "no node answers" : verdictOf(overviewOf(health)),
  };
}

function moveFindings(state: ShardMapState): Finding[] {
  const advice = 'run "kvraft shards" for each move';
  if (state.config.groups.length === 0) {
    const text = "no shard group has joined, so reads and writes wait";
    return [{ severity: "warning", text, advice: 'run "kvraft shards join NAME HOST:PORT,..."' }];
  }

  // `target` is the group to which a shard should move. The placement's `to` is set only once that move has begun.
  const moves = state.placements.flatMap((placement) => {
    const { shard, owner, to, problem } = placement;
    const target = targetOf(state, placement);
    if (target === null) return [];
    const route = `${owner === null ? "" : `from ${owner.name} `}to ${target.name}`;
    return { shard, route, hasBegun: to !== null, problem };
  });
  const blocked = moves.filter(({ problem }) => problem !== null);
  const going = moves.filter(({ problem }) => problem === null);

  // A finding describes only the first move of a list. This returns a suffix for the rest, like "; 2 more are blocked".
  const andMore = ({ length }: readonly unknown[], what: string): string =>
    length > 1 ? `; ${length - 1} more ${length === 2 ? "is" : "are"} ${what}` : "";
  const findings: Finding[] = [];
  if (blocked[0] !== undefined) {
    const { shard, route, problem } = blocked[0];
    const text = `the move of shard ${shard} ${route} is blocked: ${problem}${andMore(blocked, "blocked")}`;
    findings.push({ severity: "warning", text, advice });
  }
  const next = going.find(({ hasBegun }) => hasBegun) ?? going[0];
  if (next !== undefined) {
    const verb = next.hasBegun ? "is moving" : "will move";
    const text = `shard ${next.shard} ${verb} ${next.route}${andMore(going, "to move")}`;
    findings.push({ severity: "note", text });
  }
  return findings;
}
