// A member's periodic check, which runs from the moment that the node has joined (joining.ts). Above all it detects
// that this node is no longer a member. It also records the cluster version, and follows changed addresses.
//
// A removed node never gets the entry that removes it, so a member asks the other nodes whenever it gets no RPC from a
// leader. Each answers with its `Standing` (../../protocol/standing.ts); a `Report` adds who has answered. An address
// may lead to another cluster by now, so the node trusts only reports from its own cluster, except in rivals.ts.
//
// For example, node 3 is removed while it is down. It restarts with a log that still lists it. After a second without a
// leader's message it asks its peers, finds a newer member list that lacks it, and stops with REMOVED. If that list has
// another incarnation of node 3 at the same address, it stops with DATA_LOST instead.
//
// If an operator undoes a removal just as it finishes, the node may still stop with REMOVED. It can be started again
// with its data.

import { withTransferOptions, type MemberList } from "../../../consensus/index.js";

import { displace, RemovedError } from "./admission-filter.js";
import { newestOf, provesRemoval, showsDropped, type Self } from "../../protocol/standing.js";
import {
  flagsToReach,
  hasSuccessorHere,
  knowsReporter,
  listsOf,
  selfOf,
  type JoiningOptions,
  type Persist,
} from "./joining-options.js";
import { addedAt } from "./member-state.js";
import { Moves } from "./moves.js";
import { askContacts, type Report } from "./reports.js";
import { Rivals } from "./rivals.js";

/** How often a member checks whether it still gets RPCs from a leader. */
const CHECK_MS = 1000;

export class Staying {
  readonly #options: JoiningOptions;
  /** Follows the members whose addresses have changed. */
  readonly #moves: Moves;
  /** Detects another cluster that counts this node as its member. */
  readonly #rivals: Rivals;

  constructor(options: JoiningOptions) {
    this.#options = options;
    const { cluster } = options;
    const isSilent = (id: number): boolean =>
      cluster.logs.some((log) => log.status().followers.some((each) => each.id === id && !each.active));
    this.#moves = new Moves(options, isSilent);
    this.#rivals = new Rivals(options);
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

      // Step 1: collect reasons to ask the peers.
      const mayBeRemoved = this.#mayBeRemoved(fromLeadersBefore);
      const unmetFounders = this.#unmetFounders();

      // Step 2: stop if another cluster claims this node, report a split, and handle a change of this node's own
      // address.
      await this.#rivals.checkCallers();
      await this.#rivals.checkIfRestored(signal);
      await this.#options.peers.checkForSplit(signal);
      if (signal.aborted) return;
      await this.#moves.followSelf(cluster.desired(), config.address, identity.incarnation);

      // Step 3: ask the peers, unless all is calm and no member may have moved.
      const lacksLists = this.#lacksOwnAddition();
      const hasDroppedMessages = admission.rejected !== rejectedBefore;
      const isCalm = !mayBeRemoved && !lacksLists && !hasDroppedMessages && unmetFounders.length === 0;
      if (isCalm && !this.#moves.isSuspected(this.#lists)) continue;
      const { reports } = await askContacts(this.#options.peers);
      if (signal.aborted) return;

      // Step 4: act on the reports. Only the first check uses those of other clusters.
      for (const report of reports) this.#rivals.checkIfWiped(report);
      const own = reports.filter((report) => this.#isOwn(report));
      this.#followAddresses(own, lacksLists);
      for (const report of own) {
        if (signal.aborted) return;
        this.#checkRemoval(report);
        // A peer may know newer desired members than this node has applied.
        if (report.desired !== null && knowsReporter(this.#options, report)) cluster.hear(report.desired);
        await this.#resignIfDropped(report);

        // Record an unmet founder's incarnation. A reporter that `hasJoined` is not the founder, but its successor.
        const { node, hasJoined, incarnation } = report;
        if (unmetFounders.includes(node.id) && !hasJoined) {
          await tryPersist(() => identity.meet(node.id, incarnation));
        }
      }
    }
  }

  /** Whether leaders have stopped calling this node, as they do once it is removed. */
  #mayBeRemoved(fromLeadersBefore: number): boolean {
    const { admission, cluster } = this.#options;
    const isLeading = cluster.logs.some((log) => log.getState().isLeader);
    if (admission.fromLeaders === fromLeadersBefore && !isLeading) return true;

    // One group may drop this node while it still leads or follows another. It then knows no leader of that group.
    return cluster.logs.some((log) => log.leaderHint() === null);
  }

  /** Whether this node was added, and some group's member lists do not have that change yet. */
  #lacksOwnAddition(): boolean {
    const addedIn = addedAt(this.#options.identity.state) ?? 0;
    return this.#lists.some(({ generation }) => generation < addedIn);
  }

  /**
   * Updates the members' addresses. A node that `lacksLists` of its own uses those of the peers too, because it may
   * need the leader's address first: with Paxos, a new node fetches its first entries from the leader.
   */
  #followAddresses(reports: readonly Report[], lacksLists: boolean): void {
    const reported = lacksLists ? reports.flatMap(({ lists }) => lists) : [];
    this.#moves.follow([...this.#lists, ...reported], this.#options.cluster.desired(), reports);
  }

  /**
   * Transfers leadership if some group has dropped this node. Each group changes its members at its own pace, so
   * another may keep this node for long, for example because the new node has died. Outside the system group, this node
   * can no longer confirm the users, and would refuse all their requests.
   */
  async #resignIfDropped(report: Report): Promise<void> {
    const { cluster } = this.#options;
    const generation = report.desired?.generation ?? 0;
    const isOutdated = generation < (cluster.desired()?.generation ?? 0);
    if (isOutdated || !showsDropped(report, this.#self)) return;

    const transfers = cluster.logs.map(async (log) => {
      // If a group's members are newer than the peer's desired ones, the report is out of date for it.
      const { latest } = log.members();
      if (!log.getState().isLeader || latest.generation > generation) return;

      // A successor that was dropped too would only pass the leadership on, and each new leader delays the change.
      const kept = latest.members.filter((member) => !showsDropped(report, member)).map(({ id }) => id);
      const canLead = log.status().followers.some(({ id, active, isVoter }) => active && isVoter && kept.includes(id));
      if (!canLead) return;
      await log.transferLeadership(undefined, withTransferOptions({ among: kept }, { timeoutMs: CHECK_MS }));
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

  /**
   * Whether a report comes from this node's cluster. If either side lacks the cluster's random identity, the evidence
   * is a known data directory, or else the configuration.
   */
  #isOwn(report: Report): boolean {
    const { identity, config } = this.#options;
    const ours = identity.clusterIdentity;
    const theirs = report.clusterIdentity;
    if (ours !== null && theirs !== null) return ours === theirs;
    // At least one identity is null here, so they are equal only if neither side has one.
    return (
      knowsReporter(this.#options, report) || (ours === theirs && config.nodes.some(({ id }) => id === report.node.id))
    );
  }

  /** @throws RemovedError; DataLostError if the cluster knows another data directory at this node's address. */
  #checkRemoval(report: Report): void {
    const { identity } = this.#options;
    const self = this.#self;
    // Only lists that are newer than this node's addition, and no older than its own, can prove that it was removed.
    const addedIn = addedAt(identity.state) ?? 0;
    const newestSeen = newestOf(this.#lists).generation;
    if (!provesRemoval(report, self, addedIn, newestSeen)) return;

    const flags = flagsToReach(this.#options, report);
    if (hasSuccessorHere(this.#options, report)) {
      const dataLost = displace(identity, report.node.id, flags);
      throw dataLost;
    }
    identity.observe({ type: "dropped" });
    throw new RemovedError(identity.directory, self.id, report.node.id, flags);
  }
}
