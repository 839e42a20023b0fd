// Stops a member with DATA_LOST if a rival claims it: another cluster that counts this node as one of its own members.
// staying.ts runs these checks. They are the only ones that believe a report from another cluster.
//
// A rival arises in two ways:
//
// - This node has lost its data and founded a new cluster, while its old cluster still runs.
// - This node is a cluster by itself. An operator has started empty nodes whose settings list it, and they have founded
//   a cluster of their own.

import { addressText } from "../../config/address-text.js";
import { displace } from "./admission-filter.js";
import { addedAt } from "./member-state.js";
import type { Report } from "./reports.js";
import { newestOf, provesRemoval, type Standing } from "../../protocol/standing.js";
import {
  flagsToReach,
  hasSuccessorHere,
  knowsReporter,
  listsOf,
  selfOf,
  type JoiningOptions,
} from "./joining-options.js";

/**
 * A member list's generation counts the changes of members. A restored cluster records its addresses as the first
 * change.
 */
const RESTORED_GENERATION = 1;

export class Rivals {
  readonly #options: JoiningOptions;

  constructor(options: JoiningOptions) {
    this.#options = options;
  }

  /** The generation of the newest member list that this node has. */
  get #generation(): number {
    return newestOf(listsOf(this.#options.cluster)).generation;
  }

  /**
   * Whether this node founded its cluster on an empty disk, and the members have never changed. Such a node may be a
   * wiped member of an older cluster.
   */
  get #mayBeWiped(): boolean {
    const { identity } = this.#options;
    // Only a cluster that was restored from a backup has an instance id, and its nodes did not begin with empty disks.
    return addedAt(identity.state) === null && identity.instanceId === null && this.#generation === 0;
  }

  /**
   * Stops a node that lost its data and then founded a new cluster, while its old cluster still calls it as a member.
   * It knows none of those callers, and would otherwise serve forever. A single node cannot tell which of the two kinds
   * of rival calls it, so its error names both.
   * @throws DataLostError
   */
  checkIfWiped(report: Report): void {
    if (!this.#mayBeWiped || !this.#claimsThisNode(report)) return;
    const { identity } = this.#options;
    const beganAlone = identity.founders.length === 1;
    throw displace(identity, report.node.id, flagsToReach(this.#options, report), beganAlone);
  }

  /** Whether the report shows that the reporter belongs to another cluster, which counts this node as a member. */
  #claimsThisNode(report: Report): boolean {
    const { identity, config } = this.#options;
    if (report.clusterIdentity && report.clusterIdentity !== identity.clusterIdentity) {
      const callsThisNode = report.callsAt === addressText(config.address);
      if (!callsThisNode) return false;
      // A single node believes the claim only from a leader, and any other node only from a fellow founder.
      return identity.founders.length === 1 ? report.isLeading : this.#isFellowFounder(report);
    }

    // The clusters' identities do not tell them apart. Then the reporter must be unknown to this node, and its lists
    // must have another incarnation with this node's id and address. As a founder, this node was added in generation 0,
    // and it has seen no later generation.
    if (knowsReporter(this.#options, report)) return false;
    const lacksThisIncarnation = provesRemoval(report, selfOf(this.#options), /* addedAt */ 0, /* seen */ 0);
    return lacksThisIncarnation && hasSuccessorHere(this.#options, report);
  }

  /**
   * Whether the reporter is one of the founders in this node's configuration, and remembers another incarnation of this
   * node. Then most nodes have lost their disks and founded a new cluster, and the reporter is a survivor of the old
   * one. Both sides call each other as members, so only the remembered incarnation shows which side must stop.
   */
  #isFellowFounder({ node, known, incarnation }: Report): boolean {
    const { config, identity } = this.#options;
    const isConfigured = config.nodes.some((each) => each.id === node.id && addressText(each) === addressText(node));
    const recorded = identity.incarnationOf(node.id);
    const mayBeSameDisk = recorded === null || recorded === incarnation;
    const knowsAnother = known !== null && known !== identity.incarnation;
    return isConfigured && identity.founders.includes(node.id) && mayBeSameDisk && knowsAnother;
  }

  /**
   * Looks for a rival if this node was restored from a backup as a cluster by itself.
   *
   * For example, the operator restores only node 1, but starts nodes 1, 2 and 3 with the old `nodes` setting. Nodes 2
   * and 3 then found an empty cluster that lists node 1. Node 1 refuses their calls before they authenticate, so it has
   * to poll them. The original cluster, from which the backup was taken, is no rival.
   * @throws DataLostError
   */
  async checkIfRestored(signal: AbortSignal): Promise<void> {
    const { identity, config, peers } = this.#options;
    const isAlone = identity.founders.length === 1 && addedAt(identity.state) === null;
    if (identity.instanceId === null || !isAlone || this.#generation > RESTORED_GENERATION) return;

    const others = config.nodes.filter(({ id }) => id !== config.myid);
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
    const { clusterIdentity, instanceId, known, lists } = standing;
    if (clusterIdentity === null || clusterIdentity === identity.clusterIdentity) return false;
    return instanceId === null && known === null && lists.every(({ generation }) => generation === 0);
  }

  /** Asks the nodes of other clusters why they have called this one. @throws as `checkIfWiped` */
  async checkCallers(): Promise<void> {
    const { peers } = this.#options;
    const strangers = peers.takeStrangers();
    if (!this.#mayBeWiped) return;
    for (const node of strangers) {
      const standing = await peers.standingOfStranger(node);
      if (standing !== null) this.checkIfWiped({ ...standing, node });
    }
  }
}
