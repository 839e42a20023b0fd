import type { ClientEnd } from "../../labrpc/internal.js";
import type { MemberOptions, ReplicatedLog } from "../../consensus/index.js";
import type { ServerOptions } from "./rsm.js";

/** A member of a log other than this server. */
export interface Peer {
  readonly id: number;
  readonly isVoter: boolean;
  /** Undefined for a member that cannot be reached. */
  readonly end: ClientEnd | undefined;
}

/** Returns the other members of `log`, learners included. */
export function peersOf(options: ServerOptions & MemberOptions, log: ReplicatedLog): readonly Peer[] {
  const { servers } = options;
  // By default, a server's id is its position in `servers`.
  const { ids = servers.map((_, i) => i) } = options;
  const configuredEndOf = (member: { readonly id: number }): ClientEnd | undefined => servers[ids.indexOf(member.id)];
  const { endOf = configuredEndOf } = options;

  // A user's own consensus engine may not support membership changes. Its members are then the configured servers.
  if (log.members === undefined) {
    return ids.map((id, i) => ({ id, isVoter: true, end: servers[i] })).filter((_, i) => i !== options.me);
  }

  const others = log.members().latest.members.filter(({ id }) => id !== log.id);
  return others.map((member) => ({ id: member.id, isVoter: member.isVoter, end: endOf(member) }));
}

/** Returns the RPC endpoints of the other voters. */
export function voterEndpoints(options: ServerOptions & MemberOptions, log: ReplicatedLog): readonly Peer["end"][] {
  return peersOf(options, log).flatMap(({ isVoter, end }) => (isVoter ? [end] : []));
}
