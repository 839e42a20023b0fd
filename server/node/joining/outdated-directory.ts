// Asks the peers, at a start with `--replace-lost-data`, whether this node's data directory is outdated.
//
// Suppose that a node starts once before its volume is mounted. It finds an empty directory, and rejoins the cluster
// with a new incarnation. At its next start the volume is back, but the cluster no longer accepts the data on it. The
// node must then rejoin once more, as it does if its files are damaged (../files/repair.ts). So this check runs
// before the logs are opened.
//
// A majority must confirm that the data is outdated. Without that, the node starts, and staying.ts stops
// it with `DATA_LOST` if a peer contradicts it. It asks again at the next start. If no leader answers, the requests to
// the peers delay a start by up to two seconds.
//
// Each peer answers with its `Standing`, a report on itself and the members (../../protocol/standing.ts).

import { Members, type Member, type MemberList } from "../../../consensus/index.js";
import { addressText } from "../../config/address-text.js";
import type { NodeAddress } from "../../config/settings.js";
import type { Identity } from "../identity/identity.js";
import type { Peers } from "../peers/peers.js";
import { intendedOf, mayBe, newestOf, type Standing } from "../../protocol/standing.js";
import { addedAt, takesPart } from "./member-state.js";
import { askContacts } from "./reports.js";

/**
 * Whether a majority of the voters knows a later data directory for this node's id and address. A voter counts only if
 * it answers with the incarnation under which it is listed (`mayBe`), so not if it has lost its own data.
 */
export async function isOutdated(identity: Identity, address: NodeAddress, peers: Peers): Promise<boolean> {
  if (!identity.isPersistent || !takesPart(identity.state)) return false;
  const self = { id: address.id, incarnation: identity.incarnation };
  const hasSuccessor = ({ generation, members }: MemberList): boolean =>
    generation > (addedAt(identity.state) ?? -1) &&
    members.some((each) => each.id === self.id && each.address === addressText(address) && !mayBe(each, self));
  const listOf = (peer: Standing): MemberList => completedList(peer, self.id);

  const first = newestOf((await askUntilLeader(identity, peers)).map(listOf));
  if (!hasSuccessor(first)) return false;
  // The settings need not name all members.
  for (const member of first.members) peers.hint(member);
  const reports = (await askContacts(peers)).reports.filter((report) => isOwn(identity, report));
  const newest = newestOf([first, ...reports.map(listOf)]);
  const witnesses = reports.filter((report) => hasSuccessor(listOf(report)));
  const voters = newest.members.filter(({ isVoter }) => isVoter);
  const agreeing = voters.filter((voter) =>
    witnesses.some(({ node: { id }, incarnation }) => mayBe(voter, { id, incarnation })),
  );
  const ids = voters.map(({ id }) => id);
  return hasSuccessor(newest) && new Members(ids, self.id).isMajority(agreeing.length);
}

/**
 * Returns the members that a peer has or is changing to, and fills in the incarnation and address that the peer has
 * recorded for node `id`. The replicated list may lack both for a founder, a node with which the cluster began.
 */
function completedList(peer: Standing, id: number): MemberList {
  const { generation, members } = intendedOf(peer);
  const complete = (member: Member): Member => ({
    ...member,
    incarnation: member.incarnation || (peer.known ?? ""),
    address: member.address || (peer.callsAt ?? ""),
  });
  return { generation, members: members.map((member) => (member.id === id ? complete(member) : member)) };
}

/** Asks all contacts. A leader's answer ends the wait, so that a peer that is down does not delay an ordinary start. */
function askUntilLeader(identity: Identity, peers: Peers): Promise<Standing[]> {
  return new Promise((resolve, reject) => {
    const standings: Standing[] = [];
    const ask = async (node: NodeAddress): Promise<void> => {
      const standing = await peers.standingOf(node);
      if (typeof standing === "string" || !standing.isAdmitted || !isOwn(identity, standing)) return;
      standings.push(standing);
      if (standing.isLeading) resolve(standings);
    };
    Promise.all(peers.contacts().map(ask)).then(() => resolve(standings), reject);
  });
}

/**
 * Whether a peer belongs to the directory's cluster. If the directory names none, the peer must remember this very
 * directory.
 */
function isOwn({ clusterIdentity, instanceId, incarnation }: Identity, peer: Standing): boolean {
  if (peer.instanceId !== instanceId) return false;
  return clusterIdentity === null ? peer.known === incarnation : peer.clusterIdentity === clusterIdentity;
}
