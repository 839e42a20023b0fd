import type { ClientEnd } from "../../labrpc/internal.js";
import type { MemberOptions, ReplicatedLog } from "../../consensus/index.js";
import type { ServerOptions } from "./rsm.js";

/**
 * Returns an endpoint for each other member of `log`, or undefined for one that cannot be reached. Learners count by
 * default.
 */
export function otherEnds(
  options: ServerOptions & MemberOptions,
  log: ReplicatedLog,
  { votersOnly = false } = {},
): readonly (ClientEnd | undefined)[] {
  const { servers, me, ids = servers.map((_, i) => i), endOf = ({ id }) => servers[ids.indexOf(id)] } = options;
  // An engine that a program has written itself may have fixed members.
  if (log.members === undefined) return servers.filter((_, i) => i !== me);
  const others = log.members().latest.members.filter(({ id, isVoter }) => id !== log.id && (isVoter || !votersOnly));
  return others.map((member) => endOf(member));
}
