// Collects the other nodes' reports on themselves and on the members (their standing), and picks those of the right
// cluster. From them a node learns whether it has been added, replaced or removed (../membership/). A node is admitted
// if it may take part in consensus.

import { addressText } from "../../config/address-text.js";
import type { NodeAddress } from "../../config/settings.js";
import { keyOf } from "../peers/connections.js";
import type { Peers } from "../peers/peers.js";
import type { Standing } from "../../protocol/standing.js";

/** The standing of an admitted node, and the address at which it has answered. */
export interface Report extends Standing {
  readonly node: NodeAddress;
}

/** Asks all nodes that this one knows of, and returns the answers of those that are admitted. */
export async function askContacts(peers: Peers): Promise<{ reports: Report[]; silent: number }> {
  const answers = await Promise.all(
    peers.contacts().map(async (node) => {
      const standing = await peers.standingOf(node);
      return typeof standing === "string" ? [] : [{ ...standing, node }];
    }),
  );
  const reports = answers.flat().filter(({ isAdmitted }) => isAdmitted);
  return { reports, silent: answers.filter(({ length }) => length === 0).length };
}

/**
 * Keeps the reports of the cluster that a node without a vote is meant to be in: the one in its data directory, or else
 * that of most of its configured nodes. A reused machine is also called by its former cluster. So if no configured node
 * answers, another node counts only if it has this one as a member, by its id and address.
 */
export function reportsOfIntended(
  reports: readonly Report[],
  { nodes: configured, address }: { readonly nodes: readonly NodeAddress[]; readonly address: NodeAddress },
  known: string | null,
): Report[] {
  const seeds = reports.filter(({ node }) => configured.some((each) => keyOf(each) === keyOf(node)));
  const identityOf = ({ clusterIdentity }: Report): string | null => clusterIdentity;
  // `callsAt` is the address at which the reporter calls this node as a member.
  const callers = reports.filter(({ callsAt }) => callsAt === addressText(address));
  const asked = seeds.length > 0 ? seeds : callers;
  if (asked.length === 0 && known === null) return [];
  const countOf = (identity: string | null): number => asked.filter((report) => identityOf(report) === identity).length;
  const [first = null, second] = [...new Set(asked.map(identityOf))].sort((a, b) => countOf(b) - countOf(a));
  if (known === null && second !== undefined && countOf(first) === countOf(second)) return [];
  const intended = known ?? first;
  // A configured node that shows no identity may only lag.
  return reports.filter(
    (report) => identityOf(report) === intended || (identityOf(report) === null && seeds.includes(report)),
  );
}
