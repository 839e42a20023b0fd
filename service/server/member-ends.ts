import type { ClientEnd } from "../../labrpc/internal.js";
import type { MemberOptions, ReplicatedLog } from "../../consensus/index.js";
import type { ServerOptions } from "./rsm.js";

/**
 * Returns an RPC endpoint (`ClientEnd`) for each member of `log` other than this server, or undefined for a member that
 * cannot be reached. Learners are included unless `votersOnly` is set.
 */
export function otherEndpoints(
  options: ServerOptions & MemberOptions,
  log: ReplicatedLog,
  { votersOnly = false } = {},
): readonly (ClientEnd | undefined)[] {
  const { servers, me } = options;
  // By default, a server's id is its position in `servers`.
  const { ids = servers.map((_, i) => i) } = options;
  const configuredEndOf = (member: { readonly id: number }): ClientEnd | undefined => servers[ids.indexOf(member.id)];
  const { endOf = configuredEndOf } = options;

  // A user's own consensus engine may not support membership changes. Its members are then the configured servers.
  if (log.members === undefined) return servers.filter((_, i) => i !== me);

  const others = log.members().latest.members.filter(({ id }) => id !== log.id);
  const wanted = votersOnly ? others.filter(({ isVoter }) => isVoter) : others;
  return wanted.map((member) => endOf(member));
}
