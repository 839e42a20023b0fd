// Computes a cluster's health: which nodes are ready, and how many voters may fail. `healthOf` is a pure function of
// the nodes' statuses, and `member list`, `status`, `status --can-stop`, the dashboard and the metrics only present its
// result. It judges each node by `notReady`, which also answers that node's /readyz.
//
// The promise: if n voters may fail, then the cluster goes on serving after any n of them have stopped.
//
// The result can lag behind events: the nodes notice a cut link within five seconds, and a full disk within two.

import type { DesiredMembers } from "../../consensus/index.js";
import { changeOf, desiredOf, groupViews, memberOf, withoutFormerMembers, type GroupView } from "./group-views.js";
import {
  allGroups,
  DISK_IS_FULL,
  notReady,
  UNPROVEN,
  withGroups,
  type GroupStatus,
  type NodeStatus,
  type PeerStatus,
  type Sample,
} from "../protocol/status.js";
import { stoppedMachinesOf, withoutGroups } from "./stopped-machines.js";

/** A link that misses more pings in a row counts as cut. A busy peer may miss this many. */
const MAX_MISSED_PINGS = 2;

export interface NodeHealth {
  readonly id: number;
  /** The reasons why the node does not answer or is not ready. A voter counts only if there is none. */
  readonly problems: readonly string[];
  /** If the node is a voter: the other voters that answer, but that it has no connection to. */
  readonly unreached: readonly number[];
}

/**
 * A set of voters of which a group needs a majority. During a change of members, a group has several electorates: its
 * present voters, and its voters after each coming step.
 */
interface Electorate {
  readonly group: string;
  readonly voters: readonly number[];
  /** Maps each ready voter to the other ready voters that it is connected to in both directions. */
  readonly links: ReadonlyMap<number, readonly number[]>;
}

export interface Health {
  readonly samples: readonly Sample[];
  readonly nodes: readonly NodeHealth[];
  readonly electorates: readonly Electorate[];
  /** The groups that none of the sampled nodes leads. */
  readonly leaderless: readonly string[];
  /** How many voters may fail, whichever they are. It is 0 while a group has no leader. */
  readonly failuresTolerated: number;
}

/** By group, the log index that a node must have stored and applied to count as caught up. */
export type Targets = ReadonlyMap<string, number>;

/** Judges a cluster. Without `targets`, each node's own word on whether it has caught up is enough. */
export function healthOf(asked: readonly Sample[], targets?: Targets): Health {
  const samples = withoutFormerMembers(asked);
  const views = groupViews(samples);
  const desired = desiredOf(samples);

  // Find each node's own problems, and the links that are missing between voters.
  const answeringVoters = samples.filter(({ id, status }) => status !== null && views.some((view) => votes(view, id)));
  const nodes = samples.map((sample): NodeHealth => {
    const isAnsweringVoter = answeringVoters.includes(sample);
    const otherVoters = isAnsweringVoter ? answeringVoters.filter((other) => other !== sample) : [];
    const unreached = otherVoters.flatMap(({ id }) => (reaches(sample, id) ? [] : id));
    const problems = sample.status === null ? [whyNoStatus(sample, samples)] : problemsOf(sample.status, targets);
    return { id: sample.id, problems, unreached };
  });

  // Find the voters that each group can count on.
  const stoppedGroups = samples.flatMap(({ status }) => stoppedMachinesOf(status));
  const electorates = views.flatMap((view) => {
    // If a node's state machine has stopped in another group, the node still counts as ready in this group.
    const ignoredGroups = stoppedGroups.filter((name) => name !== view.name);
    const isReady = (status: NodeStatus): boolean =>
      problemsOf(withoutGroups(status, ignoredGroups), targets).length === 0;
    const ready = samples.filter(({ status }) => status !== null && view.name in allGroups(status) && isReady(status));
    return voterSetsOf(view, desired, ready).map((voters) => electorateOf(view.name, voters, ready));
  });

  // The weakest electorate decides how many voters may fail.
  const leaderless = views.flatMap(({ name }) => (isLed(name, samples) ? [] : name));
  const spare = views.length === 0 || leaderless.length > 0 ? 0 : Math.min(...electorates.map(spareVotersOf));
  return { samples, nodes, electorates, leaderless, failuresTolerated: Math.max(spare, 0) };
}

/**
 * Returns why a node has given no status. A node with wrong settings never learns the cluster's identity, so a client
 * does not trust it (`UNPROVEN`). Only its peers, which refuse it, know the cause, so this adds a peer's error.
 */
function whyNoStatus({ id, error }: Sample & { readonly status: null }, samples: readonly Sample[]): string {
  if (!error.includes(UNPROVEN)) return error;
  for (const other of samples) {
    const cause = other.status?.peers.find((peer) => peer.id === id)?.error ?? null;
    if (cause !== null) return `${error}; node ${other.id} cannot connect to it: ${cause}`;
  }
  return error;
}

function problemsOf(status: NodeStatus, targets: Targets | undefined): string[] {
  // A node with a full disk is ready, because it serves reads and deletes. But a majority that depends on it takes no
  // other writes.
  const full = status.diskSpace === "full" ? [DISK_IS_FULL] : [];
  if (targets === undefined) return [...new Set([...notReady(status), ...full])];

  // This returns the group's status, in which `isCaughtUp` also requires that the replica has reached the target.
  const judgedByTarget = (name: string, group: GroupStatus): GroupStatus => {
    // A group has no target until some node has reported a current commit index. No replica counts as caught up then.
    const hasReachedTarget = Math.min(group.appliedIndex, group.durableIndex) >= (targets.get(name) ?? Infinity);
    return { ...group, isCaughtUp: group.isCaughtUp && hasReachedTarget };
  };
  return [...new Set([...notReady(withGroups(status, judgedByTarget)), ...full])];
}

const votes = (view: GroupView, id: number): boolean => memberOf(view, id)?.isVoter === true;

/** Whether a node has a working connection to node `id`. */
export function reaches({ status }: Sample, id: number): boolean {
  const works = ({ connection, missedPings }: PeerStatus): boolean =>
    connection === "ready" && missedPings <= MAX_MISSED_PINGS;
  return status?.peers.some((peer) => peer.id === id && works(peer)) === true;
}

/**
 * Whether a group has a leader. A deposed leader may not know it yet, so it counts only while no node knows a leader in
 * a later term.
 */
function isLed(name: string, samples: readonly Sample[]): boolean {
  const groups = samples.flatMap(({ status }) => allGroups(status)[name] ?? []);
  const isDeposed = ({ term }: GroupStatus): boolean => groups.some((each) => each.term > term && each.leader !== null);
  return groups.some((group) => group.role === "leader" && group.failure === null && !isDeposed(group));
}

/**
 * Returns the group's present set of voters, and each set that it may have from now on. A change of members continues
 * without the operator, so `failuresTolerated` must hold after its next steps too. A step is left out if it has to wait
 * for a learner that is not ready.
 */
function voterSetsOf(view: GroupView, desired: DesiredMembers | null, ready: readonly Sample[]): number[][] {
  const present = view.members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
  // `view.members` are the committed members, but the leader's `followers` show a promotion before it is committed.
  const promoted = view.status.followers.flatMap(({ id, isVoter }) => (isVoter && !votes(view, id) ? id : []));
  const sets = [present, [...present, ...promoted]];
  if (desired !== null && desired.generation >= view.generation) {
    // A replacement keeps the id, so the old voter must leave before the new node can be added and catch up.
    sets.push(present.filter((id) => changeOf(memberOf(view, id), memberOf(desired, id)) !== "replacing"));
    const wanted = desired.members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
    if (wanted.every((id) => votes(view, id) || ready.some((sample) => sample.id === id))) sets.push(wanted);
  }

  // Remove duplicates: sets with the same ids get the same key in the Map.
  return [...new Map(sets.map((ids) => [String(ids.toSorted((a, b) => a - b)), ids])).values()];
}

function electorateOf(group: string, voters: readonly number[], ready: readonly Sample[]): Electorate {
  const counted = ready.filter(({ id }) => voters.includes(id));
  const linksOf = (one: Sample): number[] =>
    counted.flatMap((other) => (reaches(one, other.id) && reaches(other, one.id) ? other.id : []));
  return { group, voters, links: new Map(counted.map((sample) => [sample.id, linksOf(sample)])) };
}

export const majorityOf = (voters: readonly number[]): number => (voters.length >> 1) + 1;

/**
 * Whether the voters other than `lost` are sure to elect a leader. It is not enough that one voter reaches a majority,
 * because the others refuse it their votes if their logs are longer. So this looks for a k-core: a set of voters in
 * which each voter reaches a majority without leaving the set. The voter with the longest log in that set can win.
 */
export function canElect({ voters, links }: Electorate, lost: readonly number[]): boolean {
  const core = new Set([...links.keys()].filter((id) => !lost.includes(id)));
  // Remove the voters that reach too few others, until a pass removes none.
  for (let sizeBefore = Infinity; core.size < sizeBefore;) {
    sizeBefore = core.size;
    for (const [id, others] of links) {
      if (1 + others.filter((other) => core.has(other)).length < majorityOf(voters)) core.delete(id);
    }
  }
  return core.size > 0;
}

/** Returns how many voters may fail, whichever they are, or -1 if the group is not sure to elect a leader even now. */
function spareVotersOf(electorate: Electorate): number {
  // Try every set of failed voters, by growing size. A group has about nine voters at most, so there are only some
  // hundred sets.
  let sets: number[][] = [[]];
  for (let size = 0; ; size++) {
    if (!sets.every((lost) => canElect(electorate, lost))) return size - 1;

    // Extend each set by one higher id, so that no set occurs twice. With voters 1 to 3, [1] becomes [1, 2] and [1, 3].
    const ids = [...electorate.links.keys()];
    sets = sets.flatMap((lost) => ids.filter((id) => id > (lost.at(-1) ?? -1)).map((id) => [...lost, id]));
  }
}
