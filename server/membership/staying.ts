// A member's periodic check, which runs from the moment that the node has joined (joining.ts). Above all it detects
// that this node is no longer a member. It also records the cluster version, and follows changed addresses.
//
// A removed node never gets the entry that removes it, so a member asks the other nodes whenever it gets no RPC from a
// leader. Each answers with its `Standing` (../protocol/standing.ts); a `Report` adds who has answered. An address may
// lead to another cluster by now, so the node trusts only reports from its own cluster, except in `#checkLoss` and
// `#checkConfigured`.
//
// For example, node 3 is removed while it is down. It restarts with a log that still lists it. After a second without a
// leader's message it asks its peers, finds a newer member list that lacks it, and stops with REMOVED. If that list has
// another incarnation of node 3 at the same address, it stops with DATA_LOST instead.
//
// If an operator undoes a removal just as it finishes, the node may still stop with REMOVED. It can be started again
// with its data.

import { withTransferOptions, type MemberList } from "../../consensus/index.js";
import { supports } from "../../service/internal.js";
import { addressText } from "../config/address-text.js";
import { displace, RemovedError } from "../identity/admission.js";
import {
  intendedOf,
  mayBe,
  namesExactly,
  newestOf,
  provesRemoval,
  type Self,
  type Standing,
} from "../protocol/standing.js";
import { listsOf, selfOf, type JoiningOptions, type Persist } from "./joining-options.js";
import { addedAt } from "../identity/member-state.js";
import { Moves } from "./moves.js";
import { askContacts, type Report } from "../peers/reports.js";

/** How often a member checks whether it still gets RPCs from a leader. */
const CHECK_MS = 1000;
/**
 * A member list's generation counts the changes of members. A restored cluster records its addresses as the first
 * change.
 */
const RESTORED_GENERATION = 1;

export class Staying {
  readonly #options: JoiningOptions;
  /** Follows the members whose addresses have changed. */
  readonly #moves: Moves;

  constructor(options: JoiningOptions) {
    this.#options = options;
    const { cluster } = options;
    const isSilent = (id: number): boolean =>
      cluster.logs.some((log) => log.status().followers.some((each) => each.id === id && !each.active));
    this.#moves = new Moves(options, isSilent);
  }

  get #self(): Self {
    return selfOf(this.#options);
  }

  get #lists(): MemberList[] {
    return listsOf(this.#options.cluster);
  }

  /** Runs until `signal` is aborted. @throws DataLostError, RemovedError, the signal's reason */
  async watch(signal: AbortSignal, tryPersist: Persist): Promise<void> {
    const { identity, admission, cluster, clock, config } = this.#options;
    while (!signal.aborted) {
      const { fromLeaders, rejected } = admission;
      await clock.sleep(CHECK_MS, signal);
      const version = cluster.version();
      if (version > identity.clusterVersion) await tryPersist(() => identity.recordVersion(version));
      const isIdle = admission.fromLeaders === fromLeaders && !cluster.logs.some((log) => log.getState().isLeader);
      // One group may drop this node while it still leads or follows another.
      const mayChange = supports(cluster.reachedVersion(), "memberChanges");
      const isLeftOut = mayChange && cluster.logs.some((log) => log.leaderHint() === null);
      const unmet = this.#unmet();
      await this.#checkStrangers();
      await this.#checkConfigured(signal);
      if (signal.aborted) return;
      await this.#moves.followSelf(cluster.desired(), config.address, identity.incarnation);
      // This node was added, but some group's log does not have that change yet.
      const lacksLists = this.#lists.some(({ generation }) => generation < (addedAt(identity.state) ?? 0));
      // The peers are asked only if there is a sign of trouble.
      const isCalm = !isIdle && !isLeftOut && !lacksLists && admission.rejected === rejected && unmet.length === 0;
      if (isCalm && !this.#moves.isSuspected(this.#lists)) continue;
      const { reports } = await askContacts(this.#options.peers);
      if (signal.aborted) return;
      for (const report of reports) this.#checkLoss(report);
      const own = reports.filter((report) => this.#isOwn(report));
      // A Paxos node that joins must fetch its first entries from the leader. Its own member lists lack the leader's
      // address so far, so it uses the peers' lists.
      const reported = lacksLists ? own.flatMap(({ lists }) => lists) : [];
      this.#moves.follow([...this.#lists, ...reported], cluster.desired(), own);
      for (const report of own) {
        if (signal.aborted) return;
        this.#checkRemoval(report);
        if (report.desired !== null && this.#knows(report)) cluster.hear(report.desired);
        await this.#resignIfUnwanted(report);
        const { node, hasJoined, incarnation } = report;
        if (unmet.includes(node.id) && !hasJoined) await tryPersist(() => identity.meet(node.id, incarnation, false));
      }
    }
  }

  /**
   * Transfers leadership if a peer knows newer desired members that lack this node. The system group, which stores the
   * desired members, may drop this node before the node has applied that list. A group that the node leads would then
   * never change its members.
   */
  async #resignIfUnwanted({ desired }: Report): Promise<void> {
    const { cluster } = this.#options;
    if (desired === null || desired.generation <= (cluster.desired()?.generation ?? 0)) return;
    if (desired.members.some((member) => mayBe(member, this.#self))) return;
    const voters = desired.members.filter(({ isVoter }) => isVoter).map(({ id }) => id);
    const transfers = cluster.logs.map(async (log) => {
      if (!log.getState().isLeader || log.members().latest.generation > desired.generation) return;
      await log.transferLeadership(undefined, withTransferOptions({ among: voters }, { timeoutMs: CHECK_MS }));
    });
    // A transfer that fails is repeated at the next check.
    await Promise.allSettled(transfers);
  }

  /**
   * Returns the founders (the cluster's first members) whose incarnation neither this node has recorded nor some
   * group's list names. A list lacks it if that founder started only after the members had changed, or is leaving.
   */
  #unmet(): number[] {
    const { identity } = this.#options;
    if (addedAt(identity.state) === null) return [];
    const changed = this.#lists.flatMap(({ generation, members }) => (generation > 0 ? members : []));
    const unknown = changed.filter(({ incarnation }) => incarnation === "");
    return unknown.map(({ id }) => id).filter((id) => id !== this.#self.id && identity.incarnationOf(id) === null);
  }

  /** Whether the report comes from a data directory that this node knows as a member's. */
  #knows({ node: { id }, incarnation }: Report): boolean {
    const isListed = this.#lists.some((list) => namesExactly(list, { id, incarnation }));
    return isListed || this.#options.identity.incarnationOf(id) === incarnation;
  }

  /**
   * Whether a report comes from this node's cluster. If either side lacks the cluster's random identity, the evidence
   * is a known data directory, or else the configuration.
   */
  #isOwn(report: Report): boolean {
    const { identity, config } = this.#options;
    const ours = identity.clusterIdentity;
    const theirs = report.clusterIdentity ?? null;
    if (ours !== null && theirs !== null) return ours === theirs;
    return this.#knows(report) || (ours === theirs && config.nodes.some(({ id }) => id === report.node.id));
  }

  /** @throws RemovedError; DataLostError if the cluster knows another data directory at this node's address. */
  #checkRemoval(report: Report): void {
    const { identity } = this.#options;
    const self = this.#self;
    if (!provesRemoval(report, self, addedAt(identity.state) ?? 0, newestOf(this.#lists).generation)) return;
    if (this.#hasSuccessorHere(report)) throw displace(identity, report.node.id, this.#flagsToReach(report));
    identity.observe({ type: "dropped" });
    throw new RemovedError(identity.directory, self.id, report.node.id, this.#flagsToReach(report));
  }

  /**
   * Returns the `--nodes` flag with which this node can find the reporter after a start on an empty directory. It
   * returns no flag if the configured `nodes` already include the reporter.
   */
  #flagsToReach({ node }: Report): string[] {
    const { nodes, address } = this.#options.config;
    const nodeEntry = (each: Report["node"]): string => `${each.id}=${addressText(each)}`;
    return nodes.map(nodeEntry).includes(nodeEntry(node)) ? [] : ["--nodes", [address, node].map(nodeEntry).join(",")];
  }

  /** Whether the reporter's cluster has, or is about to have, a member with this node's id and address. */
  #hasSuccessorHere(standing: Standing): boolean {
    const successor = intendedOf(standing).members.find(({ id }) => id === this.#self.id);
    return successor?.address === addressText(this.#options.config.address);
  }

  /**
   * Whether this node founded its cluster on an empty disk, and the members have never changed. Such a node may be a
   * wiped member of an older cluster.
   */
  get #mayBeWiped(): boolean {
    const { identity } = this.#options;
    return addedAt(identity.state) === null && identity.instanceId === null && newestOf(this.#lists).generation === 0;
  }

  /**
   * Stops a node that lost its data and then founded a new cluster, while its old cluster still calls it as a member.
   * It knows none of those callers, and would otherwise serve forever. So this check trusts another cluster's report.
   * An intact single node gets the same calls if empty nodes that list it have founded a cluster, so the error for a
   * single node names both cases.
   * @throws DataLostError
   */
  #checkLoss(report: Report): void {
    const { identity, config } = this.#options;
    if (!this.#mayBeWiped) return;
    const isAlone = identity.founders.length === 1;
    // `callsAt` is the address at which the reporter calls the member with this node's id.
    const isCalledAsMember =
      report.clusterIdentity && report.clusterIdentity !== identity.clusterIdentity
        ? report.callsAt === addressText(config.address) &&
          (isAlone ? report.isLeading === true : this.#isFellowFounder(report))
        : !this.#knows(report) && provesRemoval(report, this.#self, 0, 0) && this.#hasSuccessorHere(report);
    if (isCalledAsMember) throw displace(identity, report.node.id, this.#flagsToReach(report), isAlone);
  }

  /**
   * Whether the reporter is one of the founders in this node's configuration, and remembers another incarnation of this
   * node. Then most nodes have lost their disks and founded a new cluster, and the reporter is a survivor of the old
   * one. Both sides call each other as members, so only the remembered incarnation shows which side must stop.
   */
  #isFellowFounder({ node, known, incarnation }: Report): boolean {
    const { config, identity } = this.#options;
    const isConfigured = config.nodes.some((each) => each.id === node.id && addressText(each) === addressText(node));
    const isSameDisk = (identity.incarnationOf(node.id) ?? incarnation) === incarnation;
    const knowsAnother = known !== null && known !== identity.incarnation;
    return isConfigured && identity.founders.includes(node.id) && isSameDisk && knowsAnother;
  }

  /**
   * Stops a single restored node if the others in its `nodes` setting have founded an empty cluster that lists it. It
   * must poll them, because it refuses their calls before they authenticate. A cluster from before the restore does not
   * stop it.
   * @throws DataLostError
   */
  async #checkConfigured(signal: AbortSignal): Promise<void> {
    const { identity, config, peers } = this.#options;
    const isAlone = identity.founders.length === 1 && addedAt(identity.state) === null;
    if (identity.instanceId === null || !isAlone || newestOf(this.#lists).generation > RESTORED_GENERATION) return;
    const others = config.nodes.filter(({ id }) => id !== this.#self.id);
    const standings = await Promise.all(others.map((node) => peers.standingOfStranger(node, signal)));
    const rival = others.find((_, i) => this.#leadsNewCluster(standings[i] ?? null));
    if (rival !== undefined && !signal.aborted) throw displace(identity, rival.id, [], true);
  }

  /** Whether the reporter leads another cluster, which counts this node as a founder but has never met it. */
  #leadsNewCluster(standing: Standing | null): boolean {
    const { identity, config } = this.#options;
    if (standing?.isLeading !== true || standing.callsAt !== addressText(config.address)) return false;
    const { clusterIdentity = null, instanceId, known, lists } = standing;
    if (clusterIdentity === null || clusterIdentity === identity.clusterIdentity) return false;
    return instanceId === null && known === null && lists.every(({ generation }) => generation === 0);
  }

  /** Asks the nodes of other clusters why they have called. @throws as `#checkLoss` */
  async #checkStrangers(): Promise<void> {
    const { peers } = this.#options;
    const strangers = peers.takeStrangers();
    if (!this.#mayBeWiped) return;
    for (const node of strangers) {
      const standing = await peers.standingOfStranger(node);
      if (standing !== null) this.#checkLoss({ ...standing, node });
    }
  }
}
