// Turns the statuses of a cluster's nodes into findings, each of which says what is wrong and what to do about it.
// `kvraft status` and the dashboard only present these findings.
//
// `findingsOf` runs all checks. Each check is a function that returns a list of findings, which is usually empty. The
// input is a `Health` (health.ts). It has a sample of each node: the node's status, or null if the node did not answer.

import { DEFAULT_HISTORY_BYTES } from "../../kvraft/internal.js";
import { getOrMake } from "../../runtime/index.js";
import { CLUSTER_VERSION } from "../../service/internal.js";
import { NO_INODES } from "../../storage/index.js";
import { RELEASE } from "../config/release.js";
import { loneFounderWarnings } from "./lone-founders.js";
import { overviewOf } from "./member-overview.js";
import { describeMove, movesOf, type Move } from "./moved-nodes.js";
import { describeSplit, SPLIT_ADVICE } from "../protocol/split.js";
import { DIFFERS_AGAIN } from "../protocol/comparison.js";
import { describeFounding, FOUNDING_ADVICE, JOIN_ADVICE } from "../protocol/founding.js";
import { allGroups, DISK_IS_FULL, LAST_COPY, prefersOthers, type NodeStatus, type Sample } from "../protocol/status.js";
import { FULL, fullness, NEARLY_FULL, type StoreStatus } from "../protocol/store-status.js";
import { MOVE_COPIES } from "./shared-blocks.js";
import { OPEN_DEFAULT_NOTICE } from "../system-group/users.js";
import { bytes, count, percent } from "./figures.js";
import type { Health } from "./health.js";
import { MORE_OF, oldLimitWarnings, smallNodeWarnings } from "./memory-findings.js";
import { describeSlowness, slowMsOf } from "./slowness-text.js";
import { needsUpgrade, nodesStoppedIn, stoppedMachinesOf } from "./stopped-machines.js";
import { problemLines } from "./verdict.js";

export interface Finding {
  /** An error makes `kvraft status` exit with 1. A warning may become an error, and a note needs no action. */
  readonly severity: "error" | "warning" | "note";
  readonly text: string;
  /** The remedy. It is missing if `text` includes it, or if another finding names the cause. */
  readonly advice?: string;
  /** The node that the finding concerns, if it is a single one. */
  readonly node?: number;
}

/** Returns the findings, causes before their effects. */
export function findingsOf(health: Health): Finding[] {
  const { samples } = health;
  const split = splitFindings(samples);
  if (isMemoryLastCopy(health)) return [...rescueFindings(health), ...split];

  // All other problems follow from this one, and their remedies are for a cluster that exists.
  const { awaitedFounders, areAllJoining } = overviewOf(health);
  if (areAllJoining) {
    return [{ severity: "error", text: "every node waits to join a cluster, so none begins one", advice: JOIN_ADVICE }];
  }
  if (awaitedFounders !== undefined) {
    const silent = nodeErrors(health, true, []).filter(({ node }) => awaitedFounders.includes(node as number));
    const text = describeFounding(awaitedFounders);
    return [{ severity: "error", text, advice: FOUNDING_ADVICE }, ...dnsWarnings(samples), ...silent];
  }

  // During a split, the usual remedies would bring back more old nodes, or replace the only copy of some writes.
  const unlessSplit = (findings: Finding[]): Finding[] => (split.length > 0 ? findings.map(withoutAdvice) : findings);
  const moves = split.length > 0 ? [] : movesOf(samples);
  const outage = outageFindings(health, moves);
  const isDefaultOpen = samples.some(({ status }) => status?.isDefaultOpen);
  const newestVersion = Math.max(CLUSTER_VERSION, ...samples.map(({ status }) => status?.maxClusterVersion ?? 0));
  const settingWarnings = [...loneFounderWarnings(samples), ...(isDefaultOpen ? [OPEN_DEFAULT_NOTICE] : [])];
  return [
    ...split,
    ...moves.map((move): Finding => ({ severity: "error", ...describeMove(move), node: move.id })),
    ...unlessSplit(outage),

    // The key/value store of each group.
    ...[...newestStoreStatuses(samples)].flatMap(([name, store]) => [
      ...capacityFindings(name, store),
      ...oldLimitWarnings(name, store),
      ...historyFindings(samples, name),
    ]),

    // Causes that can make nodes fail, and then the nodes that have failed.
    ...replicaConflictWarnings(samples),
    ...dnsWarnings(samples),
    ...slownessWarnings(samples),
    ...unlessSplit(nodeErrors(health, outage.length > 0, moves)),

    // The resources and settings of each node that has answered.
    ...samples.flatMap(({ status }) =>
      status === null
        ? []
        : [
            ...repeatedDivergenceWarnings(status),
            ...smallNodeWarnings(status),
            ...inodeWarnings(status),
            ...diskSpaceWarnings(status),
            ...certificateWarnings(status),
            ...connectionWarnings(status),
            ...keptFileFindings(status),
            ...preferenceNotes(status),
            ...versionNotes(status, newestVersion),
          ],
    ),

    // The settings of the whole cluster.
    ...settingWarnings.map((text): Finding => ({ severity: "warning", text })),
    ...secretRotationNotes(samples),
  ];
}

/**
 * Whether memory may hold the last copy of the data: the files of a running node are gone, and no majority is known to
 * serve without that node.
 */
export function isMemoryLastCopy(health: Health): boolean {
  if (health.samples.every(({ status }) => status?.filesGone === undefined)) return false;

  const intact = health.samples.flatMap(({ id, status }) => (status && status.filesGone === undefined ? id : []));
  // An electorate is a set of voters of which a group needs a majority.
  const hasIntactMajority = ({ voters }: Health["electorates"][number]): boolean =>
    2 * voters.filter((id) => intact.includes(id)).length > voters.length;
  if (!health.electorates.every(hasIntactMajority)) return true;

  // A majority has its files, but must also work and be connected. That can be judged only if all voters were asked.
  return wereAllVotersAsked(health) && !overviewOf(health).hasMajority;
}

/**
 * Returns the findings if files were deleted under running nodes, so that memory may hold the last copy of the data.
 * They omit all other advice, which mostly needs a restart.
 */
function rescueFindings(health: Health): Finding[] {
  const advice = `move the same files back, or run "kvraft backup FILE" with the nodes' secret or certificate; see "Files that are gone" in docs/operate/recovery.md`;
  const effects = [...outageFindings(health, []), ...nodeErrors(health, true, [])];
  return [{ severity: "error", text: LAST_COPY, advice }, ...effects.map(withoutAdvice)];
}

function withoutAdvice({ severity, text, node }: Finding): Finding {
  return { severity, text, ...(node !== undefined && { node }) };
}

function splitFindings(samples: readonly Sample[]): Finding[] {
  const sightings = samples.flatMap(({ status }) => status?.split ?? []);
  return sightings.length === 0 ? [] : [{ severity: "error", text: describeSplit(sightings), advice: SPLIT_ADVICE }];
}

/** Whether all voters were asked for their status. A user may name only some nodes, to see just those. */
export function wereAllVotersAsked({ electorates, samples }: Health): boolean {
  return electorates.every(({ voters }) => voters.every((id) => samples.some((sample) => sample.id === id)));
}

/** Returns each key/value group's store, as the replica that has applied most reports it. */
export function newestStoreStatuses(samples: readonly Sample[]): Map<string, StoreStatus> {
  const groups = samples.flatMap(({ status }) => Object.entries(status?.groups ?? {}));
  // A Map keeps the last entry for each name, so the replica with the highest index must come last.
  groups.sort(([, a], [, b]) => a.appliedIndex - b.appliedIndex);
  return new Map(groups.flatMap(([name, { store }]) => (store === null ? [] : [[name, store] as const])));
}

const NO_LEADER: Finding = {
  severity: "error",
  text: "there is no leader, so reads and writes wait",
  advice: "an election takes a few seconds; if this lasts, read the logs of the nodes",
};

function stoppedGroupFinding(group: string, samples: readonly Sample[]): Finding {
  const stopped = nodesStoppedIn(group, samples);
  const ids = stopped.join(", ");
  const isOutdated = samples.every(({ id, status }) => !stopped.includes(id) || needsUpgrade(status, group));
  return {
    severity: "error",
    text: `group ${group} serves no calls, because its state machine has stopped on node ${ids}; this affects no other group`,
    advice: isOutdated
      ? "restart each of these nodes with the newer code"
      : "fix the state machine, and restart each node with the new code; a restart alone applies the same commands again",
  };
}

/** Returns the reasons why the cluster, or one of its groups, serves no calls. */
function outageFindings(health: Health, moves: readonly Move[]): Finding[] {
  if (health.samples.every(({ status }) => status === null)) {
    return [{ severity: "error", text: "no node answers", advice: "start the nodes, or check their addresses" }];
  }
  if (!wereAllVotersAsked(health)) return [];

  const { hasMajority, hasLeader, members, stoppedGroups } = overviewOf(health);
  if (stoppedGroups !== undefined) {
    const findings = stoppedGroups.map((group) => stoppedGroupFinding(group, health.samples));
    return health.leaderless.every((group) => stoppedGroups.includes(group)) ? findings : [...findings, NO_LEADER];
  }
  if (hasMajority) return hasLeader ? [] : [NO_LEADER];

  const text = "there is no majority, so the cluster serves no reads or writes";
  // A moved node has its data, and its own finding says how to bring it back.
  if (moves.length > 0) return [{ severity: "error", text }];

  const missing = members.filter(({ role, problem }) => role === "voter" && problem !== null).map(({ id }) => id);
  const advice =
    missing.length === 0
      ? "restore the network between the nodes"
      : `bring back node ${missing.join(", ")}; if their data is gone for good, do not start empty nodes, but follow "A lost majority" in docs/operate/recovery.md`;
  return [{ severity: "error", text, advice }];
}

/** Reports host names that resolve badly. Nodes that have the same problem with a peer's name share one finding. */
function dnsWarnings(samples: readonly Sample[]): Finding[] {
  const findings: Finding[] = [];
  const nodesByProblem = new Map<string, Set<number>>();
  for (const { id, status } of samples) {
    if (status?.loopbackWarning !== undefined) {
      findings.push({ severity: "warning", text: `node ${id}: ${status.loopbackWarning}`, node: id });
    }
    for (const { dnsProblem } of status?.peers ?? []) {
      if (dnsProblem !== undefined) getOrMake(nodesByProblem, dnsProblem, () => new Set<number>()).add(id);
    }
  }

  const advice = "if that machine is running, check its DNS record and the name servers in /etc/resolv.conf";
  for (const [problem, ids] of nodesByProblem) {
    findings.push({ severity: "warning", text: `node ${[...ids].join(", ")}: ${problem}`, advice });
  }
  return findings;
}

/** Reports slow disks and links. If both ends report a slow link, it gets one finding. */
function slownessWarnings(samples: readonly Sample[]): Finding[] {
  return samples.flatMap(({ id, status }) =>
    (status?.slow ?? []).flatMap((slowness): Finding[] => {
      const peer = samples.find((sample) => sample.id === slowness.peer);
      // Of two nodes that both find their link slow, the node with the lower id reports it.
      const isReportedByPeer = peer !== undefined && peer.id < id && slowMsOf(peer.status, id) > 0;
      if (isReportedByPeer) return [];

      const { text, advice } = describeSlowness(slowness);
      return [{ severity: "warning", text: `node ${id}: ${text}`, advice, node: id }];
    }),
  );
}

/** Explains why the setting `preferredLeaders` does not move the leadership away from this node. */
function preferenceNotes({ id, groups, peers, preferredLeaders = [] }: NodeStatus): Finding[] {
  if (!prefersOthers(id, preferredLeaders)) return [];
  if (!peers.some((peer) => preferredLeaders.includes(peer.id))) {
    const text = `node ${id}: preferredLeaders (${preferredLeaders.join(", ")}) names no member, so it has no effect`;
    return [{ severity: "note", text, node: id }];
  }
  return Object.entries(groups).flatMap(([name, { role, preferencePausedMs }]): Finding[] => {
    if (role !== "leader" || preferencePausedMs === undefined) return [];
    const seconds = Math.ceil(preferencePausedMs / 1000);
    return [{ severity: "note", text: `group ${name}: after a transfer, preferredLeaders is paused for ${seconds} s` }];
  });
}

function replicaConflictWarnings(samples: readonly Sample[]): Finding[] {
  const groups = samples.flatMap(({ status }) => Object.entries(status?.groups ?? {}));
  const names = groups.flatMap(([name, { comparison }]) => (comparison?.verdict === "conflict" ? name : []));
  return Array.from(new Set(names), (name) => ({
    severity: "warning",
    text: `group ${name}: the replicas differ, and no majority says which are right`,
    advice: 'start all voters, and run "kvraft verify"',
  }));
}

/** Reports each replica whose state differs from the majority's again, although the replica was rebuilt. */
function repeatedDivergenceWarnings({ id, groups }: NodeStatus): Finding[] {
  const { text, advice } = DIFFERS_AGAIN;
  return Object.entries(groups).flatMap(([name, { comparison }]): Finding[] =>
    comparison?.differsAgain
      ? [{ severity: "warning", text: `node ${id}, group ${name}: ${text}`, advice, node: id }]
      : [],
  );
}

/** Reports a store that is full or nearly full. A store limits its keys and its bytes, and null means no limit. */
function capacityFindings(name: string, store: StoreStatus): Finding[] {
  const fraction = fullness(store);
  if (fraction < NEARLY_FULL) return [];

  const { keys, maxKeys, maxBytes, limitedBy } = store;
  // Name the limit that is nearer.
  const isByKeys = keys / (maxKeys ?? Infinity) >= store.bytes / (maxBytes ?? Infinity);
  const freeBytes = (maxBytes ?? Infinity) - store.bytes;
  // The store is full if it has its maximum of keys, if it has almost its maximum of bytes (`FULL` is 99 %), or if a
  // key of average size no longer fits.
  const isFull =
    keys >= (maxKeys ?? Infinity) || store.bytes >= FULL * (maxBytes ?? Infinity) || freeBytes < store.bytes / keys;

  const used = isByKeys
    ? `${count(keys)} of ${count(maxKeys ?? 0)} keys`
    : `${bytes(store.bytes)} of ${bytes(maxBytes ?? 0)}`;
  const usageCommand = name === "kv" ? '"kvraft usage"' : `"kvraft usage --group ${name}"`;
  const limit = isByKeys ? "maxKeys" : "maxStateBytes or the memory";
  // `limitedBy` names the node whose heap or memory sets the limit, and `MORE_OF` says how to enlarge either.
  const remedy =
    isByKeys || limitedBy === undefined
      ? `raise ${limit} on every node`
      : `give node ${limitedBy.node}, and every node as small, ${MORE_OF[limitedBy.kind]}`;
  const advice = `run ${usageCommand} to find keys to delete, or ${remedy}`;
  return isFull
    ? [{ severity: "error", text: `group ${name}: the store is full (${used}), so it refuses new data`, advice }]
    : [{ severity: "warning", text: `group ${name}: the store is ${percent(fraction)} full (${used})`, advice }];
}

/** Returns the size of the largest history among a group's replicas, or null if none has answered. */
export function historyBytesOf(samples: readonly Sample[], group: string): number | null {
  const sizes = samples.flatMap(({ status }) => status?.groups[group]?.store?.historyBytes ?? []);
  return sizes.length === 0 ? null : Math.max(...sizes);
}

/**
 * Returns a finding if the group's history of revisions has outgrown its usual size, and no setting limits it. That can
 * happen on nodes that serve etcd's API for the group, because they keep the history until a client compacts it.
 */
export function historyFindings(samples: readonly Sample[], group: string): Finding[] {
  const etcdStatuses = samples.flatMap(({ status }) => (status?.etcd?.group === group ? status.etcd : []));
  // One node with this setting compacts for the whole cluster.
  if (etcdStatuses.some(({ historyLimit }) => historyLimit === "historyRetention")) return [];

  const unlimitedNodes = samples.filter(({ status }) => {
    const etcd = status?.etcd;
    return etcd?.group === group && etcd.historyLimit !== "maxHistoryBytes";
  });
  const size = historyBytesOf(unlimitedNodes, group) ?? 0;
  if (size <= DEFAULT_HISTORY_BYTES) return [];

  const taken = `group ${group}: the history takes ${bytes(size)} of memory`;
  const advice = "unless a client compacts regularly, set historyRetention, for example to 1h";
  const compacted = Math.max(...etcdStatuses.map(({ compactRevision }) => compactRevision));
  return compacted === 0
    ? [{ severity: "warning", text: `${taken}, and has never been compacted`, advice }]
    : [{ severity: "note", text: `${taken}, and was last compacted at revision ${count(compacted)}`, advice }];
}

/** Returns an error for each problem of each node. A node's last error carries the advice. */
function nodeErrors(health: Health, isOutage: boolean, moves: readonly Move[]): Finding[] {
  const isOutageOfStateMachines = isOutage && overviewOf(health).stoppedGroups !== undefined;
  return health.nodes.flatMap((node, i) => {
    const sample = health.samples[i] as Sample;
    const lines = problemLines([node]);
    // The finding on an outage usually has the advice for this node too. But a finding on stopped state machines says
    // nothing about a node that is down.
    const isDown = sample.status === null;
    const isCoveredByOutage = isOutageOfStateMachines ? !isDown : isOutage;
    // The finding on a move has the advice for the moved node, and for the nodes that miss only that node.
    const hasMoved = (id: number): boolean => moves.some((move) => move.id === id);
    const isCoveredByMove = hasMoved(node.id) || (node.problems.length === 0 && node.unreached.every(hasMoved));
    const advice = adviceFor(sample, node.problems, isCoveredByOutage || isCoveredByMove);
    return lines.map((text, line): Finding => {
      const isLast = line === lines.length - 1;
      return { severity: "error", text, node: node.id, ...(isLast && advice !== null && { advice }) };
    });
  });
}

/** Returns the remedy for a node's most serious problem, or null if another text has the remedy already. */
function adviceFor({ status }: Sample, problems: readonly string[], isCovered: boolean): string | null {
  const has = (text: string): boolean => problems.some((problem) => problem.includes(text));
  // The text of `filesGone` includes its remedy.
  if (status?.filesGone !== undefined) return null;
  if (has(DISK_IS_FULL)) return `enlarge its disk, remove other files from it, or delete keys; ${MOVE_COPIES}`;
  if (has("the disk hangs")) return "check its disk";

  const stopped = stoppedMachinesOf(status);
  const failedGroups = Object.values(allGroups(status)).filter(({ failure }) => failure !== null);
  // Each stopped state machine accounts for one failed group.
  const hasOtherFailure = failedGroups.length > stopped.length;
  if (hasOtherFailure) return "read its log, remove the cause, and restart it";
  if (isCovered) return null;

  if (stopped.some((group) => !needsUpgrade(status, group))) {
    return "read its log, fix the state machine, and restart the node";
  }
  if (stopped.length > 0) return "restart it with the newer code";
  if (status === null) {
    return "start it, or check its log and its network; if it is gone for good, replace it (docs/operate/members.md)";
  }
  if (status.isRemoved) return "stop it";
  // A node without problems of its own gets an error only if it cannot reach some other voter.
  if (problems.length === 0) return "check the network between these nodes";
  return "it should recover by itself; if this lasts, read its log";
}

function certificateWarnings({ id, expiryWarnings = [] }: NodeStatus): Finding[] {
  return expiryWarnings.map((warning) => ({ severity: "warning", text: `node ${id}: ${warning}`, node: id }));
}

function inodeWarnings({ id, isOutOfInodes }: NodeStatus): Finding[] {
  return isOutOfInodes === true ? [{ severity: "warning", text: `node ${id}: ${NO_INODES}`, node: id }] : [];
}

function diskSpaceWarnings({ id, diskSpace }: NodeStatus): Finding[] {
  if (diskSpace !== "freeing") return [];
  const text = `node ${id} is short of disk space, and is freeing its log`;
  const advice = `enlarge its disk, or remove other files from it; ${MOVE_COPIES}`;
  return [{ severity: "warning", text, advice, node: id }];
}

function connectionWarnings({ id, connections }: NodeStatus): Finding[] {
  if (connections.used < NEARLY_FULL * connections.limit) return [];
  const { used, limit, setBy } = connections;
  const text = `node ${id} has ${count(used)} of the ${count(limit)} client connections that ${setBy} allows`;
  return [{ severity: "warning", text, advice: "raise that limit, or find the program that leaks clients", node: id }];
}

/** Reports the old files that repairs have set aside, and that the node never deletes by itself. */
function keptFileFindings({ id, keptFiles, diskSpace }: NodeStatus): Finding[] {
  if (keptFiles === undefined || keptFiles.operatorCount === 0) return [];
  const { operatorBytes, operatorCount, operatorPaths } = keptFiles;
  const more = operatorCount > operatorPaths.length ? `, and ${count(operatorCount - operatorPaths.length)} more` : "";
  const text = `node ${id} keeps ${bytes(operatorBytes)} of old files that only an operator deletes: ${operatorPaths.join(", ")}${more}`;
  const advice =
    'they may be the last copy of some data, so delete them once "kvraft verify" passes and you miss nothing';
  return [{ severity: diskSpace === "ok" ? "note" : "warning", text, advice, node: id }];
}

function versionNotes(status: NodeStatus, newest: number): Finding[] {
  const { id, clusterVersion, maxClusterVersion, release } = status;
  const note = (text: string): Finding[] => [{ severity: "note", text, node: id }];
  if (maxClusterVersion < clusterVersion) {
    return note(
      `node ${id}: maxClusterVersion ${maxClusterVersion} has no effect, the cluster version is already ${clusterVersion}`,
    );
  }
  if (maxClusterVersion >= newest) return [];
  const why = release === RELEASE ? "its setting maxClusterVersion" : `its release ${release}`;
  return note(`node ${id} holds the cluster version at ${maxClusterVersion}, because of ${why}`);
}

/** Says how far a change of the nodes' secret has come. */
function secretRotationNotes(samples: readonly Sample[]): Finding[] {
  const rotating = samples.filter(({ status }) => status?.previousSecret !== undefined);
  if (rotating.length === 0) return [];
  // Existing users rely on keys that derive from the previous secret, so the cluster must first store those.
  const next = rotating.every(({ status }) => status?.previousSecret === "removable")
    ? "remove it once every node and client has the new one"
    : "keep it until the cluster has stored the users' keys, which takes a majority, and until every shard group runs with the new one";
  const text = `node ${rotating.map(({ id }) => id).join(", ")}: the previous secret is still accepted; ${next}`;
  return [{ severity: "note", text }];
}
