// Recognizes an outdated data directory: this node's own, from before the cluster replaced it by another at the same
// address. That happens if a node starts once before its volume is mounted. The check runs before the logs are opened,
// so that the node can then take the path of one with damaged files (../parts/node-files.ts). If the check is not sure,
// the node starts, and ../membership/staying.ts judges it.
//
// A node that starts before its volume is mounted replaces itself on the empty mount point. The data on the volume is
// then outdated, so the node replaces itself again at its next start with the volume. A majority must confirm that the
// data is outdated. Otherwise the node stops with `DATA_LOST`, and asks again at the next start.
//
// With `--replace-lost-data`, a start takes up to two seconds longer if no leader answers.

import { Members, type Member, type MemberList } from "../../consensus/index.js";
import { addressText } from "../config/address-text.js";
import type { NodeAddress } from "../config/settings.js";
import type { Identity } from "../identity/identity.js";
import type { Peers } from "./peers.js";
import { intendedOf, mayBe, newestOf, type Standing } from "../protocol/standing.js";
import { addedAt, takesPart } from "../identity/member-state.js";
import { askContacts } from "./reports.js";

/**
 * Whether a majority of the voters, all with their data, knows a later data directory for this node's id and address.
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
 * Returns a peer's members, with what the peer knows of node `id`. A founder can be replaced without a change of the
 * logged list.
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
      if (standing.isLeading === true) resolve(standings);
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
