// Follows members that restart at another address; staying.ts calls it once a second. An address is only where to dial:
// the incarnation in a node's answer says which member it is. A node calls such a member at its new address at once,
// because an election may depend on it, and then asks the leader to log that address.
//
// Until the members have changed, the log has no addresses, and `nodes` alone says where to call. It may name a proxy
// or a tunnel for each peer, which a node must not bypass.
//
// A node may move to the address of a dead member. `member list` then shows the moved node's old address until the dead
// member is removed or returns elsewhere.

import type { Member, MemberList } from "../../../consensus/index.js";
import { reportTo, singleFlight } from "../../../transport/index.js";
import { addressText, nodeOf } from "../../config/address-text.js";
import type { NodeAddress } from "../../config/settings.js";
import type { Peers } from "../peers/peers.js";
import type { JoiningOptions } from "./joining-options.js";
import type { Report } from "./reports.js";

export class Moves {
  readonly #peers: Peers;
  readonly #isSilent: (id: number) => boolean;
  /** Asks the cluster to log an address. Without a leader the request fails, and the next check repeats it. */
  readonly #request: (node: NodeAddress) => void;

  /** `isSilent` says whether this node leads a group in which that member does not answer. */
  constructor({ peers, cluster, logger }: JoiningOptions, isSilent: (id: number) => boolean) {
    this.#peers = peers;
    this.#isSilent = isSilent;
    const start = singleFlight<number>(reportTo({ logger }, "logging a member's new address has failed"));
    this.#request = (node) => start(node.id, () => cluster.replace(node));
  }

  /** Whether a member is not reached at its logged address, and this node has heard of another one. */
  isSuspected(lists: readonly MemberList[]): boolean {
    const peers = this.#peers;
    const logged = lists
      .flatMap(({ members }) => members)
      .filter(({ id, address }) => id !== peers.myid && address !== "");
    return logged.some((member) => {
      const used = peers.addressOf(member);
      if (used !== undefined && addressText(used) !== member.address) return true;
      const isElsewhere = (node: NodeAddress): boolean => node.id === member.id && addressText(node) !== member.address;
      // A connection alone proves nothing: an empty node with the member's id accepts it too.
      const isReached = peers.isConnected(member.id) && !this.#isSilent(member.id);
      return !isReached && peers.contacts().some(isElsewhere);
    });
  }

  /** Takes the answers of all nodes of this cluster that could be reached. */
  follow(lists: readonly MemberList[], desired: MemberList | null, reports: readonly Report[]): void {
    for (const member of lists.flatMap(({ members }) => members)) {
      if (member.address === "" || member.incarnation === "") continue;
      const answers = reports.filter(
        ({ node, incarnation }) => node.id === member.id && incarnation === member.incarnation,
      );
      // If the logged address still answers as this incarnation, the other one is an alias or a cloned disk.
      const found =
        answers.find(({ node }) => addressText(node) === member.address) ??
        answers.find(({ node, address }) => addressText(node) === address);
      if (found === undefined) continue;
      this.#peers.redirect(member, found.node);
      // The request must not undo an operator's change that concerns this member.
      const isWanted = desired?.members.some((each) => isSame(each, member)) === true;
      if (isWanted && addressText(found.node) !== member.address) this.#request(found.node);
    }
  }

  /** Logs this node's own address if it is the only member, because then no peer can notice that it has moved. */
  async followSelf(desired: MemberList | null, own: NodeAddress, incarnation: string): Promise<void> {
    const [member, ...others] = desired?.members ?? [];
    if (member?.incarnation !== incarnation || others.length > 0 || own.port === 0) return;
    if (member.address === "" || member.address === addressText(own)) return;
    const answer = await this.#peers.standingOf(nodeOf(member));
    if (typeof answer === "string" || answer.incarnation !== incarnation) this.#request(own);
  }
}

function isSame(one: Member, other: Member): boolean {
  return one.id === other.id && one.incarnation === other.incarnation && one.address === other.address;
}
