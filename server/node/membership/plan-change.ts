// Converts an operator's request to add, remove or replace a node into the next target, or refuses it with the reason.
// The target is the list of desired members, which every group then moves towards. The leader of the system group calls
// `planChange` (membership.ts), which probes the nodes concerned but changes nothing.

import type { DesiredMember, Member } from "../../../consensus/index.js";
import { calledIdentityIn, quote } from "../../../transport/index.js";
import { addressText, nodeOf } from "../../config/address-text.js";
import { nodeSettings, type NodeAddress } from "../../config/settings.js";
import { memberOf } from "../../health/group-views.js";
import { loneFounderCure, loneFounderRisk } from "../../health/lone-founders.js";
import type { Target } from "../../protocol/admin.js";
import type { Capacity } from "../../protocol/standing.js";
import { allGroups, type NodeStatus } from "../../protocol/status.js";
import type { MemoryCapacity } from "../../config/state-limits.js";
import { MemberChangeError, type MemberRequest } from "../../protocol/member-request.js";
import { hasReason } from "../../protocol/reasons.js";
import { shortageOf } from "./capacity.js";
import { startCommandOf } from "./start-command.js";

/** A node's description of itself, which it returns when the leader calls it. */
export interface Probe {
  /** The random id of the node's data directory. It is "" for a node without persistence. */
  readonly incarnation: string;
  /** Whether the node has no vote, and waits to be added. */
  readonly isWaiting: boolean;
  /** The identity of the cluster that the node belongs to, or waits to join. */
  readonly clusterIdentity?: string | null;
  readonly capacity?: Capacity;
  readonly status: NodeStatus;
}

/** Why a node gave no description. */
export interface NoProbe {
  readonly trouble: string;
  /** Whether the node belongs to a cluster with another identity. */
  readonly isStranger?: boolean;
}

/** The system group's leader's view of the cluster, and its calls to other nodes. */
export interface Survey {
  readonly target: Target;
  /** The members of all groups. They differ from the target during a change. */
  readonly present: readonly Member[];
  readonly own: NodeStatus;
  /** How much state the leader's own memory is meant to hold. */
  readonly memory: MemoryCapacity;
  /** The environment variables in which a node of this cluster can get its credentials. */
  readonly credentials?: readonly string[];
  /** Returns the address at which the leader has found a member. The target may still have an older one. */
  readonly locate?: (member: Member) => NodeAddress | undefined;
  /**
   * Calls a node. Resolves to the reason if it does not answer, or if it is not the node of this cluster with that id.
   */
  readonly probe: (node: NodeAddress) => Promise<Probe | NoProbe>;
  /** Like `probe`, but retries for a few seconds, because the node may have been started just now. */
  readonly probeNew: (node: NodeAddress) => Promise<Probe | NoProbe>;
}

/** The limit on voters, and also on learners. */
const MAX_MEMBERS = 9;
/** The target remembers this many removed ids, so that a repeated request to remove one succeeds. */
const MAX_REMOVED_IDS = 100;

/**
 * Returns the target that fulfils a request: `survey.target` itself if nothing has to change. @throws MemberChangeError
 */
export async function planChange(request: MemberRequest, survey: Survey): Promise<Target> {
  const { target } = survey;
  const members = (await membersAfter(request, survey)).toSorted((a, b) => a.id - b.id);
  // `membersAfter` returns the same object for a member that stays as it is, so comparing by identity finds any change.
  if (members.length === target.members.length && members.every((each) => target.members.includes(each))) return target;

  checkFirstGrowth(members, survey);
  await checkMajority(members, survey);
  const everMembers = [...target.removed, ...target.members.map(({ id }) => id)];
  const removed = everMembers.filter((id) => memberOf({ members }, id) === undefined);
  return { generation: target.generation + 1, members, removed: removed.slice(-MAX_REMOVED_IDS) };
}

/** Returns the desired members after a request, in any order. */
async function membersAfter({ add, kind, remove }: MemberRequest, survey: Survey): Promise<readonly DesiredMember[]> {
  const { members, removed } = survey.target;
  if (remove === null) {
    // A request that removes no node adds one; see `isMemberRequest`.
    const isVoter = kind === "add";
    return withAdded(add as NodeAddress, isVoter, survey);
  }

  const old = memberOf(survey.target, remove);
  if (old === undefined) {
    // The request may repeat one that has succeeded. Then the node is among the removed ids, and in a replacement its
    // successor is a member too.
    const leavesNothingToAdd =
      kind === "remove" || (add !== null && memberOf(survey.target, add.id)?.address === addressText(add));
    if (leavesNothingToAdd && removed.includes(remove)) return members;
    const ids = members.map(({ id }) => id).join(", ");
    throw new MemberChangeError("NO_SUCH_MEMBER", `node ${remove} is not a member; the members are ${ids}`);
  }

  const others = members.filter((member) => member !== old);
  if (kind === "remove") return others;

  // The request is a replacement, and `node` is the successor.
  const node = add ?? nodeOf(old);
  const isExistingLearner = memberOf({ members: others }, node.id)?.isVoter === false;
  if (isExistingLearner) {
    // A learner has the data already. So plan as if `old` had left, and the learner were added again in its role.
    const withoutOld: Target = { ...survey.target, members: others };
    return withAdded(node, old.isVoter, { ...survey, target: withoutOld });
  }

  // A member that keeps its id may be moving to an address that another member has just left.
  const rest = node.id === old.id ? await withAddressFreed(node, others, survey) : others;
  checkIsFree(node, rest);
  const next = await admit(node, old.isVoter, survey);
  const isSame = (["id", "address", "incarnation", "hasJoined"] as const).every((field) => next[field] === old[field]);
  return isSame ? members : [...rest, next];
}

/**
 * Frees the address of `node`. If `members` has another member at that address, and that member now answers elsewhere,
 * the result gives it its new address. That address may have to be freed in turn, so the function recurses.
 *
 * For example, nodes 1 and 2 have swapped addresses. A request to move node 1 must move node 2 in the same change,
 * because no two members may share an address.
 */
async function withAddressFreed(
  node: NodeAddress,
  members: readonly DesiredMember[],
  survey: Survey,
): Promise<readonly DesiredMember[]> {
  const holder = members.find(({ address }) => address === addressText(node));
  const found = holder && survey.locate?.(holder);
  if (holder === undefined || found === undefined || addressText(found) === holder.address) return members;
  const probe = await survey.probe(found);
  if ("trouble" in probe || !holdsDataOf(holder, probe)) return members;

  const others = members.filter((member) => member !== holder);
  const rest = await withAddressFreed(found, others, survey);
  checkIsFree(found, rest);
  return [...rest, { ...holder, address: addressText(found) }];
}

/** Returns the desired members with `node` in the given role. It may be new, a learner to promote, or there already. */
async function withAdded(node: NodeAddress, isVoter: boolean, survey: Survey): Promise<readonly DesiredMember[]> {
  const { members } = survey.target;
  const known = memberOf({ members }, node.id);
  // An existing member may be added again at its own address, in the same role or to be promoted. A voter cannot be
  // demoted this way. In all other cases, the id and the address must be unused.
  const isRepeatOrPromotion = known?.address === addressText(node) && (isVoter || !known.isVoter);
  if (!isRepeatOrPromotion) checkIsFree(node, members);
  if (known?.isVoter !== isVoter && members.filter((member) => member.isVoter === isVoter).length >= MAX_MEMBERS) {
    const what = `a cluster has at most ${MAX_MEMBERS} ${isVoter ? "voters" : "learners"}`;
    throw new MemberChangeError("TOO_MANY_MEMBERS", `${what}; remove or replace one`);
  }

  if (known === undefined) return [...members, await admit(node, isVoter, survey)];

  const probe = await survey.probe(node);
  if ("status" in probe && !holdsDataOf(known, probe)) {
    const what = `node ${node.id} is a member already, with other data than it has now`;
    throw new MemberChangeError("MEMBER_EXISTS", `${what}; run "kvraft member replace ${node.id}"`);
  }
  return known.isVoter === isVoter ? members : members.map((each) => (each === known ? { ...each, isVoter } : each));
}

function checkIsFree(node: NodeAddress, members: readonly Member[]): void {
  const other = memberOf({ members }, node.id) ?? members.find(({ address }) => address === addressText(node));
  if (other === undefined) return;
  const what = `node ${other.id} at ${other.address} is a ${other.isVoter ? "voter" : "learner"} already`;
  throw new MemberChangeError("MEMBER_EXISTS", `${what}; choose another id and address, or replace that node`);
}

/** Calls a node, and returns it as a member if it can be one. */
async function admit(node: NodeAddress, isVoter: boolean, survey: Survey): Promise<DesiredMember> {
  const { id } = node;
  const address = addressText(node);

  // Two pieces of advice for the errors below: how to start an empty node, and how to start over with a node that has
  // data. The second deletes nothing, because the address may be a typing mistake, and the node there may hold another
  // cluster's only copy of its data.
  const howToStart = startCommandOf(node, survey);
  const restartCommand = startCommandOf(node, survey, /* hasData */ true);
  const howToStartOver =
    "if a cluster still has it as a member, remove it there first; " +
    `then stop it, and start it on an empty data directory: ${restartCommand}`;

  const probe = await survey.probeNew(node);
  if ("trouble" in probe && probe.isStranger) {
    // The node has refused the connection, so its cluster's identity is known only from the text of that refusal.
    const theirs = calledIdentityIn(probe.trouble) ?? "unknown";
    const what = `node ${id} at ${address} has the data of another cluster (${theirs}, and this is ${survey.own.clusterIdentity})`;
    throw new MemberChangeError("NODE_NOT_JOINING", `${what}; ${howToStartOver}`);
  }
  if ("trouble" in probe) {
    const what = `the leader cannot use ${address} as node ${id}: ${probe.trouble}`;
    const advice = `If the node is still starting, try again. Otherwise check the address, and start it: ${howToStart}`;
    throw new MemberChangeError("NODE_UNREACHABLE", `${what}. ${advice}`);
  }

  const { clusterIdentity: ours } = survey.own;
  if (probe.clusterIdentity && ours && probe.clusterIdentity !== ours) {
    const what = `node ${id} at ${address} was told to join cluster ${probe.clusterIdentity}, and this is cluster ${ours}`;
    throw new MemberChangeError("NODE_MISMATCH", `${what}; add it there, or start it again: ${howToStart}`);
  }
  const mismatch = mismatchOf(probe.status, survey.own);
  if (mismatch !== null) throw new MemberChangeError("NODE_MISMATCH", `node ${id} at ${address} ${mismatch}`);

  // A node with data is accepted if it is a known member: one that has moved, or whose unfinished removal is undone.
  const known = [...survey.target.members, ...survey.present].find(
    (each) => each.id === id && holdsDataOf(each, probe),
  );
  const { incarnation } = probe;
  // Before the first change, a founder's incarnation is only the leader's record of it. A leader that has first met the
  // founder after its disk was wiped has recorded the new one. So a node that waits to be added is no known member
  // then.
  const isWipedFounder = probe.isWaiting && survey.target.generation === 0;
  if (known !== undefined && !isWipedFounder) return { ...known, incarnation, address, isVoter };
  if (!probe.isWaiting) {
    const what = `node ${id} at ${address} has data, or was started without --join`;
    throw new MemberChangeError("NODE_NOT_JOINING", `${what}; ${howToStartOver}`);
  }

  const { capacity, status } = probe;
  const shortage = capacity && shortageOf({ capacity, status }, { memory: survey.memory, status: survey.own });
  if (shortage) throw new MemberChangeError("NODE_TOO_SMALL", `node ${id} at ${address} ${shortage}`);
  // `hasJoined` marks a member that is no founder.
  return { id, incarnation, address, isVoter, hasJoined: true };
}

/** Returns how a node differs from the cluster, and what to do, or null if it fits. */
function mismatchOf(theirs: NodeStatus, ours: NodeStatus): string | null {
  if (theirs.engine !== ours.engine) return `runs ${theirs.engine}; start it with --engine ${ours.engine}`;
  const { maxClusterVersion } = theirs;
  if (maxClusterVersion < ours.clusterVersion) {
    const what = `supports cluster version ${maxClusterVersion}, but the cluster has ${ours.clusterVersion}`;
    return `${what}; upgrade it, and remove maxClusterVersion if it is set`;
  }
  if (theirs.persistent !== ours.persistent) return `needs enableDataPersistence ${ours.persistent}, like the leader`;

  const has = describeGroups(theirs);
  const needs = describeGroups(ours);
  if (has !== needs) return `has the groups ${has}; start it with the cluster's groups: ${needs}`;
  for (const [name, { failure, newestRules = Infinity }] of Object.entries(theirs.groups)) {
    // `rules` is the version of the group's state machine.
    const { rules = 1 } = ours.groups[name] ?? {};
    if (failure !== null) return `cannot run group ${name}: ${failure}`;
    if (newestRules < rules) return `has version ${newestRules} of state machine ${name}; upgrade it to ${rules}`;
  }
  return null;
}

/** Lists a node's groups with their kinds, in a form that is equal for nodes with the same groups. */
function describeGroups({ groups }: NodeStatus): string {
  const names = Object.entries(groups).map(([name, { kind }]) => (kind === "kv" ? name : `${name} (state machine)`));
  return names.sort().join(", ");
}

/**
 * Refuses to grow a cluster of one node while that node is a lone founder (../../health/lone-founders.ts). A cluster
 * that has grown already is only warned, because the restart could cost it its majority. So is a node without
 * persistence, which a restart would empty.
 */
function checkFirstGrowth(members: readonly DesiredMember[], { target, own }: Survey): void {
  const isGrowing = target.members.length === 1 && members.length > 1;
  if (!isGrowing || !own.foundsAlone || !own.persistent) return;
  const advice = `keep its data directory, ${loneFounderCure(members)}, and repeat this change`;
  throw new MemberChangeError("NODE_MISMATCH", `${loneFounderRisk(own.id)}; ${advice}`);
}

/**
 * Refuses a change unless a majority of the voters is alive, both at its end and halfway through it.
 *
 * The two differ if a successor, a node with a new data directory, takes over a voter's id. The old voter must leave
 * first, and the successor begins as a learner. So for a while the voters are the new ones without the successors.
 */
async function checkMajority(members: readonly DesiredMember[], survey: Survey): Promise<void> {
  const voters = members.filter(({ isVoter }) => isVoter);
  const probed = await Promise.all(voters.map(async (voter) => ({ voter, problem: await problemOf(voter, survey) })));
  const isSuccessor = ({ id, incarnation, hasJoined }: DesiredMember): boolean =>
    hasJoined === true && survey.present.some((old) => old.id === id && old.isVoter && old.incarnation !== incarnation);

  const halfway = probed.filter(({ voter }) => !isSuccessor(voter));
  for (const stage of [probed, halfway]) {
    const dead = stage.flatMap(({ problem }) => problem ?? []);
    const living = stage.length - dead.length;
    if (2 * living > stage.length) continue;
    const what =
      stage.length === 0
        ? "this change would leave no voter; add another node first"
        : `this change would leave ${living} of ${stage.length} voters alive, which is no majority; ` +
          `first start, replace or remove ${dead.join(", ")}`;
    const caution = dead.some((problem) => hasReason(problem, "silent"))
      ? "; a silent node may be paused, so remove it only if it is gone for good"
      : "";
    throw new MemberChangeError("NO_MAJORITY", what + caution);
  }
}

/** Resolves to the reason why a member does not count as alive, or to null if it does. */
async function problemOf(member: DesiredMember, survey: Survey): Promise<string | null> {
  const probe = member.address === "" ? { trouble: "its address is unknown" } : await survey.probe(nodeOf(member));
  if ("trouble" in probe) return `node ${member.id} (${probe.trouble})`;
  if (!holdsDataOf(member, probe)) return `node ${member.id} (it has lost its data)`;
  const isWell = Object.values(allGroups(probe.status)).every(({ failure }) => failure === null);
  return isWell && !probe.status.isClosing ? null : `node ${member.id} (it has stopped)`;
}

/**
 * Whether the node that answered holds the data of `member`. If the incarnation of a founder (one of the cluster's
 * first members) is unknown, any node that is not waiting to be added counts as that founder.
 */
function holdsDataOf({ incarnation, hasJoined }: DesiredMember, probe: Probe): boolean {
  return incarnation === "" && hasJoined !== true ? !probe.isWaiting : incarnation === probe.incarnation;
}

/** Describes a request for the audit log. */
export function describeRequest({ add, dryRun, kind, remove }: MemberRequest): string {
  const node = add === null ? "the node at its address" : `node ${add.id} at ${quote(addressText(add))}`;
  const what = {
    add: `add ${node}`,
    learner: `add ${node} as a learner`,
    remove: `remove node ${remove}`,
    replace: `replace node ${remove} with ${node}`,
  }[kind];
  return dryRun ? `${what} (dry run)` : what;
}

export function isMemberRequest(request: unknown): request is MemberRequest {
  const { add, dryRun, kind, remove } = (request ?? {}) as MemberRequest;
  if (typeof dryRun !== "boolean" || !(add === null || isNode(add))) return false;
  if (kind === "add" || kind === "learner") return add !== null && remove === null;
  return Number.isSafeInteger(remove) && (kind === "replace" || (kind === "remove" && add === null));
}

function isNode(node: NodeAddress): boolean {
  try {
    return nodeSettings.nodes([node], "node").length === 1 && node.port > 0;
  } catch {
    return false;
  }
}
