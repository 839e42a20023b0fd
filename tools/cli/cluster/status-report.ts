// The verdict of `kvraft status`: the lines below its table, and its exit code.

import { KvraftError, shell, type Clock } from "../../../runtime/index.js";
import type { KvClient } from "../../../server/connect.js";
import { loneFounderWarnings } from "../../../server/membership/lone-founders.js";
import { overviewOf } from "../../../server/membership/member-overview.js";
import type { Health } from "../../../server/monitoring/health.js";
import { checkReadiness } from "../../../server/monitoring/readiness.js";
import { problemLines, verdictOf } from "../../../server/monitoring/verdict.js";
import { OPEN_DEFAULT_NOTICE } from "../../../server/users/users.js";
import { NotShardedError, type ShardGroup } from "../../../shards/internal.js";
import type { ClientContext } from "../options.js";

export interface StatusReport {
  readonly lines: readonly string[];
  readonly isWell: boolean;
}

/** Whether all members were asked. A user may name only some, to see just those. */
function isWhole({ electorates, samples }: Health): boolean {
  return electorates.every(({ voters }) => voters.every((id) => samples.some((sample) => sample.id === id)));
}

/** Says how far a change of the nodes' secret has come. */
function rotationLines({ samples }: Health): string[] {
  const rotating = samples.filter(({ status }) => status?.previousSecret !== undefined);
  if (rotating.length === 0) return [];
  const start = `node ${rotating.map(({ id }) => id).join(", ")}: the previous secret is still accepted`;
  if (rotating.every(({ status }) => status?.previousSecret === "removable"))
    return [`${start}; remove it once every node and client has the new one`];
  return [
    `${start}; keep it until the cluster has stored the users' keys, which takes a majority and cluster version 3`,
  ];
}

/** Reports on one cluster. If it is not the one that the user has named, each line begins with its `name`. */
export function reportOn(health: Health, name?: string): StatusReport {
  const problems = problemLines(health.nodes);
  // All clusters of a store have the same users, so one line is enough.
  const isDefaultOpen = name === undefined && health.samples.some(({ status }) => status?.isDefaultOpen);
  const advice = [...rotationLines(health), ...(isDefaultOpen ? [OPEN_DEFAULT_NOTICE] : [])];
  const lines = [...problems, ...loneFounderWarnings(health.samples), ...advice].map((line) =>
    name === undefined ? line : `${name}: ${line}`,
  );
  if (!isWhole(health)) return { lines, isWell: problems.length === 0 };
  const isWell = problems.length === 0 && health.leaderless.length === 0;
  return { lines: [...lines, `${name ?? "health"}: ${verdictOf(overviewOf(health))}`], isWell };
}

/** If the cluster holds a shard map, reports on the store's groups at the map's addresses, because its clients need them too. */
export async function reportOnShardGroups(
  { client, group, limits }: ClientContext,
  health: Health,
  clock: Clock,
): Promise<StatusReport> {
  const parts = health.samples.flatMap(({ status }) => Object.entries(status?.groups ?? {}));
  const hasMap = parts.some(([name, { sharding }]) => name === group && sharding?.hasMap);
  if (!hasMap || !isWhole(health) || health.leaderless.includes(group)) return { lines: [], isWell: true };
  const own = new Set(parts.map(([, { sharding }]) => sharding?.name));
  const reportOnOther = async (other: KvClient, name: string): Promise<StatusReport> => {
    try {
      return reportOn(await checkReadiness(() => other.statusOfAll(limits.timeoutMs), clock), name);
    } catch (error) {
      return failure(error, name);
    } finally {
      await other.close();
    }
  };
  // This cluster has its own report, but the map may still have the addresses from before a move.
  const reportOnOwn = async (listed: ShardGroup): Promise<StatusReport> => {
    const other = client.shards.connectTo(listed);
    try {
      await other.statusOfAll(limits.timeoutMs);
      return { lines: [], isWell: true };
    } catch (error) {
      const servers = health.samples.map(({ address, status }) => status?.advertised ?? address).join(",");
      const flags = listed.group === undefined ? [] : ["--group-name", listed.group];
      const join = shell`kvraft shards join ${listed.name} ${servers} ${flags}`;
      return failure(error, `shard group ${listed.name}`, `. If this cluster has moved, run "${join}"`);
    } finally {
      await other.close();
    }
  };
  try {
    const { groups } = await client.shards.groups(limits);
    const reports = await Promise.all(
      groups.map((each) =>
        own.has(each.name)
          ? reportOnOwn(each)
          : reportOnOther(client.shards.connectTo(each), `shard group ${each.name}`),
      ),
    );
    return { lines: reports.flatMap(({ lines }) => lines), isWell: reports.every(({ isWell }) => isWell) };
  } catch (error) {
    return error instanceof NotShardedError ? { lines: [], isWell: true } : failure(error, "the shard map");
  }
}

function failure(error: unknown, name: string, advice = ""): StatusReport {
  if (!(error instanceof KvraftError)) throw error;
  return { lines: [`${name}: ${error.message}${advice}`], isWell: false };
}
