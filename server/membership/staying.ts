// A member's periodic check, which runs from the moment that the node has joined (joining.ts). Above all it detects
// that this node is no longer a member. It also records the cluster version, and follows changed addresses.
//
// A removed node never gets the entry that removes it, so a member asks the other nodes whenever it gets no RPC from a
// leader. Each answers with its `Standing` (../protocol/standing.ts); a `Report` adds who has answered. An address may
// lead to another cluster by now, so the node trusts only reports from its own cluster, except in `#checkIfWiped` and
// `#checkRivalOfRestored`.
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
      // The admission filter counts the messages from leaders, and the messages that it drops. Comparing the counts
      // after the sleep shows what has arrived meanwhile.
      const { fromLeaders: fromLeadersBefore, rejected: rejectedBefore } = admission;
      await clock.sleep(CHECK_MS, signal);

      const version = cluster.version();
      if (version > identity.clusterVersion) await tryPersist(() => identity.recordVersion(version));

      // Step 1: collect the signs that this node may have been removed.
      const hearsNoLeader =
        admission.fromLeaders === fromLeadersBefore && !cluster.logs.some((log) => log.getState().isLeader);
      // One group may drop this node while it still leads or follows another.
      const membersCanChange = supports(cluster.reachedVersion(), "memberChanges");
      const mayBeDropped = membersCanChange && cluster.logs.some((log) => log.leaderHint() === null);
      const unmetFounders = this.#unmetFounders();

      // Step 2: stop if another cluster claims this node, and handle a change of this node's own address.
      await this.#checkStrangers();
      await this.#checkRivalOfRestored(signal);
      if (signal.aborted) return;
      await this.#moves.followSelf(cluster.desired(), config.address, identity.incarnation);

      // Step 3: ask the peers, but only if there is a reason: a sign from step 1, a list that lags, a dropped message,
      // or a member that may have moved. A list lags if this node was added, and a group's log lacks that change so
      // far.
      const lacksLists = this.#lists.some(({ generation }) => generation < (addedAt(identity.state) ?? 0));
      const isCalm =
        !hearsNoLeader &&
        !mayBeDropped &&
        !lacksLists &&
        admission.rejected === rejectedBefore &&
        unmetFounders.length === 0;
      if (isCalm && !this.#moves.isSuspected(this.#lists)) continue;
      const { reports } = await askContacts(this.#options.peers);
      if (signal.aborted) return;

      // Step 4: act on the reports. Only the first check uses those of other clusters.
      for (const report of reports) this.#checkIfWiped(report);
      const own = reports.filter((report) => this.#isOwn(report));
      // If the consensus engine is Paxos and not Raft, a node that joins must fetch its first entries from the leader.
      // Its own member lists lack the leader's address so far, so it uses the peers' lists.
      const reported = lacksLists ? own.flatMap(({ lists }) => lists) : [];
      this.#moves.follow([...this.#lists, ...reported], cluster.desired(), own);
      for (const report of own) {
        if (signal.aborted) return;
        this.#checkRemoval(report);
        if (report.desired !== null && this.#knows(report)) cluster.hear(report.desired);
        await this.#resignIfUnwanted(report);

        // Record an unmet founder's incarnation. A reporter that `hasJoined` is not the founder, but its successor.
        const { node, hasJoined, incarnation } = report;
        if (unmetFounders.includes(node.id) && !hasJoined) {
          await tryPersist(() => identity.meet(node.id, incarnation, /* replace */ false));
        }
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
   * Returns the founders (the cluster's first members) whose incarnation this node has yet to learn: some group's list
   * names them only by id, and this node has not recorded their incarnation either. A list lacks the incarnation of a
   * founder that started only after the members had changed, or that is leaving. The result is empty if this node is a
   * founder itself.
   */
  #unmetFounders(): number[] {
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
    // At least one identity is null here, so they are equal only if neither side has one.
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
    // Only a cluster that was restored from a backup has an instance id, and its nodes did not begin with empty disks.
    return addedAt(identity.state) === null && identity.instanceId === null && newestOf(this.#lists).generation === 0;
  }

  /**
   * Stops a node that lost its data and then founded a new cluster, while its old cluster still calls it as a member.
   * It knows none of those callers, and would otherwise serve forever. So this check trusts another cluster's report.
   *
   * A single node can get the same calls with its data intact: an operator has started empty nodes whose settings list
   * it, and they have founded a cluster of their own. The node cannot tell the two cases apart, so its error names
   * both.
   * @throws DataLostError
   */
  #checkIfWiped(report: Report): void {
    const { identity, config } = this.#options;
    if (!this.#mayBeWiped) return;
    const isAlone = identity.founders.length === 1;

    // There are two kinds of evidence:
    //
    // - The reporter has another cluster identity, and calls this node's address (`callsAt`) as one of its members. A
    //   single node believes that only from a leader, and any other node only from a fellow founder.
    // - The identities do not tell. Then the reporter must be unknown to this node, and its lists must have another
    //   incarnation with this node's id and address. As a founder, this node was added in generation 0, and it has seen
    //   no later generation.
    const isCalledAsMember =
      report.clusterIdentity && report.clusterIdentity !== identity.clusterIdentity
        ? report.callsAt === addressText(config.address) &&
          (isAlone ? report.isLeading === true : this.#isFellowFounder(report))
        : !this.#knows(report) &&
          provesRemoval(report, this.#self, /* addedAt */ 0, /* seen */ 0) &&
          this.#hasSuccessorHere(report);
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
   * Stops a node that was restored from a backup as a cluster by itself, if the other nodes in its `nodes` setting have
   * founded an empty cluster that lists this node. This node must poll those nodes, because it refuses their calls
   * before they authenticate. The original cluster, from which the backup was taken, does not count as such a rival.
   * @throws DataLostError
   */
  async #checkRivalOfRestored(signal: AbortSignal): Promise<void> {
    const { identity, config, peers } = this.#options;
    const isAlone = identity.founders.length === 1 && addedAt(identity.state) === null;
    if (identity.instanceId === null || !isAlone || newestOf(this.#lists).generation > RESTORED_GENERATION) return;

    const others = config.nodes.filter(({ id }) => id !== this.#self.id);
    const standings = await Promise.all(others.map((node) => peers.standingOfStranger(node, signal)));
    const rival = others.find((_, i) => this.#leadsNewCluster(standings[i] ?? null));
    if (rival !== undefined && !signal.aborted) {
      throw displace(identity, rival.id, /* flags */ [], /* beganAlone */ true);
    }
  }

  /** Whether the reporter leads another cluster, which counts this node as a founder but has never met it. */
  #leadsNewCluster(standing: Standing | null): boolean {
    const { identity, config } = this.#options;
    if (standing?.isLeading !== true || standing.callsAt !== addressText(config.address)) return false;
    const { clusterIdentity = null, instanceId, known, lists } = standing;
    if (clusterIdentity === null || clusterIdentity === identity.clusterIdentity) return false;
    return instanceId === null && known === null && lists.every(({ generation }) => generation === 0);
  }

  /** Asks the nodes of other clusters why they have called. @throws as `#checkIfWiped` */
  async #checkStrangers(): Promise<void> {
    const { peers } = this.#options;
    const strangers = peers.takeStrangers();
    if (!this.#mayBeWiped) return;
    for (const node of strangers) {
      const standing = await peers.standingOfStranger(node);
      if (standing !== null) this.#checkIfWiped({ ...standing, node });
    }
  }
}
