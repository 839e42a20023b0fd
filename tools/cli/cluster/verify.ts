// `kvraft verify`, which has the nodes compare digests of their states and check their files, and prints a row for each
// replica. In a sharded store it checks every cluster.

import type { Command } from "commander";

import { KvraftError, visibleLine } from "../../../runtime/index.js";
import type { ReplicaVerification, Verification } from "../../../server/admin/verification.js";
import type { KvClient } from "../../../server/connect.js";
import { addActions, type ClientContext, type CommandResult } from "../options.js";
import type { Outside } from "../outside.js";
import { ProgressBar } from "../progress.js";
import { bytes, table } from "../table.js";

/**
 * The verification of one cluster. `name` is that of a shard group, or null for the cluster that the user has named.
 */
interface ClusterReport extends Verification {
  readonly name: string | null;
  readonly error: string | null;
}

const ADVICE: Partial<Record<ReplicaVerification["outcome"], string>> = {
  differs: "its state differs from the majority's, so it copies theirs by itself; check this machine's memory",
  conflict:
    "the replicas differ and no majority agrees, so nothing was changed; start all voters, and run this command again. " +
    "If the conflict remains, choose a replica as docs/operate/recovery.md shows",
  unconfirmed: "too few voters have taken part to confirm its state; start the others, and run this command again",
  incomparable: "only its files were checked, because its state machine has no canonicalSnapshot",
};

export function verifyCommand(program: Command, outside: Outside): void {
  const verify = async (context: ClientContext): Promise<CommandResult> => {
    const bar = new ProgressBar({ write: outside.err, isTerminal: outside.isTerminal });
    const check = (client: KvClient): Promise<Verification> =>
      client
        .verify({ onProgress: (progress) => bar.update(null, `${bytes(progress.bytes)} checked`) })
        .finally(() => bar.clear());
    const own = { name: null, error: null, ...(await check(context.client)) };
    const clusters = [own, ...(await checkShardGroups(context, check))];
    const isIntact = clusters.every((cluster) => cluster.isIntact);
    const summary = isIntact ? [summaryOf(clusters)] : [];
    const text = [...clusters.flatMap(describe), ...summary].join("\n");
    return { json: { isIntact, clusters }, text, isNo: !isIntact };
  };
  addActions(program, outside, outside.out)("verify", verify);
}

/** Sums up a verification that has found nothing wrong. */
function summaryOf(clusters: readonly ClusterReport[]): string {
  const replicas = clusters.flatMap((cluster) => cluster.replicas);
  const skipped = new Set(replicas.flatMap(({ group, outcome }) => (outcome === "incomparable" ? group : [])));
  if (skipped.size === 0) return "all replicas agree, and no file is damaged";
  const others = replicas.some(({ group }) => !skipped.has(group)) ? "; those of the other groups agree" : "";
  return `no file is damaged, but the replicas of group ${[...skipped].join(", ")} were not compared${others}`;
}

/** If the cluster holds a shard map, checks each other cluster of the store once. */
async function checkShardGroups(
  { client, group, limits }: ClientContext,
  check: (client: KvClient) => Promise<Verification>,
): Promise<ClusterReport[]> {
  // Returns the name and status of every group on every node of a cluster.
  const partsOf = async (cluster: KvClient) =>
    (await cluster.statusOfAll(limits.timeoutMs)).flatMap(({ status }) => Object.entries(status?.groups ?? {}));
  const parts = await partsOf(client);
  if (!parts.some(([name, { sharding }]) => name === group && sharding?.hasMap && sharding.store !== "")) return [];
  const checked = new Set(parts.map(([, { sharding }]) => sharding?.name));
  const reports: ClusterReport[] = [];
  for (const listed of (await client.shards.groups(limits)).groups) {
    const { name } = listed;
    if (checked.has(name)) continue;
    const other = client.shards.connectTo(listed);
    try {
      reports.push({ name, error: null, ...(await check(other)) });
      for (const [, { sharding }] of await partsOf(other)) checked.add(sharding?.name);
    } catch (error) {
      if (!(error instanceof KvraftError)) throw error;
      reports.push({ name, error: error.message, isIntact: false, replicas: [] });
    } finally {
      await other.close();
    }
  }
  return reports;
}

function describe({ name, error, replicas }: ClusterReport): string[] {
  if (error !== null) return [`shard group ${name}: ${visibleLine(error)}`];
  const rows = replicas.map(({ group, node, index, digest, outcome, damagedFiles }) => {
    const files = outcome === "unchecked" ? "-" : damagedFiles === 0 ? "intact" : `${damagedFiles} damaged`;
    return [group, String(node), String(index ?? "-"), digest ?? "-", outcome, files];
  });
  const notes = replicas.flatMap(({ group, node, outcome, reason, isCopy, damagedFiles }) => {
    const damage = damagedFiles === 0 ? [] : ["it replaces the damaged files by itself; check its disk"];
    const copy = isCopy ? ["its state is a copy of another node's, so the two count once"] : [];
    const lines = [reason ?? ADVICE[outcome] ?? [], copy, damage].flat();
    return lines.map((line) => `node ${node}, group ${group}: ${visibleLine(line)}`);
  });
  const title = name === null ? [] : [`shard group ${name}:`];
  return [...title, table([["group", "node", "entry", "digest", "state", "files"], ...rows]), ...notes];
}
