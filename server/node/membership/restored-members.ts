// Commits the addresses of a restored cluster's nodes to the system group's log, as the first change of members. Until
// then they are only in node.json, where a node that joins later does not see them.

import type { Member } from "../../../consensus/index.js";
import { ignoreExpected, poll } from "../../../runtime/index.js";
import { nodeOf } from "../../config/address-text.js";
import { USERS_GROUP } from "../../config/settings.js";
import { setTarget } from "../../system-group/system-state.js";
import type { Group } from "../group/group.js";
import type { NodeParts } from "../parts.js";
import type { Membership } from "./membership.js";

const RETRY_MS = 100;

type Parts = NodeParts & { readonly membership: Membership };

/** Resolves once any target is stored. @throws the signal's reason */
export async function logRestoredMembers(parts: Parts, signal: AbortSignal): Promise<void> {
  const { groups, identity, membership, runtime } = parts;
  const group = groups.get(USERS_GROUP);
  if (group === undefined || identity.restoredNodes.length === 0) return;
  const attempt = async (): Promise<boolean> => {
    if (membership.desired() === null && group.raft.getState().isLeader) await commitFounders(parts, group, signal);
    return membership.desired() !== null;
  };
  await poll(runtime.clock, { intervalMs: RETRY_MS, signal }, () => attempt().catch(ignoreExpected));
}

/** Stores the first target: the founders, which are the cluster's first members, with their addresses. */
async function commitFounders(parts: Parts, group: Group, signal: AbortSignal): Promise<void> {
  const { clients, id, identity, logger, membership, peers, transport } = parts;
  const client = clients.clientOf(group);
  const limits = { signal };
  if ((await client.read(() => membership.desired(), limits)) !== null) return;
  // `complete` fills in the addresses and incarnations that the founders' list lacks.
  const founders = peers.complete(group.raft.members().committed, transport.advertised);

  // Each founder has up to two addresses: the one that the restore was given, and `member.address`, at which this
  // node calls it now. The latter may come from the old cluster's settings, or from an empty node that has called
  // under the member's id. So it is kept only if the member's data directory answers there. Otherwise the restore's
  // address wins.
  const verified = async (member: Member): Promise<Member> => {
    const restoredAddress = identity.restoredNodes.find((node) => node.id === member.id)?.address;
    if (member.id === id || restoredAddress === undefined || restoredAddress === member.address) return member;
    const answer = peers.isConnected(member.id) ? await peers.standingOf(nodeOf(member)) : null;
    const isThere = typeof answer !== "string" && answer?.incarnation === member.incarnation;
    return isThere ? member : { ...member, address: restoredAddress };
  };
  const members = await Promise.all(founders.members.map(verified));

  await membership.starts.seal({ generation: 0, members });
  if (await client.submit(setTarget({ generation: 1, members, removed: [] }), limits)) {
    logger.info({ members: members.map(({ address }) => address) }, "the restored cluster has logged its addresses");
  }
}
